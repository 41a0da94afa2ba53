//! The certificates and logins of a controller: for its listeners, and as a client of the brokers.

use std::path::Path;

use kraftd_shell::config::keys::BROKER_CLIENT_CONFIG;
use kraftd_shell::config::{Config, Finding, Severity};
use kraftd_shell::server::brokers::BROKER_TIMEOUT;

use super::client::{Client, ClientConfig};
use super::security::{self, Secured};

/// What the files of a controller's configuration contain.
#[derive(Debug)]
pub struct Logins {
    pub(super) own: Secured,
    pub(super) brokers: Option<Client>,
}

/// Reads the key stores, JAAS entries and files that `config` names. Also returns warnings.
///
/// # Errors
/// All findings, if at least one prevents the start.
pub fn secure(config: &Config) -> Result<(Logins, Vec<Finding>), Vec<Finding>> {
    let file = config.originals.get(BROKER_CLIENT_CONFIG);
    let (brokers, mut findings) = file
        .map(|it| broker_client(it.0.trim()))
        .unwrap_or_default();
    config.provided.hide(&mut findings);
    match security::secure(config) {
        Ok((own, first)) if !findings.iter().any(Finding::refuses) => {
            Ok((Logins { own, brokers }, [first, findings].concat()))
        }
        Ok((_, first)) | Err(first) => Err([first, findings].concat()),
    }
}

pub(super) fn broker_client(file: &str) -> (Option<Client>, Vec<Finding>) {
    let finding = |severity, line: &str| {
        let line = line.strip_prefix(&format!("{file}: ")).unwrap_or(line);
        let (rule, fix) = line
            .rsplit_once("; ")
            .unwrap_or((line, "correct that file"));
        Finding {
            severity,
            key: BROKER_CLIENT_CONFIG.to_owned(),
            value: Some(file.to_owned()),
            rule: rule.to_owned(),
            fix: fix.to_owned(),
        }
    };
    match ClientConfig::for_brokers(Path::new(file)).and_then(ClientConfig::load) {
        Ok(mut client) => {
            if !client.has_timeout {
                client.settings.request_timeout = BROKER_TIMEOUT;
            }
            let warnings = client.warnings.iter();
            let warnings = warnings.map(|it| finding(Severity::Warning, it)).collect();
            (Some(client), warnings)
        }
        Err(text) => {
            let refusals = text.lines().map(|it| finding(Severity::Unsupported, it));
            (None, refusals.collect())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: &str = "process.roles=controller\nnode.id=1\nlog.dirs=/data\n\
        controller.listener.names=CONTROLLER\nlisteners=CONTROLLER://localhost:9093\n\
        controller.quorum.bootstrap.servers=localhost:9093\n";
    const LISTENER: &str = "kraftd.broker.client.listener=INTERNAL";
    const LOGIN: &str = "bootstrap.servers=kafka:9092\nsecurity.protocol=SASL_PLAINTEXT\n\
        sasl.mechanism=PLAIN\nsasl.jaas.config=org.apache.kafka.common.security.plain.\
        PlainLoginModule required username=\"kraftd\" password=\"hunter2\";\n";

    fn load(own: &str, client: Option<&str>) -> Result<(Logins, Vec<Finding>), Vec<Finding>> {
        let dir = tempfile::tempdir().unwrap();
        let [path, file] = ["server", "client"].map(|it| dir.path().join(it));
        let text = format!("{OWN}{BROKER_CLIENT_CONFIG}={}\n{own}\n", file.display());
        std::fs::write(&path, text).unwrap();
        if let Some(text) = client {
            std::fs::write(file, text).unwrap();
        }
        secure(&kraftd_shell::config::load(&path, &[])?.config)
    }

    #[test]
    fn login_is_only_for_brokers() {
        let (logins, warnings) = load(LISTENER, Some(LOGIN)).unwrap();
        assert_eq!(warnings, []);
        assert!(!format!("{logins:?}").contains("hunter2"));
        assert!(logins.own.security.outgoing.login.is_none());
        assert!(
            logins
                .brokers
                .unwrap()
                .settings
                .security
                .outgoing
                .login
                .is_some()
        );
    }

    #[test]
    fn invalid_client_is_refused_by_name_without_secrets() {
        let store = "security.protocol=SSL\nssl.truststore.location=/missing\n\
                     ssl.truststore.password=hunter2";
        for (own, client, words) in [
            ("", Some(LOGIN), "needs kraftd.broker.client.listener"),
            (
                "kraftd.broker.client.listener=A://b:1",
                Some(LOGIN),
                "name of a listener",
            ),
            (
                "kraftd.broker.client.listener=controller",
                Some(LOGIN),
                "of the controllers",
            ),
            (LISTENER, None, "cannot be read"),
            (LISTENER, Some(OWN), "file of a node"),
            (LISTENER, Some("security.protocol=TLS"), "security.protocol"),
            (
                LISTENER,
                Some("request.timeout.ms=soon"),
                "request.timeout.ms",
            ),
            (LISTENER, Some(store), " ssl.truststore.location"),
            (
                LISTENER,
                Some(&LOGIN.replace("\";", "")),
                " sasl.jaas.config",
            ),
        ] {
            let findings = load(own, client).unwrap_err();
            let text = findings.iter().find(|it| it.refuses()).unwrap().to_string();
            assert!(text.starts_with("kraftd.broker.client."), "{text}");
            assert!(text.contains(words) && !text.contains("hunter2"), "{text}");
        }
    }
}

//! The certificates and credentials of a controller: for its listeners, and as a client of the
//! brokers.

use std::path::Path;

use kraftd_config::client::{ClientConfig, ClientConfigError};
use kraftd_config::keys::BROKER_CLIENT_CONFIG;
use kraftd_config::{Config, Finding, FindingKind, InvalidConfig, Severity};
use kraftd_network::client::brokers::BROKER_TIMEOUT;

use super::client::{Client, ClientWarning};
use super::security::{self, SecurityContext};

/// The certificates and credentials in the files that a controller's config names.
#[derive(Debug)]
pub struct NodeCredentials {
    pub(super) own: SecurityContext,
    pub(super) brokers: Option<Client>,
}

impl NodeCredentials {
    /// The directory for the token that protects the status page and the API; see
    /// [`super::monitor::Monitor::start`]. `None` if no token is needed, because any client can
    /// read the same data through Kafka's protocol.
    pub(super) fn token_dir<'a>(&self, config: &'a Config) -> Option<&'a Path> {
        let is_restricted = config.authorizer.is_some()
            || self.own.security.asks_for_credentials()
            || self.brokers.as_ref().is_some_and(Client::has_credentials);
        is_restricted.then_some(config.metadata_log_dir.as_path())
    }
}

/// Reads the keystores, JAAS entries and files that `config` names. Also returns warnings.
///
/// # Errors
/// All findings, if at least one prevents the start.
pub fn secure(config: &Config) -> Result<(NodeCredentials, Vec<Finding>), Vec<Finding>> {
    let file = config.originals.get(BROKER_CLIENT_CONFIG);
    let loaded = file.map(|path| broker_client(path.0.trim()));
    let (brokers, mut findings) = loaded.unwrap_or_default();
    config.provided.hide(&mut findings);

    match security::secure(config) {
        Ok((own, first)) if !findings.iter().any(Finding::refuses) => {
            Ok((NodeCredentials { own, brokers }, [first, findings].concat()))
        }
        Ok((_, first)) | Err(first) => Err([first, findings].concat()),
    }
}

/// Loads the client config `file`. Its findings become those of the property that names it, and
/// keep their origins in that file.
pub(super) fn broker_client(file: &str) -> (Option<Client>, Vec<Finding>) {
    let about_file = |severity, rule| Finding {
        severity,
        kind: FindingKind::Value,
        key: BROKER_CLIENT_CONFIG.to_owned(),
        origin: None,
        value: Some(file.to_owned()),
        rule,
        fix: "correct that file".to_owned(),
    };
    let nested = |severity, inner: &Finding| {
        // The finding already shows the path as the property's value, so its message need not
        // repeat it.
        let mut finding = if inner.kind == FindingKind::File {
            about_file(severity, inner.rule.clone())
        } else {
            Finding {
                kind: inner.kind,
                origin: inner.origin.clone(),
                ..about_file(severity, inner.problem())
            }
        };
        if !inner.fix.is_empty() {
            finding.fix.clone_from(&inner.fix);
        }
        finding
    };

    match ClientConfig::for_brokers(Path::new(file)).and_then(Client::load) {
        Ok(mut client) => {
            client.reloaded_file = Some(file.to_owned());
            if !client.has_timeout {
                client.settings.request_timeout = BROKER_TIMEOUT;
            }
            let warnings = client.warnings.iter().map(|warning| match warning {
                ClientWarning::Finding(inner) => nested(Severity::Warning, inner),
                ClientWarning::Ignored { .. } => about_file(Severity::Warning, warning.to_string()),
            });
            let warnings = warnings.collect();
            (Some(client), warnings)
        }
        Err(ClientConfigError::Invalid(InvalidConfig(findings))) => {
            let refusals = findings.iter().filter(|inner| inner.refuses());
            let refusals = refusals.map(|inner| nested(Severity::Unsupported, inner));
            (None, refusals.collect())
        }
        Err(error) => {
            let refusal = Finding {
                fix: "set it to the path of a client config file".to_owned(),
                ..about_file(Severity::Unsupported, error.to_string())
            };
            (None, vec![refusal])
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

    fn load(
        own: &str,
        client: Option<&str>,
    ) -> Result<(NodeCredentials, Vec<Finding>), Vec<Finding>> {
        let dir = tempfile::tempdir().unwrap();
        let [path, file] = ["server", "client"].map(|it| dir.path().join(it));
        let text = format!("{OWN}{BROKER_CLIENT_CONFIG}={}\n{own}\n", file.display());
        std::fs::write(&path, text).unwrap();
        if let Some(text) = client {
            std::fs::write(file, text).unwrap();
        }
        secure(&kraftd_config::load(&path, &[])?.config)
    }

    #[test]
    fn login_is_only_for_brokers() {
        let (logins, warnings) = load(LISTENER, Some(LOGIN)).unwrap();
        assert_eq!(warnings, []);
        assert!(!format!("{logins:?}").contains("hunter2"));
        assert!(logins.own.security.outgoing.login.is_none());
        assert!(logins.brokers.unwrap().settings.protocol().has_sasl());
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
                "is a controller listener",
            ),
            (LISTENER, None, "cannot be read"),
            (LISTENER, Some(OWN), "a node's server.properties"),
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

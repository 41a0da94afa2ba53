//! The configs `kraftd.http.*`: where HTTP listens, and what it serves without authentication.

use std::sync::Arc;

use hyper::http::uri::Authority;
use kraftd_config::{Config, Finding, FindingKind, Scope, Severity, jvm};
use kraftd_core::controller::security::authorize::AuthorizerRules;
use kraftd_core::keys::HTTP_LISTENER;
use kraftd_core::types::{Host, HostPort, SecurityProtocol, quote};
use kraftd_diagnosis::acceptance::{self, Acceptance};
use kraftd_security::transport::Tls;

use super::RuleFile;

/// The name under which HTTPS has its own `ssl.*` keys: `listener.name.http.ssl.*`.
pub const LISTENER: &str = "HTTP";
const ANONYMOUS_ACCESS_CONFIG: &str = "kraftd.http.anonymous";

/// How much a route reveals. Each level includes the preceding ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Level {
    Health,
    Metrics,
    All,
}

/// The valid settings of HTTP.
#[derive(Clone, Debug)]
pub struct Settings {
    pub(super) address: Address,
    pub(super) anonymous: Level,
    /// Whether `kraftd.http.anonymous` opens all routes explicitly.
    is_opened_by_config: bool,
    pub(super) cluster_name: Option<String>,
    pub(super) acceptance: Arc<Acceptance>,
    /// The authorizer rules that an observer assumes, because it may lack the cluster's config.
    pub(super) assumed_rules: AuthorizerRules,
    /// The rule file of the JMX exporter whose JVM this process replaces.
    pub(super) rule_file: Option<Arc<RuleFile>>,
    /// Whether the address is that of a Java plugin for metrics, which kraftd replaces.
    pub(super) is_of_exporter: bool,
    hosts: Vec<String>,
    tls: Option<Tls>,
}

/// The value of `kraftd.http.listener`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Address {
    /// An empty host is every address.
    pub(super) host_port: HostPort,
    pub(super) is_https: bool,
    pub(super) is_loopback: bool,
}

impl Address {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
        let (host, port) = rest.trim_end_matches('/').rsplit_once(':')?;
        let is_name = host
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
        let is_bracketed_address = host.starts_with('[') && Host::new(host).address().is_some();
        if !is_name && !is_bracketed_address {
            return None;
        }

        let host_port = HostPort::new(&host.to_lowercase(), port.parse().ok()?);
        let is_loopback = host_port.host().is_loopback();
        let is_https = match scheme.to_lowercase().as_str() {
            "" => !is_loopback,
            "http" => false,
            "https" => true,
            _ => return None,
        };

        Some(Self {
            host_port,
            is_https,
            is_loopback,
        })
    }

    /// Whether others on the network cannot read the traffic, so that it may contain passwords.
    pub(super) const fn is_private(&self) -> bool {
        self.is_https || self.is_loopback
    }

    pub(super) const fn scheme(&self) -> &'static str {
        if self.is_https { "https" } else { "http" }
    }
}

/// Loads the TLS configs of HTTPS. The plain `ssl.client.auth` never applies: probes and most
/// browsers have no certificate.
fn load_tls(scope: &Scope) -> Result<(Tls, Vec<Finding>), Vec<Finding>> {
    const KEY: &str = "ssl.client.auth";
    if !scope.global().boolean("kraftd.http.certificate.login") {
        return Tls::load(scope, SecurityProtocol::SaslSsl);
    }
    let requested = (format!("{}{KEY}", scope.prefix()), "requested".to_owned());
    let default = scope.own(KEY).is_none().then_some(requested);
    Tls::load(&scope.with(default), SecurityProtocol::Ssl)
}

fn assumed_rules(global: &Scope) -> AuthorizerRules {
    let users = global.text("super.users").unwrap_or_default();
    let users = users.split(';').map(|user| user.trim().to_owned());
    AuthorizerRules {
        super_users: users.collect(),
        allow_everyone_if_no_acl_found: false,
    }
}

fn acceptance(global: &Scope) -> Result<Arc<Acceptance>, Vec<Finding>> {
    let text = global.text(acceptance::IGNORE_CONFIG).unwrap_or_default();
    text.parse::<Acceptance>().map(Arc::new).map_err(|why| {
        vec![Finding {
            kind: FindingKind::Value,
            origin: None,
            severity: Severity::Error,
            key: acceptance::IGNORE_CONFIG.to_owned(),
            value: Some(quote(&text)),
            rule: "is invalid".to_owned(),
            fix: why.text,
        }]
    })
}

/// The rule file of a JMX exporter agent. An agent counts only if kraftd runs under the name
/// `java`: `KAFKA_OPTS` may be meant for a broker.
fn rule_file(findings: &mut Vec<Finding>) -> Option<Arc<RuleFile>> {
    jvm::command_line()?;
    let (file, warnings) = RuleFile::of(jvm::options())?;
    findings.extend(warnings);
    Some(Arc::new(file))
}

fn own_hosts(config: &Config, global: &Scope, address: &Address) -> Vec<String> {
    let system = rustix::system::uname();
    let machine = system.nodename().to_string_lossy().into_owned();
    let advertised = config.advertised_listeners.iter();

    let mut hosts = global.list("kraftd.http.hosts");
    hosts.extend([
        "localhost".to_owned(),
        address.host_port.host.clone(),
        machine,
    ]);
    hosts.extend(advertised.filter_map(|listener| listener.host.clone()));
    hosts
}

impl Settings {
    /// Reads the configs and the keystore; `None` if HTTP is off. Also returns warnings.
    ///
    /// # Errors
    /// All findings, if at least one prevents the start.
    pub fn load(config: &Config) -> Result<(Option<Self>, Vec<Finding>), Vec<Finding>> {
        let scope = config.scope(LISTENER);
        let global = scope.global();
        let exporter = config.exporter.as_ref();
        let (origin, text) = match exporter {
            Some(exporter) => (exporter.origin, Some(exporter.address.clone())),
            None => (HTTP_LISTENER, global.text(HTTP_LISTENER)),
        };
        let Some(text) = text.filter(|text| !text.is_empty()) else {
            return Ok((None, Vec::new()));
        };
        let finding = |severity, key: &str, rule: &str, fix: &str| Finding {
            kind: FindingKind::Value,
            origin: None,
            severity,
            key: key.to_owned(),
            value: Some(quote(&global.text(key).unwrap_or_else(|| text.clone()))),
            rule: rule.to_owned(),
            fix: fix.to_owned(),
        };

        // One run reports all errors, so each failure also has those of `kraftd.ignore`.
        let acceptance = acceptance(&global);
        let with_others = |mut findings: Vec<Finding>| {
            findings.extend(acceptance.as_ref().err().into_iter().flatten().cloned());
            findings
        };
        let Some(address) = Address::parse(&text) else {
            let fix = "write [http://|https://]HOST:PORT, for example 127.0.0.1:9404 or [::1]:9404";
            let invalid = finding(Severity::Error, origin, "is not an address", fix);
            return Err(with_others(vec![invalid]));
        };

        let mut tls = None;
        let mut findings = Vec::new();
        if address.is_https {
            let loaded = load_tls(&scope).map_err(|mut findings| {
                let rule = "means HTTPS, which needs valid TLS configs";
                let fix = "correct the TLS configs, or start the address with http://, which \
                    serves only what kraftd.http.anonymous allows";
                let summary = Finding {
                    kind: FindingKind::Tls,
                    ..finding(Severity::Error, origin, rule, fix)
                };
                findings.insert(0, summary);
                with_others(findings)
            })?;
            (tls, findings) = (Some(loaded.0), loaded.1);
        }

        let anonymous = match global.text(ANONYMOUS_ACCESS_CONFIG).as_deref() {
            Some("all") => Level::All,
            Some("metrics") => Level::Metrics,
            None if exporter.is_some() => Level::Metrics,
            None if address.is_loopback => Level::All,
            _ => Level::Health,
        };
        if anonymous == Level::All && !address.is_loopback {
            let rule = "lets every client that reaches the port read the metadata, except secrets";
            let fix = "remove kraftd.http.anonymous, unless the network or a proxy restricts \
                access";
            findings.push(finding(
                Severity::Warning,
                ANONYMOUS_ACCESS_CONFIG,
                rule,
                fix,
            ));
        }

        let cluster_name = global.text("kraftd.http.cluster.name");
        let settings = Self {
            hosts: own_hosts(config, &global, &address),
            address,
            anonymous,
            is_opened_by_config: global.text(ANONYMOUS_ACCESS_CONFIG).as_deref() == Some("all"),
            cluster_name: cluster_name.filter(|name| !name.is_empty()),
            assumed_rules: assumed_rules(&global),
            acceptance: acceptance?,
            rule_file: rule_file(&mut findings),
            is_of_exporter: exporter.is_some(),
            tls,
        };
        Ok((Some(settings), findings))
    }

    /// Whether a token protects the page and the API if the cluster restricts access. Other
    /// addresses than loopback require a password anyway.
    #[must_use]
    pub const fn allows_token(&self) -> bool {
        self.address.is_loopback && !self.is_opened_by_config
    }

    /// The certificates of HTTPS, which the caller keeps current.
    #[must_use]
    pub const fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref()
    }

    /// Whether a `Host` header names this node. A foreign web page can point its own name at this
    /// node (DNS rebinding), but cannot make a browser send an IP address as its origin.
    pub(super) fn is_own_host(&self, header: &str) -> bool {
        header.parse().is_ok_and(|authority: Authority| {
            let host = Host::new(authority.host().trim_end_matches('.'));
            let is_known = |known: &String| known == "*" || Host::new(known) == host;
            host.address().is_some() || self.hosts.iter().any(is_known)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn https_is_the_default_outside_loopback() {
        for (text, host, scheme, is_private) in [
            ("127.0.0.1:9404", "127.0.0.1", "http", true),
            ("[::1]:9404", "::1", "http", true),
            ("https://LocalHost:9404/", "localhost", "https", true),
            (":9404", "", "https", true),
            ("localhost.example:9404", "localhost.example", "https", true),
            ("http://0.0.0.0:9404", "0.0.0.0", "http", false),
        ] {
            let it = Address::parse(text).unwrap();
            let found = (
                &*it.host_port.host,
                it.host_port.port,
                it.scheme(),
                it.is_private(),
            );
            assert_eq!(found, (host, 9404, scheme, is_private));
        }
        for text in [
            "9404",
            "a:",
            "a:65536",
            "ftp://a:1",
            "::1:1",
            "[a]:1",
            "a b:1",
            "a:1/b",
        ] {
            assert_eq!(Address::parse(text), None, "{text}");
        }
    }
}

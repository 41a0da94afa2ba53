//! Keeps a failed config provider from causing findings about other properties.

use kraftd_core::keys;

use super::finding::{Finding, FindingKind};
use super::model::Config;
use super::providers::VARIABLE;

/// Drops the findings about TLS or SASL that a failed provider may have caused. Their checks have
/// seen `${...}` in place of a key, a password or a path, and blame other properties for it.
pub(crate) fn drop_consequences(findings: &mut Vec<Finding>, config: &Config) {
    let is_failure = |finding: &Finding| finding.refuses() && finding.kind == FindingKind::Provider;
    if !findings.iter().any(is_failure) {
        return;
    }

    // The findings of the providers do not name every config with an unreplaced variable, because
    // each error is reported only once.
    let originals = config.originals.iter();
    let unresolved = originals.filter(|(_, text)| VARIABLE.is_match(&text.0));
    let unresolved = Vec::from_iter(unresolved.map(|(key, _)| key.as_str()));
    findings.retain(|finding| !unresolved.iter().any(|key| may_depend_on(finding, key)));
}

/// Whether the check of TLS or SASL that produced `finding` may have read the config `key`.
fn may_depend_on(finding: &Finding, key: &str) -> bool {
    // The client config for brokers is a separate file, with its own providers.
    if finding.key == keys::BROKER_CLIENT_CONFIG {
        return false;
    }

    let name = keys::find_prefixed(key).map_or(key, |config| config.name);
    // The certificate is tested against the host of this node.
    let has_host = ["advertised.listeners", "controller.quorum.voters"].contains(&name);
    match finding.kind {
        // A JAAS entry can have TLS options, which are reported under its own name.
        FindingKind::Tls => name.contains("ssl.") || has_host || finding.key == key,
        FindingKind::Authentication => name.starts_with("sasl."),
        _ => false,
    }
}

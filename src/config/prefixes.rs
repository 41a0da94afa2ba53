//! Checks of keys of TLS and SASL, and of all keys with the prefix of a listener: whether the value
//! is valid, and whether it has an effect there.

use kraftd_core::keys::{self as keys, Key, Kind, LISTENER_PREFIX, PrefixSupport, Reader, Value};
use kraftd_core::types::quote;

use super::finding::Severity::{Error, Unsupported, Warning};
use super::finding::{
    ConfigUsage, Finding, FindingKind, SHARED_CONFIG_FIX, UNKNOWN_CONFIG_FIX, UNKNOWN_CONFIG_RULE,
};
use super::limits::below_minimum;
use super::listeners::ParsedEndpoint;
use super::model::SecurityProtocol;
use super::names::{INTER_BROKER, INTER_BROKER_PROTOCOL, PROTOCOL_MAP};
use super::review::{ConfigChecker, Purpose};
use super::scope::CONTROLLER_MECHANISM;
use super::suggestion::with_suggestion;
use super::values::{invalid_value_fix, is_default, usage};

const MECHANISMS_CONFIG: &str = "sasl.enabled.mechanisms";

/// `listener.name.LISTENER.[MECHANISM.]KEY`, for a listener that exists.
struct PrefixedConfig<'a> {
    /// The whole name of the property.
    name: &'a str,
    listener: &'a ParsedEndpoint,
    mechanism: Option<&'a str>,
    key: &'static Key,
}

/// Returns "TLS" or "SASL" if `key` configures that layer and none of `protocols` uses it.
fn missing_security(key: &Key, protocols: &[SecurityProtocol]) -> Option<&'static str> {
    let any = |has: fn(SecurityProtocol) -> bool| protocols.iter().copied().any(has);
    match key.reader {
        Reader::Tls if !any(SecurityProtocol::has_tls) => Some("TLS"),
        Reader::Sasl if !any(SecurityProtocol::has_sasl) => Some("SASL"),
        _ => None,
    }
}

impl ConfigChecker<'_> {
    /// Checks the configs of TLS and SASL that have no prefix.
    pub(crate) fn check_unprefixed_configs(&mut self) {
        let listeners = self.facts.listeners.iter().chain(&self.facts.http);
        let protocols: Vec<_> = listeners.map(|listener| listener.protocol).collect();

        for key in keys::all().filter(|key| self.values.is_set(key.name)) {
            let Some(value) = self.values.get(key.name) else {
                continue;
            };
            if !matches!(key.reader, Reader::Tls | Reader::Sasl) || is_default(key, Some(value)) {
                continue;
            }

            if let Some(what) = missing_security(key, &protocols) {
                // Unless a listener of the brokers needs the config, the operator may believe that
                // it protects the controller's listener. But Bitnami's image adds the list of
                // mechanisms to every file.
                let is_for_brokers = missing_security(key, &self.protocols_of_brokers()).is_none();
                if is_for_brokers || key.name == MECHANISMS_CONFIG {
                    self.facts.unused.push(key.name.to_owned());
                } else if !value.to_string().is_empty() {
                    let rule = format!("has no effect: no listener uses {what}");
                    self.warn(key.name, &rule, SHARED_CONFIG_FIX);
                }
            } else if key.reach() == PrefixSupport::MechanismOnly {
                let mut listeners = self.facts.listeners.iter();
                let listener = listeners.find(|listener| listener.protocol.has_sasl());
                let name = listener.map(|listener| self.name_with_mechanism(listener, key));
                let rule = "has no effect without a listener and mechanism prefix";
                let fix = format!("write it as {}", name.unwrap_or_default());
                self.warn(key.name, rule, &fix);
            } else {
                self.findings.extend(self.check_class(key.name, key, value));
            }
        }
    }

    /// The warning about the property `name`.
    fn warning(&self, name: &str, rule: &str, fix: &str) -> Finding {
        self.values.finding(Warning, name, rule, fix)
    }

    /// Rejects a class that is not part of Kafka 4.4.
    fn check_class(&self, name: &str, key: &Key, value: &Value) -> Option<Finding> {
        let Value::Text(class) = value else {
            return None;
        };
        if key.kind != Kind::Class || class.is_empty() {
            return None;
        }

        if class.contains(".oauthbearer.secured.") {
            let rule = "this class was removed in Kafka 4.0";
            let fix = format!("use {}", quote(&class.replace(".secured.", ".")));
            return Some(self.values.finding(Error, name, rule, &fix));
        }
        let is_strimzis_builder = (key.name, class.as_str()) == keys::STRIMZI_PRINCIPALS;
        if class.starts_with("org.apache.kafka.") || is_strimzis_builder {
            return None;
        }

        // Without a handler, OAUTHBEARER accepts unsigned tokens, so the fix is not to remove the
        // line.
        let rule = "this class is a Java plugin, which kraftd cannot load";
        let fix = "use a built-in Kafka class with equivalent checks, or keep the Java controller";
        Some(self.values.finding(Unsupported, name, rule, fix))
    }

    /// Checks the configs with the prefix of a listener.
    pub(crate) fn check_prefixed_configs(&mut self) {
        for (name, text) in self.values.texts() {
            let Some(rest) = name.strip_prefix(LISTENER_PREFIX) else {
                continue;
            };
            if self.is_for_broker_listener(name, rest, text) {
                self.facts.unused.push(name.to_owned());
            } else if let Some(mut finding) = self.check_prefixed(name, rest, text) {
                // Java reads these keys when it opens its listeners, so `format` accepts them.
                if self.purpose == Purpose::Storage {
                    finding.severity = Warning;
                }
                self.findings.push(finding);
            }
        }
    }

    /// The protocols that the file names for listeners of brokers.
    fn protocols_of_brokers(&self) -> Vec<SecurityProtocol> {
        let named = [INTER_BROKER, INTER_BROKER_PROTOCOL].map(|key| self.values.text(key));
        // The default map has every protocol, so it does not tell which ones the brokers use.
        let has_map = self.values.is_set(PROTOCOL_MAP);
        let of_brokers = self.facts.protocols.iter().filter(|(name, _)| {
            !self.listener_names.contains(name) && (has_map || named.contains(&Some(name.as_str())))
        });
        of_brokers.map(|(_, protocol)| *protocol).collect()
    }

    /// Whether `listener.name.REST` is a valid config of a listener that only brokers have. A
    /// listener that the protocol map lacks is probably misspelt.
    fn is_for_broker_listener(&self, name: &str, rest: &str, text: &str) -> bool {
        let is_prefix =
            |listener: &String| rest.starts_with(&format!("{}.", listener.to_lowercase()));
        let is_valid = |key: &Key| key.reach() != PrefixSupport::Node && key.read(text).is_ok();
        self.listener_of(rest).is_none()
            && self.facts.protocols.keys().any(is_prefix)
            && keys::find_prefixed(name).is_some_and(is_valid)
    }

    /// Checks the property `name`, which is `listener.name.REST`.
    fn check_prefixed(&self, name: &str, rest: &str, text: &str) -> Option<Finding> {
        let Some((listener, base)) = self.listener_of(rest) else {
            let listener = quote(rest.split_once('.').map_or(rest, |(first, _)| first));
            let rule = format!("has no effect: there is no listener \"{listener}\"");
            return Some(self.warning(name, &rule, UNKNOWN_CONFIG_FIX));
        };

        let (mechanism, key) = match (keys::find(base), base.split_once('.')) {
            (None, Some((mechanism, base))) => (Some(mechanism), keys::find(base)),
            (key, _) => (None, key),
        };
        let Some(key) = key else {
            let is_specific = base.contains("kraftd.");
            let severity = if is_specific { Unsupported } else { Warning };
            let fix = with_suggestion(base, "correct the name or remove it");
            return Some(Finding {
                kind: FindingKind::Unknown,
                ..self
                    .values
                    .finding(severity, name, UNKNOWN_CONFIG_RULE, &fix)
            });
        };
        let Ok(value) = key.read(text) else {
            let rule = format!("must be {}", key.expected_instead_of(text));
            return Some(
                self.values
                    .finding(Error, name, &rule, &invalid_value_fix(key)),
            );
        };

        let prefixed = PrefixedConfig {
            name,
            listener,
            mechanism,
            key,
        };
        if let Some(finding) = self.check_prefix_applies(&prefixed, rest) {
            return Some(finding);
        }
        if let Some(finding) = self.check_has_effect(&prefixed, &value) {
            return Some(finding);
        }
        match usage(key, Some(&value)) {
            ConfigUsage::Problem(severity, rule, fix) => {
                Some(self.values.finding(severity, name, rule, fix))
            }
            ConfigUsage::Fine | ConfigUsage::Unused | ConfigUsage::Unknown(..) => {
                self.check_class(name, key, &value)
            }
        }
    }

    /// The listener whose name `rest` begins with, in any case, and the text after it.
    fn listener_of<'b>(&self, rest: &'b str) -> Option<(&ParsedEndpoint, &'b str)> {
        let listeners = self.facts.listeners.iter().chain(&self.facts.http);
        let matching = listeners.filter_map(|listener| {
            let (start, end) = rest.split_at_checked(listener.name.len())?;
            if !start.eq_ignore_ascii_case(&listener.name) {
                return None;
            }
            Some((listener, end.strip_prefix('.')?))
        });
        matching.min_by_key(|(_, base)| base.len())
    }

    /// The warning about a config that has no effect with this prefix.
    fn check_prefix_applies(&self, prefixed: &PrefixedConfig<'_>, rest: &str) -> Option<Finding> {
        let PrefixedConfig { listener, key, .. } = *prefixed;
        let write_as = |rest: &str| format!("write it as {LISTENER_PREFIX}{}", quote(rest));

        let (rule, fix) = match (key.reach(), prefixed.mechanism) {
            (PrefixSupport::Node, _) => (
                "has no effect with a listener prefix",
                format!("set {} instead, or remove this config", key.name),
            ),
            (PrefixSupport::Listener, Some(_)) => (
                "has no effect with a mechanism prefix",
                write_as(&format!("{}.{}", listener.name.to_lowercase(), key.name)),
            ),
            (PrefixSupport::MechanismOnly, None) if listener.protocol.has_sasl() => (
                "has no effect without a mechanism prefix",
                format!("write it as {}", self.name_with_mechanism(listener, key)),
            ),
            _ if rest != rest.to_lowercase() => (
                "has no effect: names must be in lower case here",
                write_as(&rest.to_lowercase()),
            ),
            _ => return None,
        };
        Some(self.warning(prefixed.name, rule, &fix))
    }

    /// The finding about a config for something that its listener does not do, or about a value
    /// that blocks the listener.
    fn check_has_effect(&self, prefixed: &PrefixedConfig<'_>, value: &Value) -> Option<Finding> {
        let ParsedEndpoint { name, protocol, .. } = prefixed.listener;
        let name = quote(name);
        if let Some(what) = missing_security(prefixed.key, &[*protocol]) {
            if is_default(prefixed.key, Some(value)) {
                return None;
            }
            let protocol = protocol.name();
            let rule = format!("has no effect: {name} is {protocol}, without {what}");
            return Some(self.warning(prefixed.name, &rule, "remove it"));
        }

        if let Some(mechanism) = prefixed.mechanism {
            let mechanism = mechanism.to_uppercase();
            if !self
                .enabled_mechanisms(prefixed.listener)
                .contains(&mechanism)
            {
                let mechanism = quote(&mechanism);
                let rule = format!("has no effect: {name} does not enable {mechanism}");
                let fix = format!("add the mechanism to {MECHANISMS_CONFIG}, or remove the config");
                return Some(self.warning(prefixed.name, &rule, &fix));
            }
        }

        let (severity, rule, fix) = below_minimum(prefixed.key, value)?;
        Some(self.values.finding(severity, prefixed.name, rule, &fix))
    }

    /// The mechanisms that a listener enables, and the one that this node uses towards its peers.
    fn enabled_mechanisms(&self, listener: &ParsedEndpoint) -> Vec<String> {
        let own = keys::listener_prefix(&listener.name) + MECHANISMS_CONFIG;
        let mut all = match self.values.raw(&own) {
            Some(text) => keys::split_list(text),
            None => self
                .values
                .list(MECHANISMS_CONFIG)
                .unwrap_or_default()
                .to_vec(),
        };
        if self.listener_names.first() == Some(&listener.name) {
            all.extend(self.values.text(CONTROLLER_MECHANISM).map(str::to_owned));
        }
        all
    }

    /// The full name `listener.name.LISTENER.MECHANISM.KEY` of a SASL config, with the first
    /// mechanism that the listener enables.
    fn name_with_mechanism(&self, listener: &ParsedEndpoint, key: &Key) -> String {
        let all = self.enabled_mechanisms(listener);
        let mechanism = all.first().map_or("plain", String::as_str);
        let name = format!("{}.{mechanism}", listener.name).to_lowercase();
        format!("{LISTENER_PREFIX}{}.{}", quote(&name), key.name)
    }
}

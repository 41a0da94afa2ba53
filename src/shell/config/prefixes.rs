//! Checks of keys of TLS and SASL, and of all keys with the prefix of a listener: whether the value
//! is valid, and whether it has an effect there.

use kraftd_core::keys::{self as keys, Key, Kind, LISTENER_PREFIX, Reach, Reader, Value};
use kraftd_core::types::quote;

use super::finding::Severity::{self, Error, Unsupported, Warning};
use super::finding::{Finding, FindingKind, RENAME, SHARED, UNREAD, Usage};
use super::limits::too_small;
use super::listeners::ParsedEndpoint;
use super::model::SecurityProtocol;
use super::names::{INTER_BROKER, INTER_BROKER_PROTOCOL, PROTOCOL_MAP};
use super::review::{Purpose, Review};
use super::scope::CONTROLLER_MECHANISM;
use super::suggestion::with_suggestion;
use super::values::{correction, is_default, usage};

const MECHANISMS: &str = "sasl.enabled.mechanisms";

/// A finding without its key.
struct Problem {
    severity: Severity,
    kind: FindingKind,
    rule: String,
    fix: String,
}

/// `listener.name.LISTENER.[MECHANISM.]KEY`, for a listener that exists.
struct Prefixed<'a> {
    listener: &'a ParsedEndpoint,
    mechanism: Option<&'a str>,
    key: &'static Key,
}

fn problem(severity: Severity, rule: impl Into<String>, fix: impl Into<String>) -> Option<Problem> {
    Some(Problem {
        severity,
        kind: FindingKind::Value,
        rule: rule.into(),
        fix: fix.into(),
    })
}

/// What a key needs that none of these protocols has.
fn missing(key: &Key, protocols: &[SecurityProtocol]) -> Option<&'static str> {
    let any = |has: fn(SecurityProtocol) -> bool| protocols.iter().any(|it| has(*it));
    match key.reader {
        Reader::Tls if !any(SecurityProtocol::has_tls) => Some("TLS"),
        Reader::Sasl if !any(SecurityProtocol::has_sasl) => Some("SASL"),
        _ => None,
    }
}

/// Rejects a class that is not part of Kafka 4.4.
fn plugin(key: &Key, value: &Value) -> Option<Problem> {
    let Value::Text(class) = value else {
        return None;
    };
    if key.kind != Kind::Class || class.is_empty() {
        return None;
    }
    if class.contains(".oauthbearer.secured.") {
        let fix = format!("use {}", quote(&class.replace(".secured.", ".")));
        return problem(Error, "this class was removed in Kafka 4.0", fix);
    }
    if class.starts_with("org.apache.kafka.") || (key.name, &**class) == keys::STRIMZI_PRINCIPALS {
        return None;
    }
    let rule = "this class is a Java plugin, which kraftd cannot load";
    // Without a handler, OAUTHBEARER accepts unsigned tokens, so the fix is not to remove the line.
    problem(
        Unsupported,
        rule,
        "use a built-in Kafka class with equivalent checks, or keep the Java controller",
    )
}

impl Review<'_> {
    /// Checks keys of TLS and SASL without a prefix.
    pub(super) fn plain_keys(&mut self) {
        let listeners = self.facts.listeners.iter().chain(&self.facts.http);
        let protocols: Vec<_> = listeners.map(|listener| listener.protocol).collect();
        for key in keys::all().filter(|key| self.values.is_set(key.name)) {
            let Some(value) = self.values.get(key.name) else {
                continue;
            };
            if !matches!(key.reader, Reader::Tls | Reader::Sasl) || is_default(key, Some(value)) {
                continue;
            }

            let finding = if let Some(what) = missing(key, &protocols) {
                // Without such a listener of the brokers, the operator may believe that the
                // controller's listener is protected. But Bitnami's image adds the list of
                // mechanisms to every file.
                let is_list = key.name == "sasl.enabled.mechanisms";
                if is_list || missing(key, &self.protocols_of_brokers()).is_none() {
                    self.facts.unused.push(key.name.to_owned());
                    continue;
                }
                let rule = format!("has no effect: no listener uses {what}");
                if value.to_string().is_empty() {
                    None
                } else {
                    problem(Warning, rule, SHARED)
                }
            } else if key.reach() == Reach::MechanismOnly {
                let mut listeners = self.facts.listeners.iter();
                let listener = listeners.find(|listener| listener.protocol.has_sasl());
                let name = listener.map(|listener| self.with_mechanism(listener, key));
                let rule = "has no effect without a listener and mechanism prefix";
                problem(
                    Warning,
                    rule,
                    format!("write it as {}", name.unwrap_or_default()),
                )
            } else {
                plugin(key, value)
            };
            if let Some(problem) = finding {
                self.report(key.name, &problem);
            }
        }
    }

    fn report(&mut self, key: &str, problem: &Problem) {
        let Problem { rule, fix, .. } = problem;
        self.findings.push(Finding {
            kind: problem.kind,
            ..self.values.finding(problem.severity, key, rule, fix)
        });
    }

    /// Checks keys with the prefix of a listener.
    pub(super) fn prefixed_keys(&mut self) {
        for (name, text) in self.values.texts() {
            let Some(rest) = name.strip_prefix(LISTENER_PREFIX) else {
                continue;
            };
            if self.is_for_broker_listener(name, rest, text) {
                self.facts.unused.push(name.to_owned());
            } else if let Some(mut problem) = self.check_prefixed(rest, text) {
                // Java reads these keys when it opens its listeners, so `format` accepts them.
                if self.purpose == Purpose::Storage {
                    problem.severity = Warning;
                }
                self.report(name, &problem);
            }
        }
    }

    /// The protocols that the file names for listeners of brokers.
    fn protocols_of_brokers(&self) -> Vec<SecurityProtocol> {
        let named = [INTER_BROKER, INTER_BROKER_PROTOCOL].map(|key| self.values.text(key));
        // The default map has every protocol, so it shows nothing.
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
        let is_valid = |key: &Key| key.reach() != Reach::Node && key.read(text).is_ok();
        self.listener_of(rest).is_none()
            && self.facts.protocols.keys().any(is_prefix)
            && keys::find_prefixed(name).is_some_and(is_valid)
    }

    /// Checks the key `listener.name.REST`.
    fn check_prefixed(&self, rest: &str, text: &str) -> Option<Problem> {
        let Some((listener, base)) = self.listener_of(rest) else {
            let name = rest.split_once('.').map_or(rest, |(name, _)| name);
            let rule = format!("has no effect: there is no listener \"{}\"", quote(name));
            return problem(Warning, rule, RENAME);
        };
        let (mechanism, key) = match (keys::find(base), base.split_once('.')) {
            (Some(key), _) => (None, Some(key)),
            (None, Some((mechanism, base))) => (Some(mechanism), keys::find(base)),
            (None, None) => (None, None),
        };
        let Some(key) = key else {
            let is_specific = base.contains("kraftd.");
            return Some(Problem {
                severity: if is_specific { Unsupported } else { Warning },
                kind: FindingKind::Unknown,
                rule: UNREAD.to_owned(),
                fix: with_suggestion(base, "correct the name or remove it"),
            });
        };
        let Ok(value) = key.read(text) else {
            let rule = format!("must be {}", key.expected_instead_of(text));
            return problem(Error, rule, correction(key));
        };
        let prefixed = Prefixed {
            listener,
            mechanism,
            key,
        };
        self.misplaced(&prefixed, rest)
            .or_else(|| self.without_effect(&prefixed, &value))
            .or_else(|| match usage(key, Some(&value)) {
                Usage::Problem(severity, rule, fix) => problem(severity, rule, fix),
                Usage::Fine | Usage::Unused | Usage::Unknown(..) => None,
            })
            .or_else(|| plugin(key, &value))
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

    /// The problem with a config that has no effect with this prefix.
    fn misplaced(&self, it: &Prefixed<'_>, rest: &str) -> Option<Problem> {
        let plain = it.key.name;
        let listener = it.listener.name.to_lowercase();
        let write_as = |name: &str| format!("write it as {LISTENER_PREFIX}{}", quote(name));
        match (it.key.reach(), it.mechanism) {
            (Reach::Node, _) => {
                let rule = "has no effect with a listener prefix";
                problem(
                    Warning,
                    rule,
                    format!("set {plain} instead, or remove this config"),
                )
            }
            (Reach::Listener, Some(_)) => {
                let rule = "has no effect with a mechanism prefix";
                problem(Warning, rule, write_as(&format!("{listener}.{plain}")))
            }
            (Reach::MechanismOnly, None) if it.listener.protocol.has_sasl() => {
                let rule = "has no effect without a mechanism prefix";
                let name = self.with_mechanism(it.listener, it.key);
                problem(Warning, rule, format!("write it as {name}"))
            }
            _ if rest != rest.to_lowercase() => {
                let rule = "has no effect: names must be in lower case here";
                problem(Warning, rule, write_as(&rest.to_lowercase()))
            }
            _ => None,
        }
    }

    /// The problem with a config for something that its listener does not do, or with a value that
    /// blocks the listener.
    fn without_effect(&self, prefixed: &Prefixed<'_>, value: &Value) -> Option<Problem> {
        let ParsedEndpoint { name, protocol, .. } = prefixed.listener;
        let name = quote(name);
        if let Some(what) = missing(prefixed.key, &[*protocol]) {
            if is_default(prefixed.key, Some(value)) {
                return None;
            }
            let protocol = protocol.name();
            let rule = format!("has no effect: {name} is {protocol}, without {what}");
            return problem(Warning, rule, "remove it");
        }

        if let Some(mechanism) = prefixed.mechanism {
            let mechanism = mechanism.to_uppercase();
            if !self.mechanisms(prefixed.listener).contains(&mechanism) {
                let mechanism = quote(&mechanism);
                let rule = format!("has no effect: {name} does not enable {mechanism}");
                let fix = format!("add the mechanism to {MECHANISMS}, or remove the config");
                return problem(Warning, rule, fix);
            }
        }

        let (severity, rule, fix) = too_small(prefixed.key, value)?;
        problem(severity, rule, fix)
    }

    /// The mechanisms that a listener enables, and the one with which this node logs in to others.
    fn mechanisms(&self, listener: &ParsedEndpoint) -> Vec<String> {
        let own = keys::listener_prefix(&listener.name) + MECHANISMS;
        let mut all = match self.values.raw(&own) {
            Some(text) => keys::split_list(text),
            None => self.values.list(MECHANISMS).unwrap_or_default().to_vec(),
        };
        if self.listener_names.first() == Some(&listener.name) {
            all.extend(self.values.text(CONTROLLER_MECHANISM).map(str::to_owned));
        }
        all
    }

    /// The whole name of a key of one mechanism, with the first that the listener enables.
    fn with_mechanism(&self, listener: &ParsedEndpoint, key: &Key) -> String {
        let all = self.mechanisms(listener);
        let mechanism = all.first().map_or("plain", String::as_str);
        let name = format!("{}.{mechanism}", listener.name).to_lowercase();
        format!("{LISTENER_PREFIX}{}.{}", quote(&name), key.name)
    }
}

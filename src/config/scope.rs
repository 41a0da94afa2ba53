//! The configuration as one listener, or one SASL mechanism of it, sees it: a key with the
//! listener's prefix wins over the plain key.

use std::collections::BTreeMap;
use std::fmt;

use kraftd_core::keys::{self as keys, Value};

use super::jaas::{self, Section};
use super::model::{Config, Secret};

pub(crate) const CONTROLLER_MECHANISM: &str = "sasl.mechanism.controller.protocol";
pub(crate) const CLIENT_MECHANISM: &str = "sasl.mechanism";

/// The configs that a node sets for each SASL mechanism. A client has one mechanism, and needs no
/// prefix.
const PER_MECHANISM_CONFIGS: [&str; 3] = [
    jaas::KEY,
    "sasl.login.callback.handler.class",
    "sasl.login.class",
];

/// The nodes to which a process connects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerKind {
    Controllers,
    Brokers,
}

impl fmt::Display for PeerKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Controllers => "other controllers",
            Self::Brokers => "brokers",
        })
    }
}

/// Looks up keys for one listener. `listener.name.NAME.MECHANISM.KEY` wins over
/// `listener.name.NAME.KEY`, and that over `KEY`. An empty value is a value.
#[derive(Clone, Debug)]
pub struct Scope {
    /// The prefixes in the order in which they are tried; the last one is empty.
    prefixes: Vec<String>,
    texts: BTreeMap<String, Secret>,
    jaas: Option<Section>,
    pub(crate) peers: PeerKind,
    /// The file names its SASL configs as Kafka's clients do, and not as a controller does.
    pub(crate) has_client_names: bool,
}

/// Trims a value. Java ignores spaces around every value, also around a password.
fn trimmed(text: &str) -> Secret {
    Secret(keys::trim(text).to_owned())
}

impl Config {
    /// The keys as the listener `name` sees them.
    #[must_use]
    pub fn scope(&self, listener: &str) -> Scope {
        let prefix = keys::listener_prefix(listener);
        let originals = self.originals.iter();
        let texts = originals.map(|(key, text)| (key.clone(), text.0.clone()));
        Scope {
            prefixes: vec![prefix, String::new()],
            jaas: self.jaas_file.as_ref().map(|file| file.section(listener)),
            ..Scope::of(texts.collect())
        }
    }
}

impl Scope {
    /// Whether both have the same configs, with the same values.
    #[must_use]
    pub fn has_same_configs(&self, other: &Self) -> bool {
        self.texts == other.texts
    }

    /// A scope without a listener prefix, such as that of the `ssl.*` options of a JAAS entry.
    #[must_use]
    pub fn of(texts: BTreeMap<String, String>) -> Self {
        let texts = texts.into_iter();
        Self {
            prefixes: vec![String::new()],
            texts: texts.map(|(key, text)| (key, trimmed(&text))).collect(),
            jaas: None,
            peers: PeerKind::Controllers,
            has_client_names: false,
        }
    }

    /// Whether the properties have the names of Kafka's clients, which know no listeners.
    #[must_use]
    pub fn is_client(&self) -> bool {
        self.has_client_names
    }

    /// Whether this process authenticates to controllers or to brokers with these configs.
    #[must_use]
    pub fn peers(&self) -> PeerKind {
        self.peers
    }

    /// This scope with the given section of a JAAS file.
    #[must_use]
    pub fn with_jaas(self, jaas: Option<Section>) -> Self {
        Self { jaas, ..self }
    }

    /// The listener's section of the JAAS file, if a file is named.
    #[must_use]
    pub const fn jaas_section(&self) -> Option<&Section> {
        self.jaas.as_ref()
    }

    /// The scope of one SASL mechanism of this listener.
    #[must_use]
    pub fn for_mechanism(&self, mechanism: &str) -> Self {
        let mut scope = self.clone();
        let prefix = format!("{}{}.", self.prefixes[0], mechanism.to_lowercase());
        scope.prefixes.insert(0, prefix);
        scope
    }

    /// This scope without prefixes, for configs that no listener can have for itself.
    #[must_use]
    pub fn global(&self) -> Self {
        Self {
            prefixes: vec![String::new()],
            ..self.clone()
        }
    }

    /// This scope with `changes` applied over the static config. They have full names, as in a
    /// BROKER resource.
    #[must_use]
    pub fn with(&self, changes: impl IntoIterator<Item = (String, String)>) -> Self {
        let mut scope = self.clone();
        for (key, text) in changes {
            scope.texts.insert(key, trimmed(&text));
        }
        scope
    }

    /// The prefix with which a user sets a key for exactly this scope.
    #[must_use]
    pub fn prefix(&self) -> &str {
        if self.is_client() {
            ""
        } else {
            &self.prefixes[0]
        }
    }

    /// The name under which `key` is set, for messages; the name to set where it is not.
    #[must_use]
    pub fn name_of(&self, key: &str) -> String {
        // Without `sasl.jaas.config` for this scope, the entry comes from the JAAS file.
        if let Some(section) = &self.jaas
            && key == jaas::KEY
            && self.own(key).is_none()
        {
            return section.name.clone();
        }

        let mut names = self.candidate_names(key);
        let found = names.find(|name| self.texts.contains_key(name));
        found.unwrap_or_else(|| format!("{}{}", self.prefix(), self.property_name(key)))
    }

    /// The value of `key` if it is set with the prefix of exactly this scope, without the fallback
    /// to shorter prefixes.
    #[must_use]
    pub fn own(&self, key: &str) -> Option<&Secret> {
        self.exact_names(key).find_map(|name| self.texts.get(&name))
    }

    /// The text of `key` under the most specific prefix with which it is set; `None` if it is not
    /// set, even if it has a default.
    #[must_use]
    pub fn set(&self, key: &str) -> Option<&Secret> {
        self.candidate_names(key)
            .find_map(|name| self.texts.get(&name))
    }

    /// The value of a STRING, PASSWORD or CLASS key; `None` where it is not set and has no default.
    #[must_use]
    pub fn text(&self, key: &str) -> Option<String> {
        match self.value(key) {
            Some(Value::Text(text)) => Some(text),
            _ => None,
        }
    }

    /// The value of a PASSWORD key.
    #[must_use]
    pub fn secret(&self, key: &str) -> Option<Secret> {
        self.text(key).map(Secret)
    }

    /// The value of a SHORT, INT or LONG key.
    #[must_use]
    pub fn number(&self, key: &str) -> Option<i64> {
        match self.value(key) {
            Some(Value::Number(number)) => Some(number),
            _ => None,
        }
    }

    /// The value of a DOUBLE key.
    #[must_use]
    pub fn double(&self, key: &str) -> Option<f64> {
        match self.value(key) {
            Some(Value::Double(number)) => Some(number),
            _ => None,
        }
    }

    /// The value of a BOOLEAN key.
    #[must_use]
    pub fn boolean(&self, key: &str) -> bool {
        self.value(key) == Some(Value::Boolean(true))
    }

    /// The entries of a LIST key.
    #[must_use]
    pub fn list(&self, key: &str) -> Vec<String> {
        match self.value(key) {
            Some(Value::List(entries)) => entries,
            _ => Vec::new(),
        }
    }

    /// The name under which the file sets `key`. It differs only for the SASL mechanism in a client
    /// config.
    fn property_name<'a>(&self, key: &'a str) -> &'a str {
        if self.is_client() && key == CONTROLLER_MECHANISM {
            CLIENT_MECHANISM
        } else {
            key
        }
    }

    /// The names that set `key` for exactly this scope.
    fn exact_names(&self, key: &str) -> impl Iterator<Item = String> + use<> {
        let key = self.property_name(key);
        let needs_no_prefix = self.is_client() && PER_MECHANISM_CONFIGS.contains(&key);
        let prefixed = format!("{}{key}", self.prefixes[0]);
        std::iter::once(prefixed).chain(needs_no_prefix.then(|| key.to_owned()))
    }

    /// All names of `key`, in the order in which they are tried.
    fn candidate_names<'a>(&'a self, key: &'a str) -> impl Iterator<Item = String> + 'a {
        let wider = self.prefixes[1..].iter();
        let wider = wider.map(move |prefix| format!("{prefix}{}", self.property_name(key)));
        self.exact_names(key).chain(wider)
    }

    /// The parsed value of a config. An invalid value counts as not set: the checks of the file
    /// have rejected it.
    fn value(&self, name: &str) -> Option<Value> {
        let text = self.set(name).map(|text| text.0.as_str());
        match keys::find(name) {
            Some(key) => key.value_or_default(text),
            None => text.map(|text| Value::Text(text.to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(texts: &[(&str, &str)]) -> Scope {
        let texts = texts.iter();
        Scope {
            prefixes: vec!["listener.name.ctl.".to_owned(), String::new()],
            texts: texts
                .map(|(key, text)| ((*key).to_owned(), Secret((*text).to_owned())))
                .collect(),
            jaas: None,
            peers: PeerKind::Controllers,
            has_client_names: false,
        }
    }

    #[test]
    fn spaces_around_passwords_and_paths_are_ignored() {
        for key in ["ssl.keystore.password", "ssl.keystore.location"] {
            let pair = || [(key.to_owned(), "a b \t".to_owned())];
            let file = super::super::tests::load_lines(&[&format!("{key}=a b \t")]).unwrap();
            for scope in [
                file.config.scope("CTL"),
                Scope::of(pair().into()),
                scope(&[]).with(pair()),
            ] {
                assert_eq!(scope.text(key).unwrap(), "a b");
                assert_eq!(scope.set(key).unwrap().0, "a b");
            }
        }
    }

    #[test]
    fn key_with_the_longest_prefix_wins() {
        let all = scope(&[
            ("connections.max.reauth.ms", "1"),
            ("listener.name.ctl.connections.max.reauth.ms", "2"),
            ("listener.name.ctl.plain.connections.max.reauth.ms", "3"),
        ]);
        assert_eq!(all.number("connections.max.reauth.ms"), Some(2));
        let plain = all.for_mechanism("PLAIN");
        assert_eq!(plain.number("connections.max.reauth.ms"), Some(3));
        let scram = all.for_mechanism("SCRAM-SHA-256");
        assert_eq!(scram.number("connections.max.reauth.ms"), Some(2));
        assert_eq!(
            scram.name_of("connections.max.reauth.ms"),
            "listener.name.ctl.connections.max.reauth.ms"
        );
    }

    #[test]
    fn empty_value_hides_the_plain_key_and_defaults_apply_to_missing_ones() {
        let all = scope(&[
            ("ssl.endpoint.identification.algorithm", "https"),
            (
                "listener.name.ctl.ssl.endpoint.identification.algorithm",
                "",
            ),
        ]);
        let host = all.text("ssl.endpoint.identification.algorithm");
        assert_eq!(host.as_deref(), Some(""));
        assert_eq!(all.text("ssl.client.auth").as_deref(), Some("none"));
        assert_eq!(all.text("ssl.keystore.location"), None);
        assert_eq!(all.list("ssl.enabled.protocols"), ["TLSv1.2", "TLSv1.3"]);
        let change = ("listener.name.ctl.ssl.keystore.location", "/new.p12");
        let changed = all.with([(change.0.to_owned(), change.1.to_owned())]);
        assert_eq!(
            changed.text("ssl.keystore.location").as_deref(),
            Some("/new.p12")
        );
    }
}

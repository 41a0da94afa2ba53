//! Valid configs that kraftd does not need. Charts and operators give controllers and brokers the
//! same configs, so these make one note and no warning.

use kraftd_core::keys::{self, Key, LISTENER_PREFIX, Reader, Value};

use super::finding::{Finding, FindingKind, Severity, first_names};
use super::names::CONTROLLER_NAMES;
use super::pairs::Pairs;
use super::redaction::Redaction;
use super::unknown;

/// The most names in the note.
const NAMES_SHOWN_MAX: usize = 8;

/// Metrics reporters that do nothing on a controller, or whose port kraftd serves itself.
const KNOWN_REPORTERS: [&str; 3] = [
    "com.linkedin.kafka.cruisecontrol.",
    "io.strimzi.kafka.metrics.",
    "org.apache.kafka.common.metrics.JmxReporter",
];

/// Whether an operator would miss what a config does in the Java controller: it loads a class that
/// reports metrics, or that does the cryptography. The other configs only tune the JVM process.
pub(crate) fn names_unsupported_class(key: &Key, value: &Value) -> bool {
    let is_known = |class: &String| KNOWN_REPORTERS.iter().any(|start| class.starts_with(start));
    match (key.name, value) {
        ("metric.reporters" | "kafka.metrics.reporters", Value::List(classes)) => {
            !classes.iter().all(is_known)
        }
        (
            "security.providers" | "ssl.provider" | "ssl.secure.random.implementation",
            Value::Text(name),
        ) => !name.is_empty(),
        _ => false,
    }
}

/// Whether the name of a config shows that a controller never reads it, before any value is known.
pub(crate) fn is_only_for_brokers(name: &str, pairs: &Pairs) -> bool {
    let Some(rest) = name.strip_prefix(LISTENER_PREFIX) else {
        let is_of_brokers = keys::find(name).is_some_and(|key| key.reader == Reader::Brokers);
        return is_of_brokers || (keys::find(name).is_none() && unknown::is_of_plugin(name));
    };

    let controllers = pairs.get(CONTROLLER_NAMES);
    let controllers = controllers.map_or("", |entry| &entry.written);
    let mut own_listeners = keys::split_list(controllers);
    own_listeners.push("http".to_owned());
    let is_prefix = |listener: &String| rest.starts_with(&format!("{}.", listener.to_lowercase()));

    // While a variable hides the controller listeners, any listener may be one of them.
    !controllers.contains("${") && !own_listeners.iter().any(is_prefix)
}

/// The note about the configs of these names. It shows no value, since plugins have secrets.
pub(crate) fn note(mut names: Vec<String>, redaction: &Redaction) -> Option<Finding> {
    if names.is_empty() {
        return None;
    }
    names.sort();

    let names = Vec::from_iter(names.iter().map(|name| redaction.shown_name(name)));
    let key = first_names(&names, NAMES_SHOWN_MAX);
    let rule = "only brokers, plugins or the Java controller need these configs";
    let fix = "no change is needed";
    Some(FindingKind::Unused.finding(Severity::Note, &key, rule, fix))
}

//! The result of a check: the property, its origin, the kind of problem, the rule that the property
//! breaks and how to fix it. The text and the JSON of a finding are views of these fields.

use std::fmt;
use std::path::Path;
use std::sync::LazyLock;

use kraftd_core::keys::{self as keys, Kind};
use kraftd_core::types::quote;
use regex::Regex;

use super::origin::{PropertyOrigin, PropertyOrigins};

/// The user and the password in an address. A list of listeners or voters does not match.
static URL_PASSWORD: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"://[^\s,/@]*:[^\s,@]*@").expect("a constant pattern that the tests compile")
});

/// What a [`Finding`] means for the start of the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Information: `check-config` shows it, and `--strict` succeeds.
    Note,
    /// The process starts. `check-config --strict` fails.
    Warning,
    /// Java's controller would start with it, kraftd does not: the key asks for something that
    /// kraftd does not support, or the value makes a controller useless.
    Unsupported,
    /// The process does not start, and the Java controller would not start either.
    Error,
}

/// What a [`Finding`] is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FindingKind {
    /// The properties file itself is unreadable or malformed.
    File,
    /// The property is not set, and has no default or an unsuitable one.
    Missing,
    /// The value is invalid, unsupported, risky or without effect.
    Value,
    /// No config has this name.
    Unknown,
    /// Only brokers, plugins or the Java controller need these valid configs.
    Unused,
    /// A config provider, or one of its variables.
    Provider,
    /// A keystore, a truststore or another config of TLS.
    Tls,
    /// A JAAS entry or another config of SASL.
    Authentication,
    /// The content of a log directory.
    Directory,
    /// An option or a plugin of the JVM that kraftd replaces.
    Jvm,
}

/// What a message shows in the place of a secret.
pub(crate) const HIDDEN: &str = "[hidden]";

/// The rule of a warning about an unknown config.
pub(crate) const UNKNOWN_CONFIG_RULE: &str = "unknown config, which kraftd ignores";

/// The fix for a config that has no effect on a controller. Operators and charts give brokers and
/// controllers the same configs, so a broker may need it.
pub(crate) const SHARED_CONFIG_FIX: &str = "keep it only if brokers share these configs";
/// The fix for an unknown config, which may be misspelt or meant for a plugin.
pub(crate) const UNKNOWN_CONFIG_FIX: &str =
    "correct the name, or keep it only if a plugin reads it";

/// An error or a warning about a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// What the finding means for the start of the process.
    pub severity: Severity,
    pub kind: FindingKind,
    /// The key, as written in the file (with its listener prefix) and [`quote`]d; the file's path
    /// where the text itself is malformed; `line 7` where the key may contain a secret.
    pub key: String,
    /// Where the property is set; `None` if it is not. Checks leave it empty, and
    /// [`PropertyOrigins::locate`] fills it in.
    pub origin: Option<Box<PropertyOrigin>>,
    /// The value as written, `None` when the key is not set. Secrets are already masked.
    pub value: Option<String>,
    /// What is wrong with the property, such as "must be at least 1". It has no full stop.
    pub rule: String,
    /// What the operator can do, in the imperative and without a full stop. Empty if the rule
    /// says it all.
    pub fix: String,
}

impl FindingKind {
    /// A finding of this kind that has no origin yet, and shows no value.
    pub fn finding(self, severity: Severity, key: &str, rule: &str, fix: &str) -> Finding {
        Finding {
            severity,
            kind: self,
            key: key.to_owned(),
            origin: None,
            value: None,
            rule: rule.to_owned(),
            fix: fix.to_owned(),
        }
    }
}

impl Finding {
    /// This finding with a value to show, in which the caller has masked all secrets.
    #[must_use]
    pub fn showing(self, value: Option<&str>) -> Self {
        let value = value.map(str::to_owned);
        Self { value, ..self }
    }

    /// Whether this finding prevents the start of the process.
    #[must_use]
    pub fn refuses(&self) -> bool {
        self.severity > Severity::Warning
    }

    /// Whether this finding is about an unknown config, which may be meant for one that is missing.
    #[must_use]
    pub fn is_unknown_config(&self) -> bool {
        self.kind == FindingKind::Unknown && !self.refuses()
    }

    /// Whether this finding is about the syntax of `file`, and so may be the cause of other
    /// findings.
    #[must_use]
    pub fn is_about(&self, file: &Path) -> bool {
        let Some(PropertyOrigin::File { path, .. }) = self.origin.as_deref() else {
            return false;
        };
        self.kind == FindingKind::File && path == file
    }

    /// `key=value: rule`, with the value quoted. If a flag such as `--http` has set the value, the
    /// flag replaces the key, which the user did not write.
    #[must_use]
    pub fn problem(&self) -> String {
        let key = &self.key;

        // A user may put credentials into any address, which the rule then quotes too.
        let hide = |text: &str| {
            URL_PASSWORD
                .replace_all(text, format!("://{HIDDEN}@"))
                .into_owned()
        };

        let rule = hide(&self.rule);
        match (self.origin.as_deref(), &self.value.as_deref().map(hide)) {
            (Some(PropertyOrigin::Flag(flag)), Some(value)) => {
                format!("{flag} {}: {rule}", quote(value))
            }
            (Some(PropertyOrigin::Flag(flag)), None) => format!("{flag}: {rule}"),
            (_, Some(value)) => format!("{key}={}: {rule}", quote(value)),
            (_, None) => format!("{key}: {rule}"),
        }
    }

    /// The problem and its fix, for a caller that shows the origin itself.
    #[must_use]
    pub fn message(&self) -> String {
        if self.fix.is_empty() {
            return self.problem();
        }
        format!("{}; {}", self.problem(), self.fix)
    }
}

impl PropertyOrigins {
    /// Fills in where the property of each finding is set, unless the finding has an origin
    /// already.
    pub fn locate(&self, findings: &mut [Finding]) {
        for finding in findings {
            if finding.origin.is_none() {
                finding.origin = self.get(&finding.key).cloned().map(Box::new);
            }
        }
    }
}

/// Adds the findings of a later stage, such as loading the keystores. It skips those about a
/// property that already has an error, because they only follow from that error.
pub fn add_further(findings: &mut Vec<Finding>, mut further: Vec<Finding>) {
    let is_refused = |key: &str| findings.iter().any(|old| old.refuses() && old.key == key);
    further.retain(|new| !is_refused(&new.key));
    findings.append(&mut further);
}

/// The findings of a config with at least one refusal. It is displayed as a line for each refusal.
#[derive(Clone, Debug)]
pub struct InvalidConfig(pub Vec<Finding>);

impl fmt::Display for InvalidConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let refusals = self.0.iter().filter(|finding| finding.refuses());
        f.write_str(&Vec::from_iter(refusals.map(Finding::to_string)).join("\n"))
    }
}

impl std::error::Error for InvalidConfig {}

/// Lists the first `shown_max` of `names` for a message, and counts the others.
pub(crate) fn first_names(names: &[String], shown_max: usize) -> String {
    let (shown, others) = names.split_at(shown_max.min(names.len()));
    match others.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

/// The value that a finding shows: a mask for passwords, and nothing for unknown keys, which may be
/// misspelled passwords or secrets of a plugin.
pub(crate) fn shown_value(key: &str, written: &str) -> Option<String> {
    match keys::find_prefixed(key) {
        Some(key) if key.kind == Kind::Password => Some(HIDDEN.to_owned()),
        None if keys::range_key(key).is_none() => None,
        _ => Some(hide_url_credentials(key, written)),
    }
}

/// The value of the config `key`. If that is a URL, its user and password are hidden.
#[must_use]
pub fn hide_url_credentials(key: &str, value: &str) -> String {
    // A password can contain any character, so it reaches up to the last `@`.
    let scheme = value.split_once("://").map(|(scheme, _)| scheme);
    match scheme.zip(value.rsplit_once('@')) {
        Some((scheme, (_, rest))) if key.ends_with(".url") => format!("{scheme}://{HIDDEN}@{rest}"),
        _ => value.to_owned(),
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message())?;
        match self.origin.as_deref() {
            // No origin is appended if the message already begins with the flag or the file's path.
            None | Some(PropertyOrigin::Flag(_)) => Ok(()),
            Some(_) if self.kind == FindingKind::File => Ok(()),
            Some(origin) => write!(f, " (from {origin})"),
        }
    }
}

impl std::error::Error for Finding {}

/// What kraftd does with a config.
pub(crate) enum ConfigUsage {
    /// kraftd obeys the config, or its value is the default.
    Fine,
    /// The config is valid, and only brokers, plugins or a JVM need it.
    Unused,
    /// The severity, the rule and the fix of a finding.
    Problem(Severity, &'static str, &'static str),
    /// The severity, the rule and the fix of a finding about a name that no config has.
    Unknown(Severity, &'static str, &'static str),
}

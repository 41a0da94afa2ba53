//! `${provider:path:key}` in values (KIP-297, KIP-421): replaced before anything is parsed.
//!
//! As in Java, a variable without a value, or without a provider in `config.providers`, stays as it
//! is written.

mod error;
pub mod kubernetes;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Component, Path, PathBuf};
use std::sync::LazyLock;

use kraftd_core::types::quote;
use regex::Regex;

use self::error::{ResolveError, SetupError};
use self::kubernetes::{Kind, Kubernetes};
use super::finding::Severity::{self, Error, Unsupported, Warning};
use super::finding::{Finding, FindingKind, shown_value};
use super::java_pattern::Pattern;
use super::pairs::Pairs;
use super::properties::{self, FILE_BYTES_MAX};
use super::unused;

pub(super) static VARIABLE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\$\{([^}]*?):(?:([^}]*?):)?([^}]*?)\}")
        .expect("a constant pattern that the tests compile")
});

const PROVIDER_PACKAGE: &str = "org.apache.kafka.common.config.provider.";
pub(super) const PROVIDERS: &str = "config.providers";

/// The environment variables and the Kubernetes API that config providers read. Tests replace them.
#[derive(Clone, Copy)]
pub(crate) struct Environment<'a> {
    pub(crate) variable: &'a dyn Fn(&str) -> Option<String>,
    pub(crate) api: kubernetes::Api<'a>,
}

impl Environment<'_> {
    pub(super) fn of_process() -> Self {
        Self {
            variable: &|name| std::env::var(name).ok(),
            api: &kubernetes::get,
        }
    }
}

enum Provider<'a> {
    Environment {
        variables: &'a dyn Fn(&str) -> Option<String>,
        allowed: Option<Pattern>,
    },
    /// `FileConfigProvider` or `DirectoryConfigProvider`.
    Files {
        allowed: Option<Vec<PathBuf>>,
        /// Reads the value of a key at a path.
        read: fn(&Path, &str) -> Result<Option<String>, ResolveError>,
    },
    Kubernetes(Kubernetes<'a>),
}

/// Replaces the variables of all `pairs`.
pub(crate) fn resolve(pairs: &mut Pairs, environment: Environment<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    let providers = create_providers(pairs, environment, &mut findings);
    if providers.is_empty() {
        return findings;
    }

    let mut printed_rules = BTreeSet::new();
    for (key, entry) in pairs.iter_mut() {
        match replace_variables(&entry.written, &providers) {
            Ok((text, unresolved)) => {
                entry.text = text;
                entry.is_unresolved = !unresolved.is_empty();
                for (variable, result) in unresolved {
                    let rule = format!("{} has no value, {result}", quote(variable));
                    let fix = "define the variable, or remove it";
                    findings.push(finding(Warning, key, &rule, fix));
                }
            }
            Err(error) => {
                entry.is_unresolved = true;

                // Several configs often read the same file or object: print its error only once.
                let rule = error.to_string();
                if printed_rules.insert(rule.clone()) {
                    let fix = "correct the variable, or the source that it refers to";
                    let value = shown_value(key, &entry.written);
                    findings.push(finding(Error, key, &rule, fix).showing(value.as_deref()));
                }
            }
        }
    }
    findings
}

fn finding(severity: Severity, key: &str, rule: &str, fix: &str) -> Finding {
    FindingKind::Provider.finding(severity, &quote(key), rule, fix)
}

/// The providers of `config.providers`, by name. One that cannot be created becomes a finding.
fn create_providers<'a>(
    pairs: &Pairs,
    environment: Environment<'a>,
    findings: &mut Vec<Finding>,
) -> BTreeMap<String, Provider<'a>> {
    let mut providers = BTreeMap::new();
    let names = pairs.get(PROVIDERS).map_or("", |entry| &entry.written);
    for name in names.split(',').filter(|name| !name.is_empty()) {
        let class_key = format!("{PROVIDERS}.{name}.class");
        let Some(class) = pairs.get(&class_key) else {
            let name = quote(name);
            let rule = format!("\"{name}\" has no class, so its variables are not replaced");
            let fix = format!("set {}, and put no spaces between names", quote(&class_key));
            findings.push(finding(Warning, PROVIDERS, &rule, &fix).showing(Some(names)));
            continue;
        };

        match create_provider(name, class.written.trim(), pairs, environment) {
            Ok(provider) => drop(providers.insert(name.to_owned(), provider)),
            // An unknown provider class is no error if only configs of brokers use it: kraftd does
            // not read those.
            Err(SetupError::UnknownClass) if serves_only_brokers(name, pairs) => {}
            Err(error) => findings.push(setup_finding(name, &error, pairs)),
        }
    }
    providers
}

/// Whether configs of brokers have variables of this provider, and no other config has.
fn serves_only_brokers(provider: &str, pairs: &Pairs) -> bool {
    let variable = format!("${{{provider}:");
    let users = pairs
        .iter()
        .filter(|(_, entry)| entry.written.contains(&variable));
    let mut keys = users.map(|(key, _)| key).peekable();
    keys.peek().is_some() && keys.all(|key| unused::is_only_for_brokers(key, pairs))
}

/// Reports the error at the config of the provider that caused it.
fn setup_finding(provider: &str, error: &SetupError, pairs: &Pairs) -> Finding {
    let (severity, suffix, fix) = match error {
        SetupError::UnknownClass => (Unsupported, "class", "use one of these providers"),
        SetupError::InvalidAllowlist(_) => (
            Error,
            "param.allowlist.pattern",
            "correct the regular expression",
        ),
        SetupError::RelativeAllowedPath { .. } | SetupError::InaccessibleAllowedPath { .. } => {
            (Error, "param.allowed.paths", "use existing absolute paths")
        }
    };

    let key = format!("{PROVIDERS}.{provider}.{suffix}");
    let value = pairs.get(&key).map(|entry| entry.written.as_str());
    finding(severity, &key, &error.to_string(), fix).showing(value)
}

fn create_provider<'a>(
    name: &str,
    class: &str,
    pairs: &Pairs,
    environment: Environment<'a>,
) -> Result<Provider<'a>, SetupError> {
    let param = |param: &str| {
        let entry = pairs.get(&format!("{PROVIDERS}.{name}.param.{param}"))?;
        Some(entry.written.as_str())
    };
    let files = |read| {
        let paths = param("allowed.paths").filter(|paths| !paths.is_empty());
        let allowed = paths.map(canonical_paths).transpose()?;
        Ok(Provider::Files { allowed, read })
    };

    if let Some(kind) = Kind::of(class) {
        let separator = param("separator").unwrap_or("\n");
        let provider = Kubernetes::new(kind, separator, environment.api);
        return Ok(Provider::Kubernetes(provider));
    }
    match class.strip_prefix(PROVIDER_PACKAGE) {
        Some("EnvVarConfigProvider") => {
            let allowed = param("allowlist.pattern").map(Pattern::new).transpose();
            Ok(Provider::Environment {
                variables: environment.variable,
                allowed: allowed.map_err(SetupError::InvalidAllowlist)?,
            })
        }
        Some("FileConfigProvider") => files(from_file),
        Some("DirectoryConfigProvider") => files(from_directory),
        _ => Err(SetupError::UnknownClass),
    }
}

/// Resolves the links in a list of paths, so that [`allowed_path`] can compare prefixes.
fn canonical_paths(list: &str) -> Result<Vec<PathBuf>, SetupError> {
    list.split(',')
        .map(str::to_owned)
        .map(|path| {
            if !Path::new(&path).is_absolute() {
                return Err(SetupError::RelativeAllowedPath { path });
            }
            fs::canonicalize(&path)
                .map_err(|cause| SetupError::InaccessibleAllowedPath { path, cause })
        })
        .collect()
}

/// A variable without a value, and what stands in its place.
type UnresolvedVariable<'a> = (&'a str, &'static str);

/// The text with its variables replaced, and the variables that have no value.
fn replace_variables<'a>(
    text: &'a str,
    providers: &BTreeMap<String, Provider<'_>>,
) -> Result<(String, Vec<UnresolvedVariable<'a>>), ResolveError> {
    let mut replaced = String::with_capacity(text.len());
    let mut unresolved = Vec::new();
    let mut copied = 0;
    for groups in VARIABLE.captures_iter(text) {
        let all = groups.get_match();
        let group = |index| groups.get(index).map_or("", |group| group.as_str().trim());
        let Some(provider) = providers.get(group(1)) else {
            continue;
        };

        replaced.push_str(&text[copied..all.start()]);
        if let Some(value) = provider.get(group(2), group(3))? {
            replaced.push_str(&value);
        } else if let Provider::Kubernetes(_) = provider {
            unresolved.push((all.as_str(), "since no key matches, and is removed"));
        } else {
            replaced.push_str(all.as_str());
            unresolved.push((all.as_str(), "so it is not replaced"));
        }

        if replaced.len() as u64 > FILE_BYTES_MAX {
            return Err(ResolveError::TooLong);
        }
        copied = all.end();
    }

    replaced.push_str(&text[copied..]);
    Ok((replaced, unresolved))
}

impl Provider<'_> {
    fn get(&self, path: &str, key: &str) -> Result<Option<String>, ResolveError> {
        match self {
            Self::Environment { variables, allowed } => {
                if !path.is_empty() {
                    let path = path.to_owned();
                    return Err(ResolveError::UnexpectedPath { path });
                }
                let allowed = allowed
                    .as_ref()
                    .is_none_or(|pattern| pattern.whole.is_match(key));
                Ok(allowed.then(|| variables(key)).flatten())
            }
            Self::Files { allowed, read } => match allowed_path(path, allowed.as_deref()) {
                Some(path) => read(&path, key),
                None => Ok(None),
            },
            Self::Kubernetes(provider) => provider.get(path, key),
        }
    }
}

/// The path, if it is inside one of the allowed ones.
fn allowed_path(path: &str, allowed: Option<&[PathBuf]>) -> Option<PathBuf> {
    if path.is_empty() {
        return None;
    }
    let Some(allowed) = allowed else {
        return Some(PathBuf::from(path));
    };

    // Links and `..` must not lead out of the allowed paths.
    let real = fs::canonicalize(path).ok()?;
    let is_inside = allowed.iter().any(|root| real.starts_with(root));
    is_inside.then_some(real)
}

fn from_file(path: &Path, key: &str) -> Result<Option<String>, ResolveError> {
    let bytes =
        properties::read_content(path).map_err(|cause| ResolveError::UnreadableProperties {
            path: path.to_owned(),
            cause,
        })?;
    let text = str::from_utf8(&bytes).map_err(|error| ResolveError::PropertiesNotUtf8 {
        path: path.to_owned(),
        position: error.valid_up_to(),
    })?;
    let pairs = properties::parse(text).map_err(|cause| {
        let path = path.to_owned();
        ResolveError::MalformedProperties { path, cause }
    })?;

    // The last line with the key counts.
    let value = pairs.into_iter().rev().find(|(name, _)| name == key);
    Ok(value.map(|(_, value)| value))
}

fn from_directory(path: &Path, key: &str) -> Result<Option<String>, ResolveError> {
    // A key is the name of a file in the directory itself, never a path out of it.
    let mut parts = Path::new(key).components();
    let name = match (parts.next(), parts.next()) {
        (Some(Component::Normal(name)), None) if name == key => name,
        _ => return Ok(None),
    };
    let file = path.join(name);
    if !file.is_file() {
        return Ok(None);
    }

    let unreadable = |cause| ResolveError::UnreadableFile {
        path: file.clone(),
        cause,
    };
    let bytes = properties::read(&file).map_err(unreadable)?;
    properties::reject_utf16(&bytes).map_err(unreadable)?;

    // The error of the conversion contains the bytes, which may be a secret.
    let text = String::from_utf8(bytes).map_err(|_| ResolveError::NotUtf8 { path: file })?;
    Ok(Some(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_utf8_and_may_have_a_byte_order_mark() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "\u{feff}a=é").unwrap();
        assert_eq!(from_file(file.path(), "a").unwrap().unwrap(), "é");

        fs::write(&file, b"a=\xff").unwrap();
        let error = from_file(file.path(), "a").unwrap_err().to_string();
        assert!(error.ends_with(": byte 2 is not UTF-8"), "{error}");
    }

    #[test]
    fn both_providers_of_files_name_utf16() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("a");
        fs::write(&file, "a\0=\0b\0").unwrap();
        for result in [from_file(&file, "a"), from_directory(dir.path(), "a")] {
            let error = result.unwrap_err().to_string();
            assert!(error.contains("UTF-16"), "{error}");
        }
    }
}

//! The properties of a file and its overrides as they are written, each with its origin.

use std::collections::BTreeMap;
use std::path::Path;

use kraftd_core::keys::{self, Reader};
use kraftd_core::types::quote;

use super::finding::{Finding, FindingKind, HIDDEN, Severity};
use super::lines::{self, Line};
use super::origin::{Override, PropertyOrigin, PropertyOrigins};
use super::pairs::{Entry, Pairs};
use super::providers::{self, Environment};
use super::redaction::Redaction;
use super::{properties, secret_names, unknown};

/// The properties of a file with its overrides applied, before they are parsed and checked.
#[derive(Default)]
pub(crate) struct Source {
    pub(crate) pairs: Pairs,
    pub(crate) origins: PropertyOrigins,
    pub(crate) redaction: Redaction,
    /// The keys that the file sets to different values.
    pub(crate) duplicates: Vec<String>,
    /// The warning about a line that does not continue because a space follows its backslash.
    pub(crate) broken_line: Option<Finding>,
    /// The findings about values that include a property with a secret.
    pub(crate) joined_secrets: Vec<Finding>,
}

impl Source {
    /// Reads the properties of the file, if there is one, and applies the overrides.
    ///
    /// # Errors
    /// The file is unreadable or malformed.
    pub(crate) fn read(path: Option<&Path>, overrides: &[Override]) -> Result<Self, Finding> {
        let mut source = Self::default();
        let file = path.map(|path| source.read_file(path)).transpose()?;
        source.merge(file.unwrap_or_default(), overrides);
        Ok(source)
    }

    /// Properties in memory, which have no origin.
    pub(crate) fn of_pairs(file: Vec<(String, String)>, overrides: &[String]) -> Self {
        let lines = file
            .into_iter()
            .map(|(key, value)| Line::unnumbered(key, value));
        Self::of_lines(lines.collect(), overrides)
    }

    /// Builds a source from parsed lines and overrides. It records no origins.
    pub(crate) fn of_lines(lines: Vec<Line>, overrides: &[String]) -> Self {
        let mut source = Self::default();
        source.merge(lines, &Override::parse(overrides, None));
        source
    }

    /// Replaces the variables of config providers.
    ///
    /// # Errors
    /// The `findings` so far with those of the providers, if at least one of them refuses.
    pub(crate) fn resolve(mut self, mut findings: Vec<Finding>) -> Result<Self, Vec<Finding>> {
        let environment = Environment::of_process();
        findings.extend(providers::resolve(&mut self.pairs, environment));
        if !findings.iter().any(Finding::refuses) {
            return Ok(self);
        }

        self.origins.locate(&mut findings);
        self.redaction.apply(&mut findings);
        Err(findings)
    }

    fn merge(&mut self, lines: Vec<Line>, overrides: &[Override]) {
        // If a property is set several times, only its effective value is checked for a joined
        // secret.
        let mut joined_secrets = BTreeMap::new();

        for mut line in lines {
            joined_secrets.insert(line.key.clone(), cut_joined_secret(&mut line));
            self.redaction.add_line(&line);

            let entry = Entry::of(&line.value);
            let old = self.pairs.insert(line.key.clone(), entry);
            let is_changed = old.is_some_and(|old| old.written != line.value);
            if is_changed && !self.duplicates.contains(&line.key) {
                self.duplicates.push(line.key);
            }
        }

        for Override { key, value, origin } in overrides {
            joined_secrets.remove(key);
            // The name of an environment variable is no secret, and its origin shows it.
            if matches!(origin, Some(PropertyOrigin::Variable(_))) {
                self.redaction.forget_value(key);
            } else {
                self.redaction.add_override(key, value);
            }
            self.origins.set(key, origin.clone());
            self.pairs.insert(key.clone(), Entry::of(value));
        }

        self.joined_secrets = joined_secrets.into_values().flatten().collect();
    }

    /// Records the origins, and returns the properties in the order of the file.
    fn read_file(&mut self, path: &Path) -> Result<Vec<Line>, Finding> {
        let origin = |line| PropertyOrigin::File {
            path: path.to_path_buf(),
            line,
        };
        let name = path.display().to_string();
        let finding = |severity, line, rule: String, fix: &str| Finding {
            origin: Some(Box::new(origin(line))),
            ..FindingKind::File.finding(severity, &name, &rule, fix)
        };
        let fix = "pass a readable properties file";
        let refuse = |line, rule| finding(Severity::Error, line, rule, fix);

        let bytes = properties::read_content(path)
            .map_err(|error| refuse(None, format!("the configuration cannot be read: {error}")))?;
        let lines = lines::parse(&bytes)
            .map_err(|malformed| refuse(malformed.line, malformed.to_string()))?;
        self.broken_line = properties::broken_continuation(&bytes).map(|line| {
            let rule = format!("line {line} has a space after its \\, so the value ends there");
            let fix = "remove the space to continue the line, or remove the space and the \
                backslash to end the value";
            finding(Severity::Warning, Some(line), rule, fix)
        });

        for line in &lines {
            self.origins.set(&line.key, Some(origin(Some(line.number))));
        }
        Ok(lines)
    }
}

/// Ends a value before a secret property that a stray backslash has joined to it.
///
/// The joined value can still be valid, for example as a path. To hide it in findings would not
/// suffice: log lines, HTTP pages and `DescribeConfigs` show the values that are in use.
fn cut_joined_secret(line: &mut Line) -> Option<Finding> {
    // A JAAS entry has options such as `ssl.truststore.password`, and is never shown.
    if line.joins.is_empty() || !secret_names::has_public_value(&line.key) {
        return None;
    }

    let of_kafka = secret_names::find_secret_property(&line.value);
    let of_plugin = line.joins.iter().copied().find(|start| {
        let continued = line.value.get(*start..);
        continued.is_some_and(secret_names::begins_hidden_property)
    });
    let secret_start = of_kafka.into_iter().chain(of_plugin).min()?;
    line.value.truncate(secret_start);

    // The cut value differs from the one that Java reads, so kraftd must not use it.
    let reader = keys::find(&line.key).map(|key| key.reader);
    let is_unused = matches!(reader, Some(Reader::Brokers | Reader::Java));
    let severity = if is_unused || unknown::is_removed(&line.key) {
        Severity::Warning
    } else {
        Severity::Unsupported
    };

    let rule = "includes the next property, which may be a secret, because a \\ continues its line";
    let fix = "remove the \\ at the end of the value";
    let finding = FindingKind::Value.finding(severity, &quote(&line.key), rule, fix);
    Some(finding.showing(Some(HIDDEN)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_value_wins_and_overrides_come_last() {
        let file = [("a", "1"), ("b", "1"), ("a", "2"), ("b", "1")];
        let file = file.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let source = Source::of_pairs(file.into(), &["b=3".to_owned()]);
        assert_eq!(source.pairs["a"].text, "2");
        assert_eq!(source.pairs["b"].text, "3");
        assert_eq!(source.duplicates, ["a"]);
    }
}

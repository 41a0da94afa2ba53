//! The properties of a file and its overrides as they are written, each with its origin.

use std::path::Path;

use super::finding::{Finding, FindingKind, Severity};
use super::origin::{Override, PropertyOrigin, PropertyOrigins};
use super::pairs::{self, Pairs};
use super::properties::{self, Charset};

/// The input of all checks.
#[derive(Default)]
pub(super) struct Source {
    pub(super) pairs: Pairs,
    pub(super) origins: PropertyOrigins,
    /// The keys that the file sets to different values.
    pub(super) duplicates: Vec<String>,
    /// The warning about a line that does not continue as it seems to.
    pub(super) broken_line: Option<Finding>,
}

impl Source {
    /// # Errors
    /// The file is unreadable or malformed.
    pub(super) fn read(path: Option<&Path>, overrides: &[Override]) -> Result<Self, Finding> {
        let mut source = Self::default();
        let file = path.map(|path| source.read_file(path)).transpose()?;

        let mut replacements = Vec::new();
        for Override { key, value, origin } in overrides {
            source.origins.set(key, origin.clone());
            replacements.push((key.clone(), value.clone()));
        }
        (source.pairs, source.duplicates) = pairs::merge(file.unwrap_or_default(), replacements);
        Ok(source)
    }

    /// Properties in memory, which have no origin.
    pub(super) fn of_pairs(file: Vec<(String, String)>, overrides: &[String]) -> Self {
        let (pairs, duplicates) = pairs::merge(file, properties::overrides(overrides));
        Self {
            pairs,
            duplicates,
            ..Self::default()
        }
    }

    /// Records the origins, and returns the keys and values in the order of the file.
    fn read_file(&mut self, path: &Path) -> Result<Vec<(String, String)>, Finding> {
        let origin = |line| PropertyOrigin::File {
            path: path.to_path_buf(),
            line,
        };
        let finding = |severity, line, rule, fix: &str| Finding {
            severity,
            kind: FindingKind::File,
            key: path.display().to_string(),
            origin: Some(Box::new(origin(line))),
            value: None,
            rule,
            fix: fix.to_owned(),
        };
        let refuse = |line, rule| {
            finding(
                Severity::Error,
                line,
                rule,
                "pass a readable properties file",
            )
        };

        let bytes = properties::read(path)
            .map_err(|error| refuse(None, format!("the configuration cannot be read: {error}")))?;
        let lines = properties::parse_lines(&bytes, Charset::Latin1)
            .map_err(|malformed| refuse(malformed.line, malformed.to_string()))?;
        self.broken_line = properties::broken_continuation(&bytes).map(|line| {
            let rule = format!("line {line} has a space after its \\, so the value ends there");
            let fix = "remove the space to continue the line, or remove the space and the \
                backslash to end the value";
            finding(Severity::Warning, Some(line), rule, fix)
        });

        let mut pairs = Vec::new();
        for (line, key, value) in lines {
            self.origins.set(&key, Some(origin(Some(line))));
            pairs.push((key, value));
        }
        Ok(pairs)
    }
}

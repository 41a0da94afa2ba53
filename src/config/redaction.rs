//! Keeps the secrets of broken lines out of messages.
//!
//! A message hides the value of a secret config. But a line that is broken puts the secret
//! elsewhere: into a name (see `secret_names`), or into the value of the previous property, if a
//! stray backslash ends that one.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::LazyLock;

use kraftd_core::keys;
use kraftd_core::types::quote;
use regex::{Captures, Regex};

use super::finding::{Finding, FindingKind, HIDDEN};
use super::lines::Line;
use super::secret_names;

/// The shortest word that is hidden. A shorter one would match by chance, as the id of a node does.
const WORD_CHARS_MIN: usize = 3;

/// A word, and the dots with which [`quote`] marks a cut.
static WORD: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"([\p{L}\p{N}]+)(\.\.\.)?").expect("a constant pattern that the tests compile")
});

/// The words in the names of configs. They are no secret, and most messages need them.
static CONFIG_NAME_WORDS: LazyLock<BTreeSet<&str>> =
    LazyLock::new(|| keys::all().flat_map(|key| key.name.split('.')).collect());

/// The property names and values that may contain a secret, and that messages must therefore hide.
/// The maps' keys are [`quote`]d property names.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Redaction {
    /// The text that stands in the place of each name.
    names: BTreeMap<String, String>,
    values: BTreeMap<String, JoinedValue>,
}

/// A value that continued lines have joined.
#[derive(Clone, PartialEq, Eq)]
struct JoinedValue {
    /// The words from the continued lines, in lower case.
    words: BTreeSet<String>,
    /// Whether the value looks like a list that was wrapped on purpose.
    is_wrapped_list: bool,
}

impl fmt::Debug for Redaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Redaction").finish_non_exhaustive()
    }
}

impl Redaction {
    pub(crate) fn add_line(&mut self, line: &Line) {
        let key = quote(&line.key);
        if !line.has_public_name {
            self.names.insert(key.clone(), line.shown_name());
        }

        // No message has the value of a secret or of an unknown config anyway.
        let is_shown = secret_names::has_public_value(&line.key);
        match line.joins.first() {
            Some(&at) if is_shown => self.values.insert(key, JoinedValue::new(&line.value, at)),
            _ => self.values.remove(&key),
        };
    }

    /// Adds a property that replaces the one of the file.
    pub(crate) fn add_override(&mut self, name: &str, value: &str) {
        self.forget_value(name);
        if !secret_names::is_public_override(name, value) {
            self.names.insert(quote(name), HIDDEN.to_owned());
        }
    }

    /// Forgets the value of `name` in the file, which no longer counts.
    pub(crate) fn forget_value(&mut self, name: &str) {
        self.values.remove(&quote(name));
    }

    /// Whether this name may be a secret, or contain one.
    #[must_use]
    pub fn hides_name(&self, name: &str) -> bool {
        self.names.contains_key(&quote(name))
    }

    /// The name for a message: the name itself, or the number of its line.
    pub(crate) fn shown_name(&self, name: &str) -> String {
        let name = quote(name);
        self.names.get(&name).cloned().unwrap_or(name)
    }

    /// Removes the hidden names and the joined values from findings. They need their origins
    /// first, since they may no longer name their properties afterwards.
    pub fn apply(&self, findings: &mut [Finding]) {
        // The key of a finding about the file is a path.
        let is_of_property = |finding: &&mut Finding| finding.kind != FindingKind::File;
        for finding in findings.iter_mut().filter(is_of_property) {
            self.hide_values(finding);
            self.hide_name(finding);
        }
    }

    fn hide_name(&self, finding: &mut Finding) {
        let Some(replacement) = self.names.get(&finding.key) else {
            return;
        };
        finding.key.clone_from(replacement);
        finding.value = None;
        finding.rule += " (its name is not shown, since it may contain a secret)";
        if finding.kind == FindingKind::Unknown {
            let fix = "write it as name=value; if it continues a value, end the previous line \
                       with \\";
            fix.clone_into(&mut finding.fix);
        }
    }

    fn hide_values(&self, finding: &mut Finding) {
        for (key, value) in &self.values {
            let is_own = *key == finding.key;
            if is_own && finding.value.is_some() {
                finding.value = Some(HIDDEN.to_owned());
            }

            // A finding about one config can quote the value of another, so joined words are masked
            // in all findings. The exception is a list that was wrapped on purpose: its hosts and
            // listeners must stay readable in the findings about other configs.
            if is_own || !value.is_wrapped_list {
                finding.rule = value.mask(&finding.rule);
                finding.fix = value.mask(&finding.fix);
            }
            // The name of a missing config can contain a listener's name, which may come from a
            // joined value.
            if finding.origin.is_none() && !value.is_wrapped_list {
                finding.key = value.mask(&finding.key);
            }
        }
    }
}

impl JoinedValue {
    /// Collects the words to hide in `value`, whose second line begins at `joined_at`.
    fn new(value: &str, joined_at: usize) -> Self {
        let (first_line, continued) = value.split_at_checked(joined_at).unwrap_or(("", value));
        let first_line = first_line.trim_end();
        let ends_with_entry = first_line.is_empty() || first_line.ends_with([',', ';']);

        // Checks split a value at its punctuation, so a message can have any of its words.
        let words = WORD.captures_iter(value).filter_map(|groups| groups.get(1));
        let words = words.filter(|word| word.end() > joined_at);
        Self {
            words: words.map(|word| word.as_str().to_lowercase()).collect(),
            is_wrapped_list: ends_with_entry && !continued.contains('='),
        }
    }

    fn mask(&self, message: &str) -> String {
        let masked = WORD.replace_all(message, |groups: &Captures<'_>| {
            let word = groups[1].to_lowercase();
            let is_cut = groups.get(2).is_some();
            let is_joined = self.words.contains(&word)
                || (is_cut && self.words.iter().any(|whole| whole.starts_with(&word)));
            let is_ordinary =
                word.len() < WORD_CHARS_MIN || CONFIG_NAME_WORDS.contains(word.as_str());
            if is_joined && !is_ordinary {
                HIDDEN.to_owned()
            } else {
                groups[0].to_owned()
            }
        });
        masked.into_owned()
    }
}

//! The keys and texts of a file with its overrides.

use std::collections::BTreeMap;

/// The value of one property, before and after config providers have replaced its variables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// The text as written. Findings show it, and so never a secret from a provider.
    pub(crate) written: String,
    /// The text with every `${...}` replaced.
    pub(crate) text: String,
    /// True if a provider has no value for a variable.
    pub(crate) is_unresolved: bool,
}

impl Entry {
    /// A text that no provider has changed.
    pub(crate) fn of(text: &str) -> Self {
        Self {
            written: text.to_owned(),
            text: text.to_owned(),
            is_unresolved: false,
        }
    }
}

/// The text of each property, by name.
pub(crate) type Pairs = BTreeMap<String, Entry>;

//! The keys and texts of a file with its overrides.

use std::collections::BTreeMap;

/// The text of one key.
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

/// Merges a file and overrides. Also returns the keys that the file sets to different values, of
/// which the last one wins.
pub(crate) fn merge(
    file: Vec<(String, String)>,
    overrides: Vec<(String, String)>,
) -> (Pairs, Vec<String>) {
    let mut pairs = Pairs::new();
    let mut twice = Vec::new();
    for (key, value) in file {
        let new = Entry::of(&value);
        let old = pairs.insert(key.clone(), new.clone());
        if old.is_some_and(|old| old != new) && !twice.contains(&key) {
            twice.push(key);
        }
    }
    let overrides = overrides.into_iter();
    pairs.extend(overrides.map(|(key, value)| (key, Entry::of(&value))));
    (pairs, twice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_value_wins_and_overrides_come_last() {
        let pair = |k: &str, v: &str| (k.to_owned(), v.to_owned());
        let file = vec![
            pair("a", "1"),
            pair("b", "1"),
            pair("a", "2"),
            pair("b", "1"),
        ];
        let (pairs, twice) = merge(file, vec![pair("b", "3")]);
        assert_eq!(pairs["a"].text, "2");
        assert_eq!(pairs["b"].text, "3");
        assert_eq!(twice, ["a"]);
    }
}

//! Phrases that many messages share.

use kraftd_core::types::format::{examples, form};

/// Puts the singular or plural of `noun` before the first few `names`: `broker 1`, `brokers 1, 2`.
pub(crate) fn noun_with_names(noun: &str, names: impl IntoIterator<Item: ToString>) -> String {
    let names = Vec::from_iter(names);
    let plural_ending = form(names.len(), "", "s");
    format!("{noun}{plural_ending} {}", examples(&names, names.len()))
}

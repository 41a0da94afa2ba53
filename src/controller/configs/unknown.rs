//! Finds the unknown key that the error about a resource names.

use std::collections::BTreeMap;

use crate::types::java_order::{sort_as_hashed, string_hash};

/// The unknown key that Java reports: the first in a `HashMap` of all keys.
pub(super) fn unknown_key(
    keys: &BTreeMap<String, String>,
    known: impl Fn(&str) -> bool,
) -> Option<&str> {
    if keys.keys().all(|key| known(key)) {
        return None;
    }
    let mut keys: Vec<&str> = keys.keys().map(String::as_str).collect();
    sort_as_hashed(&mut keys, |key| string_hash(key));
    keys.into_iter().find(|key| !known(key))
}

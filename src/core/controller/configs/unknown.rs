//! Finds the unknown key that the error about a resource names.

use std::collections::BTreeMap;

use crate::types::java_order::as_hashed;

/// The unknown key that Java reports: the first in a `HashMap` of all keys.
pub(super) fn unknown_key(
    keys: &BTreeMap<String, String>,
    known: impl Fn(&str) -> bool,
) -> Option<&str> {
    if keys.keys().all(|key| known(key)) {
        return None;
    }
    let keys = as_hashed(keys.keys().map(|key| (key.as_str(), ())).collect());
    keys.into_keys().find(|key| !known(key))
}

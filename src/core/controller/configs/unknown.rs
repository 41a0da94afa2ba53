//! Picks the unknown config that a validation error names.

use std::collections::BTreeMap;

use crate::types::java_order::as_hashed;

/// The unknown config that the Java controller would report: the first one in the order of a Java
/// `HashMap`.
pub(super) fn unknown_key(
    keys: &BTreeMap<String, String>,
    is_known: impl Fn(&str) -> bool,
) -> Option<&str> {
    if keys.keys().all(|key| is_known(key)) {
        return None;
    }
    let keys = as_hashed(keys.keys().map(|key| (key.as_str(), ())).collect());
    keys.into_keys().find(|key| !is_known(key))
}

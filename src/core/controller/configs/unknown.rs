//! Selects which of several unknown configs a validation error reports.

use std::collections::BTreeMap;

use crate::types::java_order::as_hashed;

/// The unknown config that the Java controller would report: the first one in the order of a Java
/// `HashMap`.
pub(super) fn unknown_key(
    configs: &BTreeMap<String, String>,
    is_known: impl Fn(&str) -> bool,
) -> Option<&str> {
    if configs.keys().all(|key| is_known(key)) {
        return None;
    }
    let keys_in_java_order = as_hashed(configs.keys().map(|key| (key.as_str(), ())).collect());
    keys_in_java_order.into_keys().find(|key| !is_known(key))
}

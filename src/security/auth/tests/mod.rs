//! Helpers for tests of OAUTHBEARER logins.

mod exchanges;

use std::collections::BTreeMap;

use super::jaas::Entry;
use kraftd_config::Scope;

/// The mechanism of a listener, with these keys of its own.
pub(crate) fn oauth(texts: &BTreeMap<String, String>) -> Scope {
    Scope::of(texts.clone())
}

/// A JAAS entry with these options.
pub(crate) fn entry(options: &BTreeMap<String, String>) -> Entry {
    Entry {
        module: String::new(),
        options: options.clone(),
    }
}

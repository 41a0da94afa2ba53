//! Reads the typed facts in kraftd's JSON documents. Only golden files pin their sentences.

use serde_json::Value;

/// The elements of a list; none if the value is missing.
pub(crate) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub(crate) fn findings<'a>(status: &'a Value, check: &str) -> impl Iterator<Item = &'a Value> {
    items(&status["findings"]).filter(move |found| found["check"] == check)
}

pub(crate) fn finding<'a>(status: &'a Value, check: &str) -> Option<&'a Value> {
    findings(status, check).next()
}

/// Whether a part of a document mentions a name: of a key, a right, an address or a path.
pub(crate) fn mentions(part: &Value, name: &str) -> bool {
    part.to_string().contains(name)
}

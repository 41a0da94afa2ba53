//! kraftd's own records: JSON objects in tagged fields of a NoOpRecord, which Java ignores.

use serde_json::Value;

use super::metadata::{NoOpRecord, Record};

pub(super) const AUDIT: u32 = 27_506;
pub(super) const RESCUE: u32 = 27_507;
pub(super) const COMPARISON: u32 = 27_508;

/// Reads the JSON in the tagged field `tag` of a NoOp record. `None` for other records and other
/// versions.
pub(super) fn read(record: &Record, tag: u32, version: u64) -> Option<Value> {
    let Record::NoOp(record) = record else {
        return None;
    };
    let mut tags = record.unknown_tags.as_slice().iter();
    let (_, bytes) = tags.find(|(found, _)| *found == tag)?;
    let fields: Value = serde_json::from_slice(bytes).ok()?;
    (*fields.get("version")? == version).then_some(fields)
}

/// Builds a NoOp record with JSON in tagged fields. The tags must ascend.
pub(super) fn record(fields: impl IntoIterator<Item = (u32, Value)>) -> Record {
    let mut record = NoOpRecord::default();
    for (tag, value) in fields {
        let pushed = record.unknown_tags.push(tag, value.to_string().into());
        pushed.expect("the tags ascend");
    }
    record.into()
}

pub(super) fn small(value: &Value) -> Option<i32> {
    value.as_i64()?.try_into().ok()
}

/// Parses a JSON value that may be null. `None` for a value that is neither null nor valid.
pub(super) fn nullable<T>(value: &Value, parse: fn(&Value) -> Option<T>) -> Option<Option<T>> {
    match value {
        Value::Null => Some(None),
        other => parse(other).map(Some),
    }
}

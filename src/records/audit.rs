//! Who requested a change: a tagged field of a NoOpRecord, which Java's nodes and tools ignore.

use serde_json::{Value, json};

use super::metadata::{NoOpRecord, Record};

/// The number of the tagged field.
const TAG: u32 = 27_506;
const VERSION: u64 = 1;

/// The origin of the records that follow it in its batch. The texts come from outside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Audit {
    /// Such as `User:shop`.
    pub principal: String,
    /// The client's IP address.
    pub address: String,
    /// The name of the API, such as `CreateTopics`.
    pub request: String,
    /// How many of the following records the request caused.
    pub records: u32,
}

impl Audit {
    /// `None` for other records, and for a field that this release cannot read.
    #[must_use]
    pub fn of(record: &Record) -> Option<Self> {
        let Record::NoOp(record) = record else {
            return None;
        };
        let mut tags = record.unknown_tags.as_slice().iter();
        let (_, bytes) = tags.find(|(tag, _)| *tag == TAG)?;
        let fields: Value = serde_json::from_slice(bytes).ok()?;
        let text = |key| Some(fields.get(key)?.as_str()?.to_owned());
        fields.get("version").filter(|it| **it == VERSION)?;
        Some(Self {
            principal: text("principal")?,
            address: text("address")?,
            request: text("request")?,
            records: fields.get("records")?.as_u64()?.try_into().ok()?,
        })
    }

    /// The record that goes before those of the request.
    #[must_use]
    pub fn record(&self) -> Record {
        let mut record = NoOpRecord::default();
        let pushed = record
            .unknown_tags
            .push(TAG, self.json().to_string().into());
        pushed.expect("it is the only tag");
        record.into()
    }

    /// The content of the tagged field.
    pub(super) fn json(&self) -> Value {
        json!({
            "version": VERSION,
            "principal": self.principal,
            "address": self.address,
            "request": self.request,
            "records": self.records,
        })
    }
}

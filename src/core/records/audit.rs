//! Who requested a change: a tagged field of a NoOpRecord, which Java's nodes and tools ignore.

use serde_json::{Value, json};

use super::metadata::Record;
use super::tagged;

const VERSION: u64 = 1;

/// The origin of the records that follow it in its batch. The texts come from outside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Audit {
    /// The principal that sent the request, such as `User:shop`.
    pub principal: String,
    /// The client's IP address.
    pub address: String,
    /// The name of the API, such as `CreateTopics`.
    pub request: String,
    /// How many of the following records the request caused.
    pub records: u32,
}

impl Audit {
    /// Reads the audit in a record. `None` for other records, and for a field that this release
    /// cannot read.
    #[must_use]
    pub fn of(record: &Record) -> Option<Self> {
        let fields = tagged::read(record, tagged::AUDIT, VERSION)?;
        let text = |key| Some(fields.get(key)?.as_str()?.to_owned());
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
        tagged::record([(tagged::AUDIT, self.json())])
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

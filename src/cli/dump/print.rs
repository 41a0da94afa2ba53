//! Prints batches, records and damage as text and as JSON lines.

use std::io::{self, Write};

use kraftd_core::records::batch::{Batch, BatchHeader, RawRecord};
use kraftd_core::records::text::text;
use kraftd_core::records::wire::Reader;
use kraftd_core::records::{Record, VersionedRecord};
use kraftd_core::types::OneLine;
use kraftd_shell::storage::reader::{Damage, DamageKind, MetadataFile, Role};
use kraftd_shell::storage::snapshot::bootstrap::BOOTSTRAP_FILE;
use serde_json::{Map, Value, json};

use super::read::{Read, has_header};
use crate::observer::tree::secrets::is_secret_config;

/// Replaces a secret, as in Kafka's logs.
const REDACTED: &str = "(redacted)";

/// The maximum number of bytes that are printed of an unreadable value.
const HEX_BYTES_MAX: usize = 1024;

/// A record to print.
pub(super) struct Shown<'a> {
    pub(super) batch: &'a Batch,
    /// The undecoded record; `None` for the rest of a malformed batch.
    pub(super) raw: Option<&'a RawRecord>,
    pub(super) read: &'a Read,
}

/// Prints files in turn.
pub(super) struct Printer {
    json: bool,
    show_secrets: bool,
    file: String,
    /// Whether a record of the batch was printed.
    has_started: bool,
}

impl Printer {
    pub(super) const fn new(json: bool, show_secrets: bool) -> Self {
        Self {
            json,
            show_secrets,
            file: String::new(),
            has_started: false,
        }
    }

    pub(super) fn begin_file(
        &mut self,
        file: &MetadataFile,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        self.file = file.path.display().to_string();
        if self.json {
            return Ok(());
        }
        writeln!(out, "Dumping {}", OneLine(&self.file))?;
        let is_bootstrap = file
            .path
            .file_name()
            .is_some_and(|name| name == BOOTSTRAP_FILE);
        match file.role {
            _ if is_bootstrap => writeln!(out, "KRaft bootstrap snapshot"),
            Role::Segment { base } => writeln!(out, "Log starting offset: {base}"),
            Role::Checkpoint { id } => writeln!(
                out,
                "Snapshot end offset: {}, epoch: {}",
                id.offset, id.epoch
            ),
        }
    }

    /// Prints the header of a batch. `is_valid` is false if the checksum is wrong or the end is
    /// missing.
    pub(super) fn begin_batch(
        &mut self,
        position: u64,
        header: &BatchHeader,
        is_valid: bool,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        self.has_started = false;
        let stamp = if header.is_log_append_time() {
            "LogAppendTime"
        } else {
            "CreateTime"
        };
        let last_sequence = match header.base_sequence {
            -1 => -1,
            base => base.wrapping_add((header.last_offset().0 - header.base_offset.0) as i32),
        };
        if !self.json {
            return writeln!(
                out,
                "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: \
                 {last_sequence} producerId: {} producerEpoch: {} partitionLeaderEpoch: {} \
                 isTransactional: false isControl: {} deleteHorizonMs: OptionalLong.empty \
                 position: {position} {stamp}: {} size: {} magic: 2 compresscodec: {} crc: {} \
                 isvalid: {is_valid}",
                header.base_offset,
                header.last_offset(),
                header.count,
                header.base_sequence,
                header.producer_id,
                header.producer_epoch,
                header.epoch,
                header.is_control(),
                header.max_timestamp.0,
                header.size(),
                header.codec.name(),
                header.crc,
            );
        }
        let batch = json!({
            "file": self.file,
            "position": position,
            "baseOffset": header.base_offset.0,
            "lastOffset": header.last_offset().0,
            "count": header.count,
            "partitionLeaderEpoch": header.epoch.0,
            "isControl": header.is_control(),
            "timestampType": stamp,
            "timestamp": header.max_timestamp.0,
            "size": header.size(),
            "compressCodec": header.codec.name(),
            "crc": header.crc,
            "isValid": is_valid,
        });
        // The records are written one by one, because there can be many.
        write!(out, "{},\"records\":[", text(&batch).trim_end_matches('}'))
    }

    pub(super) fn end_batch(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.json {
            writeln!(out, "]}}")?;
        }
        Ok(())
    }

    pub(super) fn record(&mut self, shown: &Shown<'_>, out: &mut dyn Write) -> io::Result<()> {
        if self.json {
            let comma = if self.has_started { "," } else { "" };
            self.has_started = true;
            return write!(out, "{comma}{}", text(&self.record_json(shown)));
        }
        let Some(raw) = shown.raw else {
            return match shown.read {
                Read::Unknown(reason) => writeln!(out, "| unreadable: {reason}"),
                _ => Ok(()),
            };
        };
        let header = shown.batch.header();
        let stamp = if header.is_log_append_time() {
            "LogAppendTime"
        } else {
            "CreateTime"
        };
        let size = |field: &Option<bytes::Bytes>| match field {
            Some(bytes) => bytes.len() as i64,
            None => -1,
        };
        let sequence = match header.base_sequence {
            -1 => -1,
            base => base.wrapping_add((raw.offset.0 - header.base_offset.0) as i32),
        };
        write!(
            out,
            "| offset: {} {stamp}: {} keySize: {} valueSize: {} sequence: {sequence} headerKeys: \
             [] ",
            raw.offset,
            raw.timestamp.0,
            size(&raw.key),
            size(&raw.value),
        )?;
        match shown.read {
            Read::Metadata(record) => writeln!(out, "payload: {}", text(&self.payload(record))),
            Read::Control(record) => {
                // Kafka's tool prints a colon only after this name.
                let colon = if record.name() == "LeaderChange" {
                    ":"
                } else {
                    ""
                };
                writeln!(out, "{}{colon} {}", record.name(), record.text())
            }
            Read::Unknown(reason) => {
                let details = text(&Value::Object(self.unknown(shown.batch, raw)));
                writeln!(out, "unreadable: {reason} {details}")
            }
        }
    }

    fn payload(&self, record: &VersionedRecord) -> Value {
        let mut payload = record.json();
        if !self.show_secrets
            && let Some(data) = payload.get_mut("data")
        {
            mask(&record.record, data);
        }
        payload
    }

    fn record_json(&self, shown: &Shown<'_>) -> Value {
        let mut object = Map::new();
        if let Some(raw) = shown.raw {
            object.insert("offset".to_owned(), json!(raw.offset.0));
            object.insert("timestamp".to_owned(), json!(raw.timestamp.0));
        }
        match shown.read {
            Read::Metadata(record) => {
                if let Value::Object(payload) = self.payload(record) {
                    object.extend(payload);
                }
            }
            Read::Control(record) => {
                object.insert("type".to_owned(), json!(record.name()));
                object.insert("version".to_owned(), json!(record.version()));
                object.insert("data".to_owned(), record.json());
            }
            Read::Unknown(reason) => {
                if let Some(raw) = shown.raw {
                    object.extend(self.unknown(shown.batch, raw));
                }
                object.insert("error".to_owned(), json!(reason));
            }
        }
        Value::Object(object)
    }

    /// Type, version, size and bytes of an unreadable record.
    fn unknown(&self, batch: &Batch, raw: &RawRecord) -> Map<String, Value> {
        let value = raw.value.as_deref().unwrap_or_default();
        let (kind, version) = numbers(batch, raw);
        let mut object = Map::new();
        object.insert("type".to_owned(), json!(kind));
        object.insert("version".to_owned(), json!(version));
        object.insert("valueSize".to_owned(), json!(value.len()));

        let shown = &value[..value.len().min(HEX_BYTES_MAX)];
        let hex = if self.show_secrets {
            shown.iter().map(|byte| format!("{byte:02x}")).collect()
        } else {
            REDACTED.to_owned()
        };
        object.insert("hex".to_owned(), json!(hex));
        object
    }

    pub(super) fn damage(&mut self, damage: &Damage, out: &mut dyn Write) -> io::Result<()> {
        if let Some(header) = damage.header
            && damage.fault.as_ref().is_some_and(has_header)
        {
            self.begin_batch(damage.position, &header, false, out)?;
            self.end_batch(out)?;
        }
        if !self.json {
            return writeln!(
                out,
                "{}: {}",
                name(damage.kind),
                OneLine(&damage.description)
            );
        }
        let next = damage.next_batch.as_ref();
        let object = json!({
            "file": self.file,
            "position": damage.position,
            "offset": damage.offset.0,
            "damage": name(damage.kind),
            "bytesLeft": damage.bytes_left,
            "next": next.map(|(path, position, offset)| json!({
                "file": path.display().to_string(),
                "position": position,
                "offset": offset.0,
            })),
            "sentence": damage.description,
        });
        writeln!(out, "{}", text(&object))
    }
}

/// The name of a kind of damage in the output.
pub(super) const fn name(kind: DamageKind) -> &'static str {
    match kind {
        DamageKind::TornTail => "torn",
        DamageKind::Rot => "rot",
        DamageKind::Gap => "gap",
        DamageKind::EpochDecrease => "epoch",
        DamageKind::Incomplete => "incomplete",
    }
}

/// The numbers of type and version of an unreadable record, if they are there.
fn numbers(batch: &Batch, raw: &RawRecord) -> (Option<u32>, Option<u32>) {
    if batch.is_control() {
        let kind = match raw.key.as_deref() {
            Some(&[_, _, high, low]) => Some(u32::from(u16::from_be_bytes([high, low]))),
            _ => None,
        };
        let version = raw.value.as_ref().and_then(|value| value.first_chunk());
        return (kind, version.map(|it| u32::from(u16::from_be_bytes(*it))));
    }
    let mut input = Reader::new(raw.value.as_deref().unwrap_or_default());
    let mut next = || input.uvarint().ok();
    let _frame = next();
    let kind = next();
    (kind, kind.and_then(|_| next()))
}

/// Hides the same as Kafka's redactor: credentials, and the values of configurations that are
/// passwords or unknown. A null is a deletion.
fn mask(record: &Record, data: &mut Value) {
    let fields: &[&str] = match record {
        Record::UserScramCredential(_) => &["salt", "storedKey", "serverKey"],
        Record::Config(it) if is_secret_config(it.resource_type, &it.name) => &["value"],
        _ => return,
    };
    for field in fields {
        if let Some(value) = data.get_mut(*field).filter(|value| !value.is_null()) {
            *value = json!(REDACTED);
        }
    }
}

//! Prints batches, records and damage as text and as JSON lines.

use std::io::{self, Write};

use kraftd_core::records::batch::{Batch, BatchFault, BatchHeader, RawRecord};
use kraftd_core::records::text::text;
use kraftd_core::records::wire::Reader;
use kraftd_core::records::{Record, VersionedRecord};
use kraftd_core::types::{Offset, OneLine};
use kraftd_storage::reader::{Damage, DamageKind, MetadataFile, Role};
use kraftd_storage::snapshot::bootstrap::BOOTSTRAP_FILE;
use serde_json::{Map, Value, json};

use super::args::DumpArgs;
use super::read::DecodedRecord;
use crate::inspection::tree::secrets::is_secret_config;

/// Replaces a secret, as in Kafka's logs.
const REDACTED: &str = "(redacted)";

/// The maximum number of bytes that are printed of an unreadable value.
const HEX_BYTES_MAX: usize = 1024;

/// Prints the batches and records of one file after another.
pub(super) struct Printer<'a> {
    args: &'a DumpArgs,
    out: &'a mut dyn Write,
    /// The path of the current file.
    file: String,
    /// Whether a record of the current batch was printed.
    has_record: bool,
}

impl<'a> Printer<'a> {
    pub(super) fn new(args: &'a DumpArgs, out: &'a mut dyn Write) -> Self {
        Self {
            args,
            out,
            file: String::new(),
            has_record: false,
        }
    }

    pub(super) fn begin_file(&mut self, file: &MetadataFile) -> io::Result<()> {
        self.file = file.path.display().to_string();
        if self.args.json {
            return Ok(());
        }

        let heading = match file.role {
            _ if file.path.ends_with(BOOTSTRAP_FILE) => "KRaft bootstrap snapshot".to_owned(),
            Role::Segment { base } => format!("Log starting offset: {base}"),
            Role::Checkpoint { id } => {
                format!("Snapshot end offset: {}, epoch: {}", id.offset, id.epoch)
            }
        };
        writeln!(self.out, "Dumping {}\n{heading}", OneLine(&self.file))
    }

    /// Prints the header of a batch. `is_valid` is false if the checksum is wrong or the end is
    /// missing.
    pub(super) fn begin_batch(
        &mut self,
        position: u64,
        header: &BatchHeader,
        is_valid: bool,
    ) -> io::Result<()> {
        self.has_record = false;
        let stamp = timestamp_type(header);

        if !self.args.json {
            let last_sequence = sequence(header, header.last_offset());
            return writeln!(
                self.out,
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
        let object = text(&batch);
        write!(self.out, "{},\"records\":[", object.trim_end_matches('}'))
    }

    pub(super) fn end_batch(&mut self) -> io::Result<()> {
        if self.args.json {
            writeln!(self.out, "]}}")?;
        }
        Ok(())
    }

    /// Prints a record. `raw` is its undecoded form, or `None` for the rest of a malformed batch.
    pub(super) fn record(
        &mut self,
        batch: &Batch,
        raw: Option<&RawRecord>,
        read: &DecodedRecord,
    ) -> io::Result<()> {
        if self.args.json {
            let comma = if self.has_record { "," } else { "" };
            self.has_record = true;
            let object = self.record_json(batch, raw, read);
            return write!(self.out, "{comma}{}", text(&object));
        }
        let Some(raw) = raw else {
            return match read {
                DecodedRecord::Unknown(reason) => writeln!(self.out, "| unreadable: {reason}"),
                _ => Ok(()),
            };
        };

        // As in the record format, a null key or value has the size -1.
        let size = |field: Option<&[u8]>| field.map_or(-1, |bytes| bytes.len() as i64);
        write!(
            self.out,
            "| offset: {} {}: {} keySize: {} valueSize: {} sequence: {} headerKeys: [] ",
            raw.offset,
            timestamp_type(batch.header()),
            raw.timestamp.0,
            size(raw.key.as_deref()),
            size(raw.value.as_deref()),
            sequence(batch.header(), raw.offset),
        )?;

        match read {
            DecodedRecord::Metadata(record) => {
                let payload = text(&self.payload_json(record));
                writeln!(self.out, "payload: {payload}")
            }
            DecodedRecord::Control(record) => {
                // Kafka's tool prints a colon only after this name.
                let name = record.name();
                let colon = if name == "LeaderChange" { ":" } else { "" };
                writeln!(self.out, "{name}{colon} {}", record.text())
            }
            DecodedRecord::Unknown(reason) => {
                let details = text(&Value::Object(self.unreadable_record_json(batch, raw)));
                writeln!(self.out, "unreadable: {reason} {details}")
            }
        }
    }

    fn payload_json(&self, record: &VersionedRecord) -> Value {
        let mut payload = record.json();
        if !self.args.show_secrets
            && let Some(data) = payload.get_mut("data")
        {
            redact_secrets(&record.record, data);
        }
        payload
    }

    fn record_json(&self, batch: &Batch, raw: Option<&RawRecord>, read: &DecodedRecord) -> Value {
        let mut object = Map::new();
        if let Some(raw) = raw {
            object.insert("offset".to_owned(), json!(raw.offset.0));
            object.insert("timestamp".to_owned(), json!(raw.timestamp.0));
        }

        match read {
            DecodedRecord::Metadata(record) => {
                if let Value::Object(payload) = self.payload_json(record) {
                    object.extend(payload);
                }
            }
            DecodedRecord::Control(record) => {
                object.insert("type".to_owned(), json!(record.name()));
                object.insert("version".to_owned(), json!(record.version()));
                object.insert("data".to_owned(), record.json());
            }
            DecodedRecord::Unknown(reason) => {
                if let Some(raw) = raw {
                    object.extend(self.unreadable_record_json(batch, raw));
                }
                object.insert("error".to_owned(), json!(reason));
            }
        }
        Value::Object(object)
    }

    /// Type, version, size and bytes of an unreadable record.
    fn unreadable_record_json(&self, batch: &Batch, raw: &RawRecord) -> Map<String, Value> {
        let value = raw.value.as_deref().unwrap_or_default();
        let (kind, version) = type_and_version(batch, raw);
        let mut object = Map::new();
        object.insert("type".to_owned(), json!(kind));
        object.insert("version".to_owned(), json!(version));
        object.insert("valueSize".to_owned(), json!(value.len()));

        let shown = &value[..value.len().min(HEX_BYTES_MAX)];
        let hex = if self.args.show_secrets {
            shown.iter().map(|byte| format!("{byte:02x}")).collect()
        } else {
            REDACTED.to_owned()
        };
        object.insert("hex".to_owned(), json!(hex));
        object
    }

    pub(super) fn damage(&mut self, damage: &Damage) -> io::Result<()> {
        // A batch with a wrong checksum or a missing end still has a header that can be printed.
        if let Some(header) = damage.header
            && let Some(BatchFault::BadCrc { .. } | BatchFault::Truncated) = damage.fault
        {
            self.begin_batch(damage.position, &header, false)?;
            self.end_batch()?;
        }

        if !self.args.json {
            let description = OneLine(&damage.description);
            return writeln!(self.out, "{}: {description}", damage_name(damage.kind));
        }

        let next = damage.next_batch.as_ref();
        let object = json!({
            "file": self.file,
            "position": damage.position,
            "offset": damage.offset.0,
            "damage": damage_name(damage.kind),
            "bytesLeft": damage.bytes_left,
            "next": next.map(|(path, position, offset)| json!({
                "file": path.display().to_string(),
                "position": position,
                "offset": offset.0,
            })),
            "sentence": damage.description,
        });
        writeln!(self.out, "{}", text(&object))
    }
}

fn timestamp_type(header: &BatchHeader) -> &'static str {
    if header.is_log_append_time() {
        "LogAppendTime"
    } else {
        "CreateTime"
    }
}

/// The producer's sequence number of the record at `offset`; -1 if the batch has none.
fn sequence(header: &BatchHeader, offset: Offset) -> i32 {
    match header.base_sequence {
        -1 => -1,
        base => base.wrapping_add((offset.0 - header.base_offset.0) as i32),
    }
}

/// The name of a kind of damage in the output.
pub(super) const fn damage_name(kind: DamageKind) -> &'static str {
    match kind {
        DamageKind::TornTail => "torn",
        DamageKind::Rot => "rot",
        DamageKind::Gap => "gap",
        DamageKind::EpochDecrease => "epoch",
        DamageKind::Incomplete => "incomplete",
    }
}

/// The numeric type and version of an unreadable record, as far as its bytes contain them.
fn type_and_version(batch: &Batch, raw: &RawRecord) -> (Option<u32>, Option<u32>) {
    if batch.is_control() {
        // The key of a control record has a version and then the type, with two bytes each.
        let kind = match raw.key.as_deref() {
            Some(&[_, _, high, low]) => Some(u32::from(u16::from_be_bytes([high, low]))),
            _ => None,
        };
        let version = raw.value.as_ref().and_then(|value| value.first_chunk());
        return (kind, version.map(|bytes| u16::from_be_bytes(*bytes).into()));
    }

    // A metadata record begins with three varints: frame version, type and version.
    let mut input = Reader::new(raw.value.as_deref().unwrap_or_default());
    let mut next = || input.uvarint().ok();
    let _frame = next();
    let kind = next();
    (kind, kind.and_then(|_| next()))
}

/// Hides what Kafka's redactor hides: SCRAM credentials, and the values of configs that are
/// passwords or unknown. A null value stays visible, because it means a deletion.
fn redact_secrets(record: &Record, data: &mut Value) {
    let fields: &[&str] = match record {
        Record::UserScramCredential(_) => &["salt", "storedKey", "serverKey"],
        Record::Config(config) if is_secret_config(config.resource_type, &config.name) => {
            &["value"]
        }
        _ => return,
    };
    for field in fields {
        if let Some(value) = data.get_mut(*field).filter(|value| !value.is_null()) {
            *value = json!(REDACTED);
        }
    }
}

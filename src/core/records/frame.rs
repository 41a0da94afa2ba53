//! The value of a data record in the metadata log: frame version, api key, version, body.
//!
//! All three numbers are unsigned variable-length integers (KIP-631); the frame version is 1.

use serde_json::{Value, json};

use super::audit::Audit;
use super::batch::BatchFault;
use super::comparison::Comparison;
use super::fault::RecordFault;
use super::metadata::Record;
use super::rescue::Rescue;
use super::text::text;
use super::wire::{Reader, put_uvarint};
use crate::types::Offset;

/// The only frame version.
pub(super) const FRAME: u32 = 1;

/// A record with its version.
#[derive(Clone, Debug, PartialEq)]
pub struct VersionedRecord {
    /// The record type's version.
    pub version: i16,
    /// The metadata record itself.
    pub record: Record,
}

/// Why a metadata record of a batch cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The bytes around the record's value are invalid.
    #[error(transparent)]
    Batch(#[from] BatchFault),
    /// The value is invalid, or is from a later release.
    #[error(transparent)]
    Record(#[from] RecordFault),
    /// A snapshot has a record, with this name, that begins, ends or aborts a transaction.
    #[error("{0} is invalid in a snapshot, which has only complete transactions")]
    TransactionInSnapshot(&'static str),
}

impl Record {
    /// The record with a version.
    #[must_use]
    pub const fn at(self, version: i16) -> VersionedRecord {
        VersionedRecord {
            version,
            record: self,
        }
    }
}

impl super::batch::Batch {
    /// The metadata records with their offsets, or why one cannot be read. Invalid bytes between
    /// the records are the last item.
    pub fn metadata_records(
        &self,
    ) -> impl Iterator<Item = (Offset, Result<VersionedRecord, DecodeError>)> {
        let records = self.numbered_records();
        records.map(|(offset, raw)| (offset, raw.and_then(|raw| raw.decode())))
    }

    /// Replaces the content of `decoded` with the metadata records, of which a control batch has
    /// none. A record reuses the memory of the one whose place it takes. So for the similar batches
    /// of a snapshot, this is several times as fast as [`Self::metadata_records`].
    ///
    /// # Errors
    /// If the bytes between the records are invalid. `decoded` is then meaningless.
    pub fn decode_into(
        &self,
        decoded: &mut Vec<Result<VersionedRecord, DecodeError>>,
    ) -> Result<(), BatchFault> {
        let mut records = self.records();
        let mut index = 0;
        while !self.is_control()
            && let Some((_, value)) = records.next_value()?
        {
            let decode_new = || VersionedRecord::decode(value).map_err(DecodeError::Record);
            match decoded.get_mut(index) {
                Some(Ok(old_record)) => {
                    if let Err(fault) = old_record.decode_into(value) {
                        decoded[index] = Err(fault.into());
                    }
                }
                Some(old_error) => *old_error = decode_new(),
                None => decoded.push(decode_new()),
            }
            index += 1;
        }

        decoded.truncate(index);
        Ok(())
    }

    /// [`Self::metadata_records`] before they are decoded.
    pub fn numbered_records(
        &self,
    ) -> impl Iterator<Item = (Offset, Result<super::batch::RawRecord, DecodeError>)> {
        let mut next = self.base_offset();
        let last = self.last_offset();
        self.records().map(move |raw| match raw {
            Ok(raw) => {
                next = raw.offset.next();
                (raw.offset, Ok(raw))
            }
            Err(fault) => (next.min(last), Err(fault.into())),
        })
    }
}

impl super::batch::RawRecord {
    /// This metadata record, or why it cannot be read.
    pub fn decode(&self) -> Result<VersionedRecord, DecodeError> {
        let value = self.value.as_deref().unwrap_or_default();
        VersionedRecord::decode(value).map_err(DecodeError::Record)
    }

    /// The name of the type of this metadata record, without decoding the record.
    #[must_use]
    pub fn type_name(&self) -> Option<&'static str> {
        let mut input = Reader::new(self.value.as_deref()?);
        input.uvarint().ok().filter(|frame| *frame == FRAME)?;
        let api_key = input.uvarint().ok()?;
        let kind = Record::TYPES.iter().find(|kind| kind.api_key == api_key)?;
        Some(kind.name)
    }

    /// Whether this metadata record changes a partition.
    #[must_use]
    pub fn changes_partition(&self) -> bool {
        self.type_name() == Some("PARTITION_CHANGE_RECORD")
    }
}

impl VersionedRecord {
    /// Decodes a whole value.
    ///
    /// # Errors
    /// If `value` is not exactly one record of a known type and version.
    pub fn decode(value: &[u8]) -> Result<Self, RecordFault> {
        let mut input = Reader::new(value);
        let (api_key, version) = take_api_key_and_version(&mut input)?;
        let record = Record::take(api_key, version, &mut input)?;
        input.finish()?;
        Ok(Self { version, record })
    }

    /// Like [`Self::decode`], but overwrites `self`, which is meaningless after a fault.
    fn decode_into(&mut self, value: &[u8]) -> Result<(), RecordFault> {
        let mut input = Reader::new(value);
        let (api_key, version) = take_api_key_and_version(&mut input)?;
        self.version = version;
        self.record.take_into(api_key, version, &mut input)?;
        input.finish()
    }

    /// Encodes the whole value.
    ///
    /// # Errors
    /// If the type has no such version, or the version does not support the value of a field.
    pub fn encode(&self) -> Result<Vec<u8>, RecordFault> {
        let mut out = Vec::with_capacity(64);
        self.encode_into(&mut out)?;
        Ok(out)
    }

    /// Appends the encoded value to `out`, which is invalid after a fault.
    ///
    /// # Errors
    /// As [`Self::encode`].
    pub fn encode_into(&self, out: &mut Vec<u8>) -> Result<(), RecordFault> {
        let kind = self.record.record_type();
        // A negative version becomes a huge, unknown one.
        let version = version_of(kind.api_key, self.version as u32)?;
        put_uvarint(out, FRAME);
        put_uvarint(out, kind.api_key);
        put_uvarint(out, version as u32);
        self.record.put(out, version)
    }

    /// The JSON form that `kafka-dump-log --cluster-metadata-decoder` prints as the payload. It
    /// does not know the fields of an audit, rescue or comparison record, which are added.
    #[must_use]
    pub fn json(&self) -> Value {
        let audit = Audit::of(&self.record).map(|audit| audit.json());
        let mut own = audit.or_else(|| Rescue::of(&self.record).map(|rescue| rescue.json()));
        if let Some(comparison) = Comparison::of(&self.record) {
            own.get_or_insert_default()["comparison"] = comparison.json();
        }

        json!({
            "type": self.record.name(),
            "version": self.version,
            "data": own.unwrap_or_else(|| self.record.json(self.version)),
        })
    }

    /// [`Self::json`] as text, exactly as the tool prints it.
    #[must_use]
    pub fn text(&self) -> String {
        text(&self.json())
    }
}

/// Reads and checks the numbers before the body of a record.
#[inline(always)]
fn take_api_key_and_version(input: &mut Reader<'_>) -> Result<(u32, i16), RecordFault> {
    let frame = input.uvarint()?;
    if frame != FRAME {
        return Err(RecordFault::UnknownFrame(frame));
    }

    let api_key = input.uvarint()?;
    let version = version_of(api_key, input.uvarint()?)?;
    Ok((api_key, version))
}

/// Checks that the type has this version.
fn version_of(api_key: u32, version: u32) -> Result<i16, RecordFault> {
    let kind = Record::TYPES
        .iter()
        .find(|kind| kind.api_key == api_key)
        .ok_or(RecordFault::UnknownType(api_key))?;
    i16::try_from(version)
        .ok()
        .filter(|version| *version <= kind.version_max)
        .ok_or(RecordFault::UnknownVersion {
            structure: kind.name,
            version,
        })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;
    use crate::records::testing::hex;
    use crate::records::*;
    use crate::types::SplitMix;

    fn assert_written(record: VersionedRecord, bytes: &str, text: &str) {
        assert_eq!(record.encode().unwrap(), hex(bytes));
        assert_eq!(VersionedRecord::decode(&hex(bytes)).unwrap(), record);
        assert_eq!(record.json().to_string(), text);
    }

    #[test]
    fn noop_has_four_bytes() {
        assert_written(
            Record::from(NoOpRecord::default()).at(0),
            "01 14 00 00",
            r#"{"type":"NO_OP_RECORD","version":0,"data":{}}"#,
        );
    }

    #[test]
    fn registration_change_equals_java_bytes() {
        let record = BrokerRegistrationChangeRecord {
            broker_id: 2,
            broker_epoch: 104,
            fenced: -1,
            ..Default::default()
        };
        assert_written(
            Record::from(record).at(0),
            "01 11 00 00000002 0000000000000068 01 00 01 ff",
            concat!(
                r#"{"type":"BROKER_REGISTRATION_CHANGE_RECORD","version":0,"data":{"#,
                r#""brokerId":2,"brokerEpoch":104,"fenced":-1}}"#,
            ),
        );
    }

    #[test]
    fn empty_cordoned_directories_differ_from_null() {
        let record = BrokerRegistrationChangeRecord {
            broker_id: 2,
            broker_epoch: 104,
            cordoned_log_dirs: Some(Vec::new()),
            ..Default::default()
        };
        assert_written(
            Record::from(record).at(3),
            "01 11 03 00000002 0000000000000068 01 03 01 01",
            concat!(
                r#"{"type":"BROKER_REGISTRATION_CHANGE_RECORD","version":3,"data":{"#,
                r#""brokerId":2,"brokerEpoch":104,"cordonedLogDirs":[]}}"#,
            ),
        );
    }

    #[test]
    fn partition_equals_java_bytes() {
        let record = PartitionRecord {
            partition_id: 0,
            topic_id: Uuid::from_u128(7),
            replicas: vec![2],
            isr: vec![2],
            leader: 2,
            leader_epoch: 0,
            partition_epoch: 0,
            directories: vec![Uuid::from_u128(1)],
            ..Default::default()
        };
        assert_written(
            Record::from(record).at(2),
            "01 03 02 00000000 00000000000000000000000000000007 02 00000002 02 00000002 01 01
             00000002 00000000 00000000 02 00000000000000000000000000000001 00",
            concat!(
                r#"{"type":"PARTITION_RECORD","version":2,"data":{"#,
                r#""partitionId":0,"topicId":"AAAAAAAAAAAAAAAAAAAABw","replicas":[2],"#,
                r#""isr":[2],"removingReplicas":[],"addingReplicas":[],"leader":2,"#,
                r#""leaderEpoch":0,"partitionEpoch":0,"#,
                r#""directories":["AAAAAAAAAAAAAAAAAAAAAQ"]}}"#,
            ),
        );
    }

    #[test]
    fn tags_of_a_partition_change_are_ordered() {
        let record = PartitionChangeRecord {
            partition_id: 0,
            isr: Some(Vec::new()),
            leader: -1,
            directories: Some(vec![Uuid::from_u128(1)]),
            eligible_leader_replicas: Some(vec![2]),
            last_known_elr: Some(vec![2]),
            ..Default::default()
        };
        let bytes = Record::from(record).at(2).encode().unwrap();
        assert_eq!(
            bytes,
            hex(
                "01 05 02 00000000 00000000000000000000000000000000 05 00 01 01 01 04 ffffffff
                 06 05 02 00000002 07 05 02 00000002 08 11 02 00000000000000000000000000000001"
            )
        );
    }

    #[test]
    fn unsupported_value_is_rejected_unless_default() {
        let mut record = RegisterBrokerRecord {
            log_dirs: vec![Uuid::from_u128(9)],
            ..Default::default()
        };
        assert_eq!(
            Record::from(record.clone()).at(2).encode(),
            Err(RecordFault::FieldNotInVersion {
                structure: "RegisterBrokerRecord",
                field: "log_dirs",
                version: 2
            })
        );
        record.log_dirs.clear();
        assert!(Record::from(record).at(2).encode().is_ok());
    }

    #[test]
    fn unknown_and_malformed_records_are_rejected() {
        let decode = |text: &str| VersionedRecord::decode(&hex(text));
        assert_eq!(decode("00 14 00 00"), Err(RecordFault::UnknownFrame(0)));
        assert_eq!(decode("02 14 00 00"), Err(RecordFault::UnknownFrame(2)));
        for key in [6, 13, 16, 30] {
            let value = [1, key, 0, 0];
            assert_eq!(
                VersionedRecord::decode(&value),
                Err(RecordFault::UnknownType(u32::from(key)))
            );
        }
        assert_eq!(
            decode("01 14 01 00"),
            Err(RecordFault::UnknownVersion {
                structure: "NO_OP_RECORD",
                version: 1
            })
        );
        assert_eq!(decode("01 14 00 00 00"), Err(RecordFault::LeftOver(1)));
        assert_eq!(decode("01 14 00"), Err(RecordFault::Truncated));
        assert_eq!(
            decode("01 14 ff ff ff ff ff 00"),
            Err(RecordFault::VarintTooLong)
        );
        assert_eq!(decode(""), Err(RecordFault::Truncated));
    }

    #[test]
    fn tag_of_a_later_version_is_rejected() {
        assert_eq!(
            VersionedRecord::decode(&hex("01 11 02 00000002 0000000000000068 01 03 01 01")),
            Err(RecordFault::TagNotInVersion(3))
        );
    }

    #[test]
    fn too_large_count_is_rejected() {
        let value = "01 03 00 00000000 00000000000000000000000000000007 ff ff ff ff 0f";
        assert_eq!(
            VersionedRecord::decode(&hex(value)),
            Err(RecordFault::CountTooLarge(u32::MAX - 1))
        );
    }

    #[test]
    fn record_names_follow_the_type_names() {
        for (index, kind) in Record::TYPES.iter().enumerate() {
            let record = Record::arbitrary(&mut SplitMix::new(1), index, 0);
            assert_eq!(record.record_type(), *kind);
            let debug = format!("{record:?}");
            let structure = debug.split(['(', ' ']).nth(1).unwrap();
            let mut expected = String::new();
            for letter in structure.chars() {
                if letter.is_ascii_uppercase() && !expected.is_empty() {
                    expected.push('_');
                }
                expected.push(letter.to_ascii_uppercase());
            }
            assert_eq!(kind.name, expected);
        }
        let keys: Vec<u32> = Record::TYPES.iter().map(|kind| kind.api_key).collect();
        let expected: Vec<u32> = (0..30).filter(|k| ![6, 13, 16].contains(k)).collect();
        assert_eq!(keys, expected);
    }

    fn arbitrary(seed: u64) -> impl Iterator<Item = VersionedRecord> {
        let mut rng = SplitMix::new(seed);
        (0..Record::TYPES.len()).flat_map(move |index| {
            let versions = 0..=Record::TYPES[index].version_max;
            versions
                .map(|version| Record::arbitrary(&mut rng, index, version).at(version))
                .collect::<Vec<_>>()
        })
    }

    proptest! {
        #![proptest_config(kraftd_test_support::seeded_config())]

        #[test]
        fn records_survive_encoding_at_every_version(seed: u64) {
            for record in arbitrary(seed) {
                let bytes = record.encode().unwrap();
                prop_assert_eq!(&VersionedRecord::decode(&bytes).unwrap(), &record);
            }
        }

        #[test]
        fn truncated_records_are_rejected(seed: u64) {
            for record in arbitrary(seed) {
                let bytes = record.encode().unwrap();
                for end in 0..bytes.len() {
                    prop_assert!(VersionedRecord::decode(&bytes[..end]).is_err());
                }
            }
        }

        #[test]
        fn accepted_bytes_can_be_encoded_again(
            key in 0_u8..31, version in 0_u8..5, body: Vec<u8>
        ) {
            let mut value = vec![1, key, version];
            value.extend_from_slice(&body);
            if let Ok(record) = VersionedRecord::decode(&value) {
                let again = record.encode().unwrap();
                prop_assert_eq!(
                    format!("{:?}", VersionedRecord::decode(&again).unwrap()),
                    format!("{record:?}")
                );
            }
        }

        #[test]
        fn damaged_records_do_not_panic(seed: u64, at: usize, flip: u8) {
            for record in arbitrary(seed) {
                let mut bytes = record.encode().unwrap();
                let at = at % bytes.len();
                bytes[at] ^= flip;
                let _ = VersionedRecord::decode(&bytes);
            }
        }
    }
}

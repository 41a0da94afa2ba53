//! Encoding and decoding of batches, compared with bytes from Java.

mod batches;
mod codec;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::records::testing::hex;
use crate::records::{NoOpRecord, Record};
use crate::types::SplitMix;

/// A no-op batch at offset 12, epoch 1, as a Java controller wrote it.
const NO_OP: &str = "
    000000000000000c 0000003c 00000001 02 38f081b5 0000 00000000
    000001a227523957 000001a227523957 ffffffffffffffff ffff ffffffff 00000001
    14 00 00 00 01 08 01 14 00 00 00";

fn no_op() -> BatchBuilder {
    let mut builder = BatchBuilder::data(Offset(12), Epoch(1), Timestamp(0x1a2_2752_3957));
    builder
        .push_record(&Record::from(NoOpRecord::default()).at(0))
        .unwrap();
    builder
}

fn three_records() -> Batch {
    let mut builder = BatchBuilder::control(Offset(5), Epoch(3), Timestamp(1_000));
    builder.push(Some(b"key"), Some(b"first"));
    builder.push(None, Some(b""));
    builder.push(Some(b""), None);
    builder.build()
}

/// Parses the no-op batch with `patch` written at `at`.
fn patched(at: usize, patch: &[u8]) -> Result<Batch, BatchFault> {
    let mut bytes = hex(NO_OP);
    bytes[at..at + patch.len()].copy_from_slice(patch);
    Batch::parse(Bytes::from(bytes))
}

proptest! {
    #![proptest_config(kraftd_test_support::seeded_config())]

    #[test]
    fn batches_survive_encoding(
        fields: Vec<(Option<Vec<u8>>, Option<Vec<u8>>)>,
        base in 0..i64::MAX / 2,
        epoch in 0..i32::MAX,
    ) {
        prop_assume!(!fields.is_empty());
        let mut builder = BatchBuilder::data(Offset(base), Epoch(epoch), Timestamp(-1));
        for (key, value) in &fields {
            builder.push(key.as_deref(), value.as_deref());
        }
        prop_assert_eq!(builder.next_offset(), Offset(base).plus(fields.len() as i64));
        let batch = Batch::parse(builder.build().into_bytes()).unwrap();
        prop_assert!(batch.verify_crc().is_ok());
        let read: Vec<_> = batch
            .records()
            .map(Result::unwrap)
            .map(|record| (record.key.map(Vec::from), record.value.map(Vec::from)))
            .collect();
        prop_assert_eq!(read, fields);
    }

    #[test]
    fn decoding_into_old_records_keeps_nothing_of_them(seed: u64) {
        let mut rng = SplitMix::new(seed);
        let mut decoded = Vec::new();
        for _ in 0..8 {
            // Most records take the place of one of their type, often of another version.
            let mut builder = BatchBuilder::data(Offset(5), Epoch(3), Timestamp(1));
            for place in 0..=rng.below(40) as usize {
                let index = (place + usize::from(rng.below(8) == 0)) % Record::TYPES.len();
                let version = rng.below(Record::TYPES[index].version_max as u64 + 1) as i16;
                let record = Record::arbitrary(&mut rng, index, version).at(version);
                let mut value = record.encode().unwrap();
                match rng.below(16) {
                    0 => value.truncate(value.len() / 2),
                    1 => value.push(0),
                    _ => {}
                }
                builder.push(None, Some(&value));
            }

            let batch = builder.build();
            batch.decode_into(&mut decoded).unwrap();
            let expected = Vec::from_iter(batch.metadata_records().map(|(_, record)| record));
            prop_assert_eq!(&decoded, &expected);
        }

        three_records().decode_into(&mut decoded).unwrap();
        prop_assert!(decoded.is_empty(), "a control batch has no metadata records");
    }

    #[test]
    fn damaged_batches_never_panic(flips: Vec<(usize, u8)>, cut in 0_usize..200) {
        let mut bytes = three_records().bytes().to_vec();
        for (at, flip) in flips {
            let at = at % bytes.len();
            bytes[at] ^= flip;
        }
        bytes.truncate(cut);
        let mut bytes = Bytes::from(bytes);
        if let Ok(Some(batch)) = Batch::take_from(&mut bytes) {
            prop_assert!(batch.records().count() <= batch.size());
        }
    }
}

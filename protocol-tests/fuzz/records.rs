//! Batches of the metadata log, and the values of their records.

use bytes::Bytes;
use kraftd_core::records::batch::Batch;
use kraftd_core::records::{ControlRecord, VersionedRecord};
use kraftd_test_support::hex;

use crate::fixtures::{files, path, rows};

pub(crate) fn values() -> Vec<Vec<u8>> {
    rows("4.4.0/records/instances.tsv")
        .iter()
        .map(|it| hex(&it[3]))
        .collect()
}

/// A valid record can be printed and encoded, and the result is the same record.
pub(crate) fn record(bytes: &[u8]) -> bool {
    let Ok(record) = VersionedRecord::decode(bytes) else {
        return false;
    };
    let _ = record.record.json(record.version).to_string();
    let written = record.encode().expect("a decoded record fits its version");
    let again = VersionedRecord::decode(&written).expect("encoded bytes are valid");
    // A quota of NaN does not equal itself; its text does.
    assert_eq!(format!("{again:?}"), format!("{record:?}"));
    assert_eq!(again.encode().expect("as before"), written);
    true
}

/// The small batches of each codec, and those of a quorum that wrote every record.
pub(crate) fn logs() -> Vec<Vec<u8>> {
    let mut all = files(&path("4.4.0/batches"), "log");
    all.extend(files(&path("4.4.0/full/dynamic-killed"), "log"));
    all.extend(files(&path("4.4.0/formatted"), "checkpoint"));
    let batches = all
        .into_iter()
        .map(Bytes::from)
        .flat_map(|mut bytes| std::iter::from_fn(move || Batch::take_from(&mut bytes).unwrap()));
    batches
        .filter(|it| it.size() < 4096)
        .map(|it| it.bytes().to_vec())
        .collect()
}

/// Reads the input as it is, and as one batch with the right length. A wrong CRC stops neither.
pub(crate) fn batches(bytes: &[u8]) -> bool {
    let mut rest = Bytes::copy_from_slice(bytes);
    while let Ok(Some(batch)) = Batch::take_from(&mut rest) {
        let _ = (
            batch.verify_crc(),
            batch.records_as_found().take_while(Result::is_ok).count(),
        );
    }
    let Some((start, content)) = bytes.split_at_checked(12) else {
        return false;
    };
    let length = u32::try_from(content.len()).unwrap().to_be_bytes();
    let Ok(batch) = Batch::parse([&start[..8], &length, content].concat().into()) else {
        return false;
    };
    batch.records().all(|record| {
        record.is_ok_and(|it| match batch.header().is_control() {
            true => ControlRecord::decode(it.key.as_ref(), it.value.as_ref())
                .is_ok_and(|it| !it.text().is_empty()),
            false => it
                .value
                .is_some_and(|it| VersionedRecord::decode(&it).is_ok()),
        })
    })
}

//! Replays the input as records on an image: a rejected record changes nothing, clones stay
//! unchanged, the difference of two images is empty only if they are equal, and the emitted records
//! yield an equal image.
//!
//! Each operation is a length byte followed by the value of a record; an empty value clones the
//! image.

use kraftd_core::image::Image;
use kraftd_core::records::{FeatureLevelRecord, Record, VersionedRecord};
use kraftd_core::types::Offset;
use kraftd_test_support::hex;

use crate::fixtures::rows;

/// The maximum number of clones.
const CLONES: usize = 8;

fn feature(name: &str, level: i16) -> Record {
    FeatureLevelRecord {
        name: name.to_owned(),
        feature_level: level,
        ..Default::default()
    }
    .into()
}

fn emitted(image: &Image) -> (Vec<VersionedRecord>, bool) {
    let mut records = Vec::new();
    let losses = image.emit(&mut |record| records.push(record));
    (records, losses.is_empty())
}

/// Sets the levels at which a snapshot can contain all metadata.
fn raise_levels(image: &mut Image) {
    for (name, level) in [
        ("metadata.version", 33),
        ("eligible.leader.replicas.version", 1),
    ] {
        let record = feature(name, level);
        image.replay(&record, Offset(0)).expect("known levels");
    }
}

fn assert_snapshot_is_complete(image: &Image) {
    let (records, complete) = emitted(image);
    assert!(complete);
    let mut copy = Image::empty();
    for record in &records {
        let bytes = record.encode().expect("the version has every field");
        let record = VersionedRecord::decode(&bytes).expect("valid bytes");
        copy.replay(&record.record, Offset(1))
            .expect("a valid record");
    }
    assert!(copy == *image.without_open_transaction());
    assert!(copy.diff(image.without_open_transaction()).is_empty());
    assert_eq!(emitted(&copy).0.len(), records.len());
}

/// The records of an image with every kind of metadata: all, and in groups.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let rows = rows("4.4.0/records/levels.tsv").into_iter();
    let values = rows.filter(|it| it[0] == "image").map(|it| hex(&it[3]));
    let operations = values.filter_map(|it| Some([vec![it.len().try_into().ok()?], it].concat()));
    let all = Vec::from_iter(operations);
    all.chunks(4)
        .map(|it| it.join(&0))
        .chain([all.concat()])
        .collect()
}

pub(crate) fn run(bytes: &[u8]) -> bool {
    let mut image = Image::empty();
    raise_levels(&mut image);
    let mut clones: Vec<(Image, String)> = Vec::new();
    let mut rest = bytes;
    let mut offset = 0;
    while let Some((length, after)) = rest.split_first() {
        let (value, after) = after.split_at(after.len().min(usize::from(*length)));
        rest = after;
        offset += 1;
        if value.is_empty() {
            clones.truncate(CLONES - 1);
            clones.push((image.clone(), format!("{:?}", emitted(&image).0)));
            continue;
        }
        let Ok(record) = VersionedRecord::decode(value) else {
            continue;
        };
        let before = image.clone();
        if image.replay(&record.record, Offset(offset)).is_err() {
            assert!(image == before);
        }
        assert_eq!(before.diff(&image).is_empty(), before == image);
    }
    for (clone, records) in clones {
        assert_eq!(format!("{:?}", emitted(&clone).0), records);
    }
    // A record may have lowered the levels.
    let mut settled = image.without_open_transaction().clone();
    raise_levels(&mut settled);
    assert_snapshot_is_complete(&settled);
    offset > 0
}

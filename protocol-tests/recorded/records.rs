//! Every record at every version, compared with Java: schemas, instances as JSON and as bytes, and
//! the content of snapshots at each metadata.version.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::image::Image;
use kraftd_core::records::{FeatureLevelRecord, Record, VersionedRecord};
use kraftd_core::types::features::MetadataVersion;
use kraftd_core::types::{Offset, SplitMix};
use kraftd_harness::fixture::lines;
use kraftd_test_support::hex;
use serde_json::Value;

/// A record written by Java.
struct Instance {
    name: String,
    version: i16,
    json: String,
    bytes: Vec<u8>,
}

fn instances() -> Vec<Instance> {
    let line = |line: Vec<String>| Instance {
        name: line[0].clone(),
        version: line[1].parse().unwrap(),
        json: line[2].clone(),
        bytes: hex(&line[3]),
    };
    lines("records/instances.tsv")
        .into_iter()
        .map(line)
        .collect()
}

#[test]
fn types_and_versions_match_java() {
    let java: BTreeSet<(u32, String, i16)> = lines("records/schema.tsv")
        .into_iter()
        .map(|line| {
            (
                line[0].parse().unwrap(),
                line[1].clone(),
                line[2].parse().unwrap(),
            )
        })
        .collect();
    let ours = Record::TYPES.iter().flat_map(|known| {
        (0..=known.version_max).map(|version| (known.api_key, known.name.to_owned(), version))
    });
    assert_eq!(ours.collect::<BTreeSet<_>>(), java);
    assert_eq!(Record::TYPES.len(), 27);
}

#[test]
fn java_records_decoded_and_encoded_again() {
    let instances = instances();
    for Instance {
        name,
        version,
        json,
        bytes,
    } in &instances
    {
        let place = format!("{name} version {version}: {json}");
        let record = VersionedRecord::decode(bytes).expect(&place);
        assert_eq!(
            (record.record.name(), record.version),
            (&**name, *version),
            "{place}"
        );
        let ours = record.record.json(*version);
        match &record.record {
            // Numbers can be written in several ways; the rest must match Java's text.
            Record::ClientQuota(quota) => {
                let (ours, value) = without_value(&ours.to_string());
                let (java, wanted) = without_value(json);
                assert_eq!((ours, value.to_bits()), (java, quota.value.to_bits()));
                assert_eq!(value.to_bits(), wanted.to_bits(), "{place}");
            }
            _ => assert_eq!(ours.to_string(), *json),
        }
        assert_eq!(record.encode().expect(&place), *bytes, "{place}");
    }
    assert!(instances.len() >= 300, "{} instances", instances.len());
}

/// A quota's JSON without its value, and the value.
fn without_value(json: &str) -> (String, f64) {
    let (start, rest) = json.split_once("\"value\":").unwrap();
    let (value, end) = rest.split_once(',').unwrap();
    (format!("{start}{end}"), value.parse().unwrap())
}

/// The instances cover every field of every version with a value, with null where allowed, and with
/// unknown tagged fields. The test above depends on it.
#[test]
fn instances_cover_every_field_null_and_unknown_tags() {
    let mut met: BTreeMap<(String, i16), BTreeSet<String>> = BTreeMap::new();
    let mut with_unknown_tags = BTreeSet::new();
    for Instance {
        name,
        version,
        json,
        bytes,
    } in instances()
    {
        let json: Value = serde_json::from_str(&json).unwrap();
        walk(&json, "", met.entry((name.clone(), version)).or_default());
        let record = VersionedRecord::decode(&bytes).unwrap();
        // Detected in the debug text, which contains no such field name otherwise.
        if format!("{record:?}").contains("UnknownTags([(") {
            with_unknown_tags.insert((name, version));
        }
    }
    for line in lines("records/schema.tsv") {
        let (name, version, path) = (line[1].clone(), line[2].parse().unwrap(), &line[3]);
        if path.is_empty() {
            continue;
        }
        let paths = &met[&(name.clone(), version)];
        assert!(
            paths.contains(path),
            "{name} version {version} without {path}"
        );
        let null = format!("{path}=null");
        // A null tagged field has its default value and is omitted.
        if line[5] == "nullable" && line[6].is_empty() {
            assert!(
                paths.contains(&null),
                "{name} version {version} without {null}"
            );
        }
    }
    assert_eq!(with_unknown_tags.len(), met.len());
}

/// Collects the paths of a JSON value: `a.b`, and `a.b=null` for a null.
fn walk(value: &Value, path: &str, met: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                let inner = if path.is_empty() {
                    name.clone()
                } else {
                    format!("{path}.{name}")
                };
                if value.is_null() {
                    met.insert(format!("{inner}=null"));
                } else {
                    met.insert(inner.clone());
                }
                walk(value, &inner, met);
            }
        }
        Value::Array(values) => values.iter().for_each(|value| walk(value, path, met)),
        _ => {}
    }
}

/// Random records at every version can be decoded, and no prefix of their bytes can.
#[test]
fn random_records_decoded_unchanged() {
    let mut rng = SplitMix::new(27);
    for (index, known) in Record::TYPES.iter().enumerate() {
        for version in 0..=known.version_max {
            for _ in 0..100 {
                let record = Record::arbitrary(&mut rng, index, version).at(version);
                let bytes = record.encode().unwrap();
                let again = VersionedRecord::decode(&bytes).unwrap();
                // A value that is not a number does not equal itself.
                assert_eq!(format!("{again:?}"), format!("{record:?}"));
                for length in 0..bytes.len() {
                    VersionedRecord::decode(&bytes[..length]).unwrap_err();
                }
            }
        }
    }
}

/// The records as text, sorted, as Java's order is that of hash maps.
fn texts(records: &[VersionedRecord]) -> Vec<String> {
    let mut texts: Vec<String> = records
        .iter()
        .map(|record| {
            let json = record.record.json(record.version);
            format!(
                "{} {} {}",
                record.record.name(),
                record.version,
                sorted(&json)
            )
        })
        .collect();
    texts.sort();
    texts
}

/// Sorts the lists of listeners, features and entities in a record's JSON: Java keeps them in hash
/// maps. Lists of ids are unchanged.
fn sorted(json: &Value) -> Value {
    let mut json = json.clone();
    for field in ["endPoints", "features", "entity"] {
        if let Some(Value::Array(values)) = json.get_mut(field) {
            values.sort_by_key(Value::to_string);
        }
    }
    json
}

fn feature(name: &str, level: i16) -> Record {
    FeatureLevelRecord {
        name: name.to_owned(),
        feature_level: level,
        ..Default::default()
    }
    .into()
}

/// The names of lost metadata in kraftd and in Java, which drops the ELR lists silently.
const LOSSES: [(&str, Option<&str>); 8] = [
    ("SCRAM credentials", Some("ScramImage")),
    ("delegation tokens", Some("DelegationTokenImage")),
    (
        "the cordoned log directories of brokers",
        Some("the cordoned log directories of one or more brokers"),
    ),
    (
        "the directories of replicas",
        Some("the directory assignment state of one or more replicas"),
    ),
    ("the eligible leader replicas of partitions", None),
    (
        "the log directories of brokers",
        Some("the online log directories of one or more brokers"),
    ),
    (
        "the migration state of brokers",
        Some("the isMigratingZkBroker state of one or more brokers"),
    ),
    (
        "the registrations of controllers",
        Some("controller registration data"),
    ),
];

#[test]
fn snapshots_at_older_levels_match_java() {
    let mut given = Image::empty();
    let mut java: BTreeMap<i16, (BTreeSet<String>, Vec<String>)> = BTreeMap::new();
    for line in lines("records/levels.tsv") {
        if line[0] == "image" {
            let record = VersionedRecord::decode(&hex(&line[3])).unwrap();
            given.replay(&record.record, Offset(1)).unwrap();
            continue;
        }
        let (losses, records) = java.entry(line[0].parse().unwrap()).or_default();
        if line[1] == "LOSS" {
            losses.insert(line[3].clone());
        } else {
            let json: Value = serde_json::from_str(&line[3]).unwrap();
            records.push(format!("{} {} {}", line[1], line[2], sorted(&json)));
        }
    }
    let mut compared = 0;
    for level in MetadataVersion::all().filter(|level| level.is_production()) {
        let mut image = given.clone();
        image
            .replay(&feature("metadata.version", level.level()), Offset(2))
            .unwrap();
        if !level.is_elr_supported() {
            let off = feature("eligible.leader.replicas.version", 0);
            image.replay(&off, Offset(2)).unwrap();
        }
        let mut records = Vec::new();
        let losses = image.emit(&mut |record| records.push(record));
        let losses: BTreeSet<String> = losses
            .iter()
            .map(|ours| LOSSES.iter().find(|(known, _)| known == ours).expect(ours))
            .filter_map(|(_, java)| java.map(str::to_owned))
            .collect();
        let first = records.remove(0).record;
        assert_eq!(first, feature("metadata.version", level.level()));
        // A level without a recording writes the same as the previous one.
        let (_, (java_losses, java_records)) = java.range(..=level.level()).next_back().unwrap();
        let mut java_records = java_records.clone();
        java_records.sort();
        assert_eq!(losses, *java_losses, "{}", level.name());
        assert_eq!(texts(&records), java_records, "{}", level.name());
        compared += 1;
    }
    assert_eq!(compared, 27);
}

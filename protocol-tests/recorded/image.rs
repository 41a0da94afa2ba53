//! Java's logs and checkpoints, replayed: both must yield the same image, and the image must emit
//! the checkpoint's records again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use kraftd_core::image::{Image, ReplayFault};
use kraftd_core::records::{Record, VersionedRecord};
use kraftd_core::types::Offset;
use kraftd_harness::fixture::{files, metadata_folders, metadata_records};
use kraftd_test_support::fixtures;
use kraftd_test_support::recording::RELEASES;

type Records = Vec<(Offset, VersionedRecord)>;

/// The offset at the start of a file name.
fn number(path: &Path) -> Offset {
    let name = path.file_stem().unwrap().to_str().unwrap();
    Offset(name.split('-').next().unwrap().parse().unwrap())
}

/// The recorded metadata partition of a controller.
struct Lived {
    folder: PathBuf,
    /// The first offset of the log.
    start: Offset,
    log: Records,
    /// By end offset, without the bootstrap checkpoint.
    checkpoints: Vec<(Offset, Records)>,
}

impl Lived {
    fn read(folder: PathBuf) -> Self {
        let with_extension = |extension: &str| {
            let mut files = files(&folder);
            files.retain(|path| path.extension().is_some_and(|known| known == extension));
            files
        };
        let segments = with_extension("log");
        let checkpoints = with_extension("checkpoint").into_iter();
        Self {
            start: segments.first().map_or(Offset(0), |first| number(first)),
            log: segments
                .iter()
                .flat_map(|path| metadata_records(path))
                .collect(),
            checkpoints: checkpoints
                .map(|path| (number(&path), metadata_records(&path)))
                .filter(|(end, _)| *end > Offset(0))
                .collect(),
            folder,
        }
    }

    /// The start of the replay: an empty image, or the checkpoint that replaces deleted records.
    fn beginning(&self) -> (Offset, Image) {
        if self.start == Offset(0) {
            return (Offset(0), Image::empty());
        }
        let mut checkpoints = self.checkpoints.iter();
        let (from, records) = checkpoints
            .find(|(from, _)| *from >= self.start)
            .expect("a truncated log has a checkpoint");
        (*from, loaded(records))
    }

    /// Replays the log on `image`, which contains the records before `from`. Returns the images at
    /// the end of each checkpoint and of the log. `seen` is called after every record.
    fn along(
        &self,
        (from, mut image): (Offset, Image),
        seen: impl Fn(&Image),
    ) -> BTreeMap<Offset, Image> {
        let ends = self.checkpoints.iter().map(|(end, _)| *end);
        let ends: BTreeSet<Offset> = ends
            .chain([self.end()])
            .filter(|end| *end >= from)
            .collect();
        let mut log = self.log.iter().peekable();
        let mut images = BTreeMap::new();
        for end in ends {
            while let Some((offset, record)) = log.next_if(|(offset, _)| *offset < end) {
                if *offset >= from {
                    image.replay(&record.record, *offset).unwrap();
                    seen(&image);
                }
            }
            images.insert(end, image.clone());
        }
        images
    }

    fn end(&self) -> Offset {
        self.log.last().map_or(self.start, |(last, _)| last.next())
    }
}

/// Every recorded metadata partition with a log.
fn lived() -> impl Iterator<Item = Lived> {
    let folders = metadata_folders(&["formatted", "full", "lived"]);
    let mut lived: Vec<Lived> = folders.into_iter().map(Lived::read).collect();
    lived.retain(|lived| !lived.log.is_empty());
    for release in RELEASES {
        let folder = fixtures().join(release);
        let of_release = lived.iter().filter(|it| it.folder.starts_with(&folder));
        let count = of_release.count();
        assert!(count >= 6, "{release}: {count} directories");
    }
    lived.into_iter()
}

fn loaded(checkpoint: &Records) -> Image {
    let mut image = Image::empty();
    for (offset, record) in checkpoint {
        image.replay(&record.record, *offset).unwrap();
    }
    image.check().unwrap();
    image
}

/// The records as text, with everything sorted that Java keeps in hash maps:
///
/// | sorted | order in Java |
/// |---|---|
/// | records of the same type | hash maps by name, id or key |
/// | listeners and features of a broker or controller | hash maps by name |
/// | the parts of a quota's entity | a hash map by type |
///
/// The order of ids in lists (replicas, ISR, directories ...) and of record types must match. A
/// migration state of "none" or "over" is skipped: 4.0 and later do not write it.
fn comparable(records: impl IntoIterator<Item = VersionedRecord>) -> Vec<String> {
    let mut kinds: Vec<&str> = Vec::new();
    let mut texts = Vec::new();
    for mut record in records {
        match &mut record.record {
            Record::RegisterBroker(record) => {
                record.end_points.sort_by(|a, b| a.name.cmp(&b.name));
                record.features.sort_by(|a, b| a.name.cmp(&b.name));
            }
            Record::RegisterController(record) => {
                record.end_points.sort_by(|a, b| a.name.cmp(&b.name));
                record.features.sort_by(|a, b| a.name.cmp(&b.name));
            }
            Record::ClientQuota(record) => {
                record
                    .entity
                    .sort_by(|a, b| a.entity_type.cmp(&b.entity_type));
            }
            Record::ZkMigrationState(record) if matches!(record.zk_migration_state, 0 | 3) => {
                continue;
            }
            _ => {}
        }
        // The partitions of a topic follow it.
        let kind = match record.record.name() {
            "PARTITION_RECORD" => "TOPIC_RECORD",
            other => other,
        };
        if !kinds.contains(&kind) {
            kinds.push(kind);
        }
        let rank = kinds.iter().position(|known| *known == kind).unwrap();
        texts.push(format!("{rank:02} {record:?}"));
    }
    texts.sort();
    texts
}

fn emitted(image: &Image) -> Vec<VersionedRecord> {
    let mut records = Vec::new();
    let losses = image.emit(&mut |record| records.push(record));
    assert!(losses.is_empty(), "{losses:?}");
    records
}

fn emitted_bytes(image: &Image) -> Vec<Vec<u8>> {
    let records = emitted(image).into_iter();
    records.map(|record| record.encode().unwrap()).collect()
}

#[test]
fn java_log_and_checkpoint_yield_the_same_image() {
    let (mut compared, mut folders) = (0, 0);
    for lived in lived() {
        let images = lived.along(lived.beginning(), |image| image.check().unwrap());
        for (end, checkpoint) in &lived.checkpoints {
            let (from_log, from_checkpoint) = (&images[end], loaded(checkpoint));
            assert_eq!(from_log.open_transaction(), None);
            assert!(
                *from_log == from_checkpoint,
                "{} at {end}: {:#?}",
                lived.folder.display(),
                from_checkpoint.diff(from_log)
            );
            assert!(from_log.diff(&from_checkpoint).is_empty());
            compared += 1;
        }
        folders += 1;
    }
    assert!(folders >= 24, "only {folders} directories");
    assert!(compared >= 60, "only {compared} checkpoints");
}

#[test]
fn image_emits_the_records_of_its_java_checkpoint() {
    for lived in lived() {
        for (end, checkpoint) in &lived.checkpoints {
            let image = loaded(checkpoint);
            let java = comparable(checkpoint.iter().map(|(_, record)| record.clone()));
            let ours = comparable(emitted(&image));
            assert_eq!(ours, java, "{} at {end}", lived.folder.display());
        }
    }
}

/// Compares nodes that replayed the whole log, or started from an older checkpoint, or loaded the
/// checkpoint at the same offset.
#[test]
fn images_at_same_offset_emit_equal_bytes() {
    let mut compared = 0;
    for lived in lived() {
        let images = lived.along(lived.beginning(), |_| ());
        for (from, checkpoint) in &lived.checkpoints {
            for (end, other) in lived.along((*from, loaded(checkpoint)), |_| ()) {
                let place = format!("{} from {from} to {end}", lived.folder.display());
                let image = &images[&end];
                assert!(other == *image, "{place}");
                assert!(emitted_bytes(&other) == emitted_bytes(image), "{place}");
                compared += 1;
            }
        }
    }
    assert!(compared >= 100, "only {compared} pairs");
}

/// Release 4.0 dropped these levels: its controller stops on such a log.
#[test]
fn metadata_version_below_7_rejected() {
    let folders = metadata_folders(&["old-levels"]);
    assert!(!folders.is_empty());
    for folder in folders {
        let lived = Lived::read(folder);
        for records in [&lived.log, &lived.checkpoints[0].1] {
            let mut image = Image::empty();
            let mut replayed = records.iter();
            let refused = replayed
                .find_map(|(offset, record)| image.replay(&record.record, *offset).err())
                .unwrap();
            let level = ReplayFault::FeatureLevelUnknown {
                name: "metadata.version".into(),
                level: 4,
            };
            assert_eq!(refused, level, "{}", lived.folder.display());
        }
    }
}

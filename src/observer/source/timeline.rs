//! Feeds a [`Timeline`] from the segments of a log, also from those before the newest snapshot.

use std::path::Path;
use std::sync::Arc;

use kraftd_common::Failure;
use kraftd_core::node::PublishedState;
use kraftd_core::types::Offset;
use kraftd_diagnosis::Timeline;
use kraftd_diagnosis::facts::baseline::Baseline;
use kraftd_shell::storage::listing;
use kraftd_shell::storage::named::NamedPath;
use kraftd_shell::storage::reader::{Item, MetadataFile, Role, Source};

use super::follower::{LogFollower, Read};
use crate::observer::history::burst::is_old_bulk;

/// The maximum number of reads, each of about 1 MiB, in one call of [`Follower::catch_up`].
const READS_MAX: usize = 8;

/// The timeline of the files at `path` below `until`. Damage counts as a gap.
///
/// # Errors
/// One sentence: the files cannot be read.
pub fn read<'a>(path: impl Into<NamedPath<'a>>, until: Offset) -> Result<Timeline, Failure> {
    let source = Source::open(path)?;
    // Where the log ends is unknown, but it is rarely far after the newest snapshot.
    let newest_snapshot = source.checkpoints.last().map(MetadataFile::offset);
    let end = newest_snapshot.unwrap_or_default().min(until);

    let mut timeline = Timeline::default();
    for item in source.walk_log() {
        match item? {
            (_, Item::Batch { batch, .. }) if batch.base_offset() >= until => break,
            (_, Item::Batch { batch, .. }) if is_old_bulk(&batch, end) => {
                timeline.skim_batch(&batch);
            }
            (_, Item::Batch { batch, .. }) => timeline.add_batch(&batch, until),
            (_, Item::Damage(_)) => {}
        }
    }

    if let Some(history_start) = timeline.wanted_baseline_offset() {
        let baseline = read_baseline(&source, history_start);
        timeline.set_baseline(baseline.unwrap_or_else(Baseline::unavailable));
    }
    Ok(timeline)
}

/// Reads the oldest snapshot that the history continues; `None` if it is missing or corrupt.
fn read_baseline(source: &Source, history_start: Offset) -> Option<Baseline> {
    let (snapshot, end) = source.checkpoints.iter().find_map(|file| match file.role {
        Role::Checkpoint { id } if id.offset >= history_start => Some((file, id.offset)),
        _ => None,
    })?;

    let mut baseline = Baseline::new(end);
    for item in source.walk(snapshot) {
        let Item::Batch { batch, .. } = item.ok()? else {
            return None;
        };
        if batch.is_control() {
            continue;
        }
        for (_, decoded) in batch.metadata_records() {
            baseline.add(&decoded.ok()?.record);
        }
    }
    Some(baseline)
}

/// The timeline of a running node. It reads the log on demand, so commits cost nothing.
#[derive(Debug, Default)]
pub struct Follower {
    timeline: Arc<Timeline>,
    /// The offset at which reading began.
    first: Offset,
    log: Option<LogFollower>,
}

impl Follower {
    /// Reads a limited part of the log in `dir`. Returns whether more can be read.
    pub fn catch_up(&mut self, dir: &Path, published: &PublishedState) -> bool {
        let has_more = self.read_log(dir, published);

        if let Some(history_start) = self.timeline.wanted_baseline_offset() {
            let source = Source::open_partition(dir).ok();
            let baseline = source.and_then(|source| read_baseline(&source, history_start));
            let baseline = baseline.unwrap_or_else(Baseline::unavailable);
            Arc::make_mut(&mut self.timeline).set_baseline(baseline);
        }
        has_more
    }

    fn read_log(&mut self, dir: &Path, published: &PublishedState) -> bool {
        let may_lack_older = self.log.is_none() || self.first > Offset::ZERO;
        let oldest =
            may_lack_older.then(|| listing::list(dir).ok()?.segment_bases.into_iter().min());
        let oldest = oldest.flatten();
        // An observer that copies the log again can get older segments.
        if oldest.is_some_and(|it| it < self.first) {
            *self = Self::default();
        }
        let log = self.log.get_or_insert_with(|| {
            self.first = oldest.unwrap_or(published.log_start);
            LogFollower::new(dir, self.first, published)
        });
        for _ in 0..READS_MAX {
            match (log.read(published), log.passed_by(published)) {
                (Ok(Read::Batches(batches)), _) => {
                    let timeline = Arc::make_mut(&mut self.timeline);
                    for batch in &batches {
                        if is_old_bulk(batch, published.end) {
                            timeline.skim_batch(batch);
                        } else {
                            timeline.add_batch(batch, published.end);
                        }
                    }
                }
                (Ok(Read::Missing { until }), _) | (Err(_), Some(until)) => log.skip_to(until),
                // The feed of the changes reports a log that cannot be read.
                (Ok(Read::Nothing) | Err(_), _) => return false,
            }
        }
        true
    }

    /// The timeline of an image that ends at `end`; an empty one if the log is not read that far.
    pub fn up_to(&self, end: Offset) -> Arc<Timeline> {
        if self.timeline.end() == end {
            Arc::clone(&self.timeline)
        } else {
            Arc::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use kraftd_core::image::Image;
    use kraftd_core::records::batch::BatchBuilder;
    use kraftd_core::records::{Record, RemoveTopicRecord, TopicRecord};
    use kraftd_core::types::{Epoch, OffsetAndEpoch, Timestamp, Uuid};
    use kraftd_diagnosis::{Check, ClusterFacts, Counts, MinIsrDefaults, Scope, Subject, diagnose};
    use kraftd_shell::storage::copy::CopiedSegment;
    use kraftd_shell::storage::snapshot::SnapshotWriter;

    use super::*;

    const OFFSETS: &str = "__consumer_offsets";
    const TIME: Timestamp = Timestamp(1_000);

    fn creation(name: &str, id: u128) -> Record {
        Record::from(TopicRecord {
            name: name.into(),
            topic_id: Uuid::from_u128(id),
            ..Default::default()
        })
    }

    /// Writes a snapshot with one topic, and a log that deletes it and creates `OFFSETS`.
    fn write_replaced_topic(dir: &Path, name: &str) -> PublishedState {
        let start = OffsetAndEpoch {
            offset: Offset(10),
            epoch: Epoch(1),
        };
        let mut snapshot = SnapshotWriter::create(dir, start, TIME, TIME, &[]).unwrap();
        snapshot.push(&creation(name, 500).at(0)).unwrap();
        snapshot.finish().unwrap();

        let deletion = RemoveTopicRecord {
            topic_id: Uuid::from_u128(500),
            ..Default::default()
        };
        let mut batch = BatchBuilder::data(start.offset, start.epoch, TIME);
        for record in [deletion.into(), creation(OFFSETS, 501)] {
            batch.push(None, Some(&record.at(0).encode().unwrap()));
        }
        let batch = batch.build();
        let mut segment = CopiedSegment::create(dir, start.offset).unwrap();
        segment.append(batch.bytes()).unwrap();

        PublishedState {
            end: batch.end_offset(),
            last_epoch: start.epoch,
            log_start: start.offset,
            ..PublishedState::empty()
        }
    }

    fn reports_deletion(timeline: &Timeline) -> bool {
        let image = Image::default();
        let mut counts = Counts::default();
        counts.update(&image, MinIsrDefaults::new(&image, None));
        let subject = Subject {
            counts: &counts,
            timeline,
            facts: &ClusterFacts::default(),
            now: TIME,
            as_of: TIME,
            scope: Scope::Cluster,
            lists_all: false,
        };

        let verdict = diagnose(&subject, &Default::default());
        let mut findings = verdict.findings().iter();
        findings.any(|finding| finding.check == Check::InternalTopicDeleted)
    }

    #[test]
    fn snapshot_shows_what_the_log_has_replaced() {
        for (name, is_deleted) in [("other", false), (OFFSETS, true)] {
            let dir = tempfile::tempdir().unwrap();
            let published = write_replaced_topic(dir.path(), name);

            let timeline = read(dir.path(), published.end).unwrap();
            assert_eq!(reports_deletion(&timeline), is_deleted);

            let mut follower = Follower::default();
            while follower.catch_up(dir.path(), &published) {}
            assert_eq!(reports_deletion(&follower.up_to(published.end)), is_deleted);
        }
    }

    #[test]
    fn follower_reads_older_segments_that_appear_later() {
        let all = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("fixtures/4.4.0/full/cleaned/__cluster_metadata-0");
        let whole = read(&all, Offset(i64::MAX)).unwrap();
        let bases = Vec::from_iter(listing::list(&all).unwrap().segment_bases);
        let (dir, mut follower) = (tempfile::tempdir().unwrap(), Follower::default());
        let published = PublishedState {
            end: whole.end(),
            ..PublishedState::empty()
        };
        for base in bases.iter().rev() {
            let name = format!("{:020}.log", base.0);
            std::fs::copy(all.join(&name), dir.path().join(name)).unwrap();
            while follower.catch_up(dir.path(), &published) {}
            let is_whole = format!("{:?}", follower.up_to(whole.end())) == format!("{whole:?}");
            assert_eq!(is_whole, *base == bases[0], "{base}");
        }
    }
}

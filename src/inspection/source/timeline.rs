//! Feeds a [`Timeline`] from the segments of a log, also from those before the newest snapshot.

use kraftd_common::Failure;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::Offset;
use kraftd_diagnosis::Timeline;
use kraftd_diagnosis::facts::baseline::Baseline;
use kraftd_storage::named::NamedPath;
use kraftd_storage::reader::{Item, MetadataFile, Source};

/// Only an old batch with at least this many records is skimmed. A small cluster has few such
/// batches, so its timeline stays exact.
const LARGE_BATCH_RECORDS: u32 = 100;
/// The number of records at the end of the log that are never skimmed. It is more than the number
/// of partitions that the timeline keeps, and equals two restarts of a broker with 100,000
/// replicas.
const UNSKIMMED_RECORDS: i64 = 500_000;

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
            (_, Item::Batch { batch, .. }) if batch.end_offset() <= until => {
                add(&mut timeline, &batch, end);
            }
            (_, Item::Batch { batch, .. }) => timeline.add_batch(&batch, until),
            (_, Item::Damage(_)) => {}
        }
    }

    if let Some(history_start) = timeline.wanted_baseline_offset() {
        timeline.set_baseline(baseline(Some(&source), history_start));
    }
    Ok(timeline)
}

/// Adds a batch of a log that goes on at least until `end`. The timeline keeps only the newest
/// changes of partitions, so it skims a large batch that lies far back.
pub(super) fn add(timeline: &mut Timeline, batch: &Batch, end: Offset) {
    let is_large = batch.count() >= LARGE_BATCH_RECORDS && !batch.is_control();
    if is_large && end.0 - batch.end_offset().0 > UNSKIMMED_RECORDS {
        timeline.skim_batch(batch);
    } else {
        timeline.add_batch(batch, batch.end_offset());
    }
}

/// Reads the snapshot that the timeline needs to judge a suspected loss: the oldest one from
/// `history_start` on. The baseline is marked as unavailable if there is no readable one.
pub(super) fn baseline(source: Option<&Source>, history_start: Offset) -> Baseline {
    let found = source.and_then(|source| read_baseline(source, history_start));
    found.unwrap_or_else(Baseline::unavailable)
}

/// Reads the oldest snapshot that the history continues; `None` if it is missing or corrupt.
fn read_baseline(source: &Source, history_start: Offset) -> Option<Baseline> {
    let mut oldest_first = source.checkpoints.iter();
    let snapshot = oldest_first.find(|file| file.offset() >= history_start)?;

    let mut baseline = Baseline::new(snapshot.offset());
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

#[cfg(test)]
mod tests {
    use std::path::Path;

    use kraftd_core::image::Image;
    use kraftd_core::node::PublishedState;
    use kraftd_core::records::batch::BatchBuilder;
    use kraftd_core::records::{Record, RemoveTopicRecord, TopicRecord};
    use kraftd_core::types::{Epoch, OffsetAndEpoch, Timestamp, Uuid};
    use kraftd_diagnosis::{Check, ClusterFacts, Counts, MinIsrDefaults, Scope, Subject, diagnose};
    use kraftd_storage::copy::CopiedSegment;
    use kraftd_storage::snapshot::SnapshotWriter;

    use super::*;
    use crate::inspection::source::tests::history_follower::follow;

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

            let (follower, _) = follow(dir.path(), &published);
            assert_eq!(
                reports_deletion(&follower.timeline(published.end)),
                is_deleted
            );

            // The node has applied a record that its disk does not have yet.
            let lagging = follower.timeline(published.end.next());
            assert_eq!(lagging.start(), None);
            assert_eq!(reports_deletion(&lagging), is_deleted);
        }
    }
}

//! Keeps a local copy of another node's metadata log, and its image, up to date by reading that
//! node's files. The caller passes the time and does the waiting.

use std::path::{Path, PathBuf};

use kraftd_common::{Failure, FailureKind};
use kraftd_core::image::replayer::{BadRecord, OnFault, Replayer, SkippedRecords, Visitor};
use kraftd_core::node::{PublishedState, RetentionRules};
use kraftd_core::raft::QuorumState;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::format::age_ms;
use kraftd_core::types::{Instant, Now, Offset, OffsetAndEpoch, Timestamp};
use kraftd_storage::copy::{self, Comparison, Content, LogCopy};
use kraftd_storage::formats::meta_properties::META_PROPERTIES_FILE;
use kraftd_storage::formats::quorum_state::{self, QUORUM_STATE_FILE};
use kraftd_storage::listing::Location;
use kraftd_storage::named::NamedPath;
use kraftd_storage::reader::Tail;
use kraftd_storage::{MetaProperties, StorageFault};

use crate::runtime::snapshot;

/// The time between two rescans of the source, which check its snapshots and its cluster id.
const RESCAN_INTERVAL_MS: u64 = 2_000;

/// The files that a mirror reads, and their cluster.
#[derive(Clone, Debug)]
pub struct MirrorSource {
    location: Location,
    pub(super) cluster_id: String,
}

impl MirrorSource {
    /// Finds the files and their cluster id at `path`, a log directory or a partition's directory.
    ///
    /// # Errors
    /// The cluster of the files is unknown, or not the `given` one.
    pub fn identify(path: &Path, given: Option<&str>) -> Result<Self, Failure> {
        let location = Location::of(path);
        let cluster_id = read_cluster_id(&location, given)?;
        Ok(Self {
            location,
            cluster_id,
        })
    }

    /// The log directory, or else the partition's directory.
    pub(super) fn root(&self) -> &Path {
        self.location
            .root
            .as_ref()
            .unwrap_or(&self.location.partition)
    }

    fn dir(&self) -> &Path {
        &self.location.partition
    }
}

/// The id of the cluster whose log is at `source`.
fn read_cluster_id(source: &Location, given: Option<&str>) -> Result<String, Failure> {
    let read = |root: &PathBuf| MetaProperties::read(&root.join(META_PROPERTIES_FILE));
    let found = source.root.as_ref().map(read).transpose()?.flatten();
    let path = source.partition.display();
    match (found.and_then(|identity| identity.cluster_id), given) {
        (Some(id), Some(other)) if id != other => {
            let why = format!("{path} belongs to cluster {id}, not to {other}");
            Err(FailureKind::Invalid.with(why))
        }
        (Some(id), _) => Ok(id),
        (None, Some(id)) => Ok(id.to_owned()),
        (None, None) => Err(FailureKind::Invalid.with(format!(
            "Found no {META_PROPERTIES_FILE} with the cluster id for {path}: pass the log \
             directory that has this file, or --cluster-id"
        ))),
    }
}

/// The result of [`Mirror::poll`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The source has nothing new.
    None,
    /// The source may have more records, so poll again without waiting.
    Some,
    /// The source's records differ from the copy's from this offset on. The caller must open the
    /// mirror again with this offset as `until`.
    Conflict(Offset),
    /// The directory of the copy was deleted.
    CopyDeleted,
}

/// Keeps a copy and its image equal to the log in the files of another node.
#[derive(Debug)]
pub struct Mirror {
    source: MirrorSource,
    /// The reader of the source's log; `None` until the place to continue from is found.
    tail: Option<(Tail, Comparison)>,
    copy: LogCopy,
    image: CopyImage,
    retention: RetentionRules,
    /// The quorum state of the node whose files are copied, at the last rescan.
    pub(super) quorum_state: Option<QuorumState>,
    /// The size of the copy at the last rescan.
    pub(super) copy_bytes: u64,
    next_rescan: Instant,
    failed_snapshot: Option<OffsetAndEpoch>,
    /// Since when the next bytes of the source have not formed a valid batch.
    blocked_at: Option<Instant>,
    /// See [`PublishedState::replaced_log_end`].
    replaced_end: Offset,
}

impl Mirror {
    /// The value for `until` of [`Self::open`] if there is no conflict: it keeps all that the copy
    /// has.
    pub const ALL: Offset = Offset(i64::MAX);

    /// Continues the copy in the partition's directory `dir`, with its records below `until`.
    pub fn open(
        source: MirrorSource,
        dir: &Path,
        until: Offset,
        retention: RetentionRules,
    ) -> Result<Self, StorageFault> {
        let (copy, image) = LogCopy::open(dir, until)?;
        Ok(Self {
            source,
            tail: None,
            copy,
            image,
            retention,
            quorum_state: None,
            copy_bytes: 0,
            next_rescan: Instant(0),
            failed_snapshot: None,
            blocked_at: None,
            replaced_end: Offset::ZERO,
        })
    }

    /// The end offset of the copy, exclusive.
    pub(super) const fn end(&self) -> Offset {
        self.copy.extent().end()
    }

    pub(super) const fn skipped_records(&self) -> Option<&SkippedRecords> {
        self.image.0.skipped_records()
    }

    /// The image and the log, as readers see them.
    pub fn published(&self) -> PublishedState {
        let extent = self.copy.extent();
        let CopyImage(replayer) = &self.image;
        PublishedState {
            image: replayer.image().without_open_transaction().clone(),
            end: extent.end(),
            last_epoch: extent.epoch_at(extent.end().prev()).unwrap_or_default(),
            last_timestamp: replayer.time(),
            has_open_transaction: replayer.image().open_transaction().is_some(),
            replaced_log_end: self.replaced_end,
            log_start: extent.start(),
            is_provisional: true,
            ..PublishedState::empty()
        }
    }

    /// Copies the next batches. It can be repeated after an error.
    pub fn poll(&mut self, now: Now) -> Result<Progress, Failure> {
        if self.tail.is_none() || now.instant >= self.next_rescan {
            if self.copy.is_deleted() {
                return Ok(Progress::CopyDeleted);
            }
            self.rescan_source(now.wall)?;
            self.next_rescan = now.instant.plus_ms(RESCAN_INTERVAL_MS);
        }

        let Some((mut tail, mut comparison)) = self.tail.take() else {
            return Ok(Progress::None);
        };
        let Some(batches) = tail.read()? else {
            return Ok(Progress::Some);
        };

        for (position, batch) in &batches {
            let end = self.end();
            if batch.base_offset() == end {
                self.copy.append(batch, *position == 0)?;
                self.image.add(batch);
            } else if batch.base_offset() > end {
                return Err(FailureKind::Unreadable.with(format!("The log lacks offset {end}")));
            } else if let Some(offset) = comparison.first_difference(&self.copy, batch)? {
                return Ok(Progress::Conflict(offset));
            }
        }

        let now = now.instant;
        let since = self.blocked_at.unwrap_or(now);
        self.blocked_at = tail.is_at_invalid_bytes.then_some(since);
        self.tail = Some((tail, comparison));
        if self
            .blocked_at
            .is_some_and(|at| now.since(at) > RESCAN_INTERVAL_MS)
        {
            let dir = self.source.dir().display();
            let text = format!("{dir} has a damaged or unfinished batch: see `kraftd fsck`");
            return Err(FailureKind::Unreadable.with(text));
        }
        Ok(batches.first().map_or(Progress::None, |_| Progress::Some))
    }

    /// Checks the source's cluster id, copies its newest snapshot, and finds the segment from which
    /// to continue reading.
    fn rescan_source(&mut self, now: Timestamp) -> Result<(), Failure> {
        let dir = self.source.dir();
        read_cluster_id(&self.source.location, Some(&self.source.cluster_id))?;
        let (snapshots, segments) = copy::list(dir)?;
        if let Ok(Some(state)) = quorum_state::read(&dir.join(QUORUM_STATE_FILE)) {
            self.quorum_state = Some(state);
        }

        // If the source has a segment that overlaps the copy, comparing the records shows whether
        // both logs agree. Otherwise only the source's oldest snapshot can show that.
        let overlap = segments.range(..self.end()).next_back();
        if self.tail.is_none()
            && let Some(&first) = overlap.or_else(|| segments.first())
        {
            if overlap.is_none()
                && first > Offset::ZERO
                && let Some(&id) = snapshots.first()
                && !self.copy.extent().contains_end_of(id)
            {
                if let Some(image) = self.copy.restart(dir, id)? {
                    self.image = image;
                }
                self.replaced_end = self.copy.extent().start();
            }
            self.tail = Some((Tail::new(dir, first), Comparison::new(&self.copy)));
        }

        let newest = snapshots.last().copied();
        if let Some(id) = newest.filter(|id| Some(*id) != self.failed_snapshot)
            && let Err(why) = self.add_snapshot(id, now)
        {
            tracing::warn!("{why}; without snapshots, the local copy of the log keeps growing");
            self.failed_snapshot = newest;
        }
        self.copy_bytes = self.copy.bytes();
        Ok(())
    }

    /// Copies a new snapshot, and then deletes what the retention does not keep.
    fn add_snapshot(&mut self, id: OffsetAndEpoch, now: Timestamp) -> Result<(), StorageFault> {
        if !self.copy.add_snapshot(self.source.dir(), id)? {
            return Ok(());
        }

        let rules = self.retention;
        while let Some(next) = self.copy.extent().next_start_snapshot() {
            let age = self.copy.copied_at(next).map_or(0, |at| age_ms(at, now));
            let is_too_large = rules.bytes_max.is_some_and(|max| self.copy.bytes() > max);
            let is_too_old = rules.age_ms_max.is_some_and(|max| age > max);
            if !is_too_large && !is_too_old {
                break;
            }
            self.copy.delete_before(next)?;
        }
        Ok(())
    }
}

/// The image of the copy, without the records that this release cannot apply.
#[derive(Debug)]
struct CopyImage(Replayer);

impl Default for CopyImage {
    fn default() -> Self {
        Self(Replayer::empty(OnFault::Skip))
    }
}

impl Content for CopyImage {
    fn from_snapshot(dir: NamedPath<'_>, id: OffsetAndEpoch) -> anyhow::Result<Self> {
        let loaded = snapshot::load_whole(dir, id, true)?;
        let time = loaded.stored.last_timestamp.unwrap_or_default();
        let replayer = Replayer::new(loaded.image, id.offset, OnFault::Skip);
        let replayer = replayer.with_initial_state(time, loaded.skipped_records);
        Ok(Self(replayer))
    }

    fn add(&mut self, batch: &Batch) {
        let _ = self.0.replay_batch(batch, &mut WithoutOffset);
    }
}

/// Describes why a record was skipped, without its offset.
struct WithoutOffset;

impl Visitor for WithoutOffset {
    fn skip(&mut self, bad: &BadRecord) -> String {
        bad.message_without_offset()
    }
}

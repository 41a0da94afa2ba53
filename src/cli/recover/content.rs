//! What a recovery keeps, loses and writes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use kraftd_common::drill::is_drill_id;
use kraftd_core::image::epoch_bump::EpochBump;
use kraftd_core::types::{NodeId, OffsetAndEpoch, Timestamp};
use kraftd_storage::MetaProperties;
use kraftd_storage::backup::rebuild::{NewLogDirectory, Quorum};
use kraftd_storage::formats::origin_file::LogOrigin;

use super::drill;
use crate::cli::{past, verified};
use crate::inspection::history::change::Change;
use crate::inspection::history::diff::Changes;
use crate::inspection::source::past::ReplayedImage;

/// The plan of a recovery or a move. It is complete before anything is written.
pub(crate) struct NewQuorumPlan {
    pub(crate) cluster_id: String,
    /// The metadata that the new quorum starts with.
    pub(crate) kept_metadata: ReplayedImage,
    /// The path and the metadata of the newest copy in `--compare`. With `--from`, the source
    /// counts as such a copy.
    pub(crate) newest_compared_copy: Option<(PathBuf, ReplayedImage)>,
    /// The node whose log directory is the source. `None` if the metadata comes from a backup or a
    /// checkpoint.
    pub(crate) source_node: Option<NodeId>,
    pub(crate) old_quorum: Quorum,
    pub(crate) new_quorum: Quorum,
    /// How far the new log skips ahead in partition epochs and producer ids, so that it reuses none
    /// that lost records may have used.
    pub(crate) epoch_bump: EpochBump,
    /// The offset and the epoch at which the new log starts.
    pub(crate) log_start: OffsetAndEpoch,
    pub(crate) now: Timestamp,
    /// The directory of `--to`.
    pub(crate) target_dir: PathBuf,
    /// Whether even a single voter gets a folder `node-ID` below the target directory.
    pub(crate) always_uses_node_folders: bool,
}

/// The key by which copies of the log are ranked, as in Raft: by their last epoch, then by their
/// last offset.
pub(crate) fn recency(copy: &ReplayedImage) -> impl Ord + use<> {
    (copy.provenance.epoch, copy.provenance.offset)
}

/// The offset and the epoch of the last record in a copy of the metadata.
pub(crate) const fn last_record_position(copy: &ReplayedImage) -> OffsetAndEpoch {
    OffsetAndEpoch {
        offset: copy.provenance.offset,
        epoch: copy.provenance.epoch,
    }
}

pub(crate) fn voter_ids(quorum: &Quorum) -> BTreeSet<NodeId> {
    quorum.voters.iter().map(|voter| voter.key.id).collect()
}

/// Whether it is a loss if the new log lacks this change. Controllers register again in a new
/// quorum, and the producer ids skip ahead, so those changes do not count.
pub(crate) const fn counts_as_loss(change: &Change) -> bool {
    !matches!(change, Change::Controller(..) | Change::ProducerIds(_))
}

impl NewQuorumPlan {
    pub(crate) fn is_drill(&self) -> bool {
        is_drill_id(&self.cluster_id)
    }

    /// Writes and verifies the directories of all voters, in the `draft` of the target directory.
    pub(crate) fn write(&self, draft: &Path) -> anyhow::Result<()> {
        let content = NewLogDirectory {
            snapshot_id: self.log_start,
            time: self.now,
            quorum: &self.new_quorum,
            origin: Some(LogOrigin {
                initial_snapshot_id: self.log_start,
                source_position: last_record_position(&self.kept_metadata),
                is_source_behind: self
                    .lost_changes()
                    .is_some_and(|(_, changes)| changes.any(counts_as_loss)),
            }),
            emit_records: &|sink| {
                let mut sink = verified::with_progress(&self.kept_metadata, sink);
                let image = &self.kept_metadata.image;
                if self.is_drill() {
                    self.epoch_bump.emit(image, &mut |record| {
                        drill::without_addresses(record)
                            .into_iter()
                            .for_each(&mut sink);
                    });
                } else {
                    self.epoch_bump.emit(image, &mut sink);
                }
            },
        };

        for voter in &self.new_quorum.voters {
            let key = voter.key;
            let dir = self.directory_in(draft, key.id);
            let identity = MetaProperties::new(self.cluster_id.clone(), key.id, key.directory);
            content.write(&dir, &identity)?;
            verified::verify_log_dir(&dir)?;
        }
        Ok(())
    }

    /// The directory that is written for this node.
    pub(crate) fn directory(&self, id: NodeId) -> PathBuf {
        self.directory_in(&self.target_dir, id)
    }

    /// The directory of node `id` below `root`, which is the target directory or its draft.
    pub(crate) fn directory_in(&self, root: &Path, id: NodeId) -> PathBuf {
        if self.always_uses_node_folders || self.new_quorum.voters.len() > 1 {
            root.join(format!("node-{id}"))
        } else {
            root.to_owned()
        }
    }

    /// Detects a move of the controller out of a combined node, and returns that node's id. The
    /// node must be the only old voter, a broker, not a new voter, and the source of a complete
    /// log. Nothing is lost in that case, because no other node can have later changes.
    pub(crate) fn combined_node(&self) -> Option<NodeId> {
        self.source_node.filter(|id| {
            matches!(&self.old_quorum.voters[..], [only] if only.key.id == *id)
                && self.kept_metadata.image.broker(*id).is_some()
                && !voter_ids(&self.new_quorum).contains(id)
                && !self.kept_metadata.lacks_records
                && self.lost_changes().is_none()
        })
    }

    /// The changes that the recovery would lose. If a copy in `--compare` is newer than the
    /// metadata that is kept, returns that copy's path and the changes that only it has.
    pub(crate) fn lost_changes(&self) -> Option<(&Path, Changes<'_>)> {
        let (path, compared_copy) = self.newest_compared_copy.as_ref()?;
        let changes = past::changes(&self.kept_metadata, compared_copy);
        (recency(compared_copy) > recency(&self.kept_metadata)).then_some((path, changes))
    }
}

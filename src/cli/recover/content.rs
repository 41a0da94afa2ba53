//! What a recovery keeps, loses and writes.

use std::path::{Path, PathBuf};

use kraftd_core::image::gap::Gap;
use kraftd_core::types::{NodeId, OffsetAndEpoch, Timestamp};
use kraftd_shell::storage::MetaProperties;
use kraftd_shell::storage::backup::rebuild::{Content, Quorum};
use kraftd_shell::storage::formats::origin_file::Run;

use crate::cli::verified::{self, Phase};
use crate::observer::history::change::Change;
use crate::observer::history::diff::Changes;
use crate::observer::source::past::Past;

/// A recovery, complete before the first write.
pub(crate) struct Plan {
    pub(crate) cluster_id: String,
    pub(crate) kept: Past,
    /// The newest of the compared copies.
    pub(crate) other: Option<(PathBuf, Past)>,
    /// The node whose log directory is the source, if the metadata comes from there.
    pub(crate) owner: Option<NodeId>,
    pub(crate) old: Quorum,
    pub(crate) new: Quorum,
    pub(crate) gap: Gap,
    pub(crate) id: OffsetAndEpoch,
    pub(crate) now: Timestamp,
    pub(crate) target: PathBuf,
    /// Even a single voter gets a folder below the target.
    pub(crate) has_folders: bool,
}

/// Logs compare by their last epoch, then by their end.
pub(crate) fn recency(past: &Past) -> impl Ord + use<> {
    (past.provenance.epoch, past.provenance.offset)
}

/// Of its last record.
pub(crate) const fn position(past: &Past) -> OffsetAndEpoch {
    OffsetAndEpoch {
        offset: past.provenance.offset,
        epoch: past.provenance.epoch,
    }
}

/// Controllers register again in a new quorum, and producer ids skip ahead.
pub(crate) const fn matters(change: &Change) -> bool {
    !matches!(change, Change::Controller(..) | Change::ProducerIds(_))
}

impl Plan {
    /// Writes and verifies the directories of all voters.
    pub(crate) fn write(&self, phase: Phase) -> anyhow::Result<()> {
        let content = Content {
            id: self.id,
            time: self.now,
            quorum: &self.new,
            run: Some(Run {
                start: self.id,
                source: position(&self.kept),
                is_behind: self.loss().is_some_and(|(_, changes)| changes.any(matters)),
            }),
            records: &|sink| {
                self.gap.emit(
                    &self.kept.image,
                    &mut verified::with_progress(&self.kept, sink, phase),
                )
            },
        };
        for voter in &self.new.voters {
            let (dir, key) = (self.directory(voter.key.id), voter.key);
            let identity = MetaProperties::new(self.cluster_id.clone(), key.id, key.directory);
            content.write(&dir, &identity)?;
            verified::check(&dir, phase)?;
        }
        Ok(())
    }

    pub(crate) fn directory(&self, id: NodeId) -> PathBuf {
        match self.has_folders || self.new.voters.len() > 1 {
            true => self.target.join(format!("node-{id}")),
            false => self.target.clone(),
        }
    }

    /// The only voter, if it is a broker too and hands its whole log to other nodes. That move is
    /// planned, and no other node can have later changes.
    pub(crate) fn combined_node(&self) -> Option<NodeId> {
        self.owner.filter(|id| {
            matches!(&self.old.voters[..], [only] if only.key.id == *id)
                && self.kept.image.broker(*id).is_some()
                && self.new.voters.iter().all(|it| it.key.id != *id)
                && !self.kept.lacks_records
                && self.loss().is_none()
        })
    }

    /// The compared copy that is newer than the source, and its changes.
    pub(crate) fn loss(&self) -> Option<(&Path, Changes<'_>)> {
        let (path, other) = self.other.as_ref()?;
        let changes = Changes {
            before: (&self.kept.image, self.kept.provenance),
            after: (&other.image, other.provenance),
            show_secrets: false,
        };
        (recency(other) > recency(&self.kept)).then_some((path, changes))
    }
}

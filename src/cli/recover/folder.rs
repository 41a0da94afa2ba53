//! Reads the folder that `move` or `recover` has written for one node, and finds the metadata that
//! the node would lose by installing it.

use std::path::Path;

use anyhow::{Context as _, bail};
use kraftd_common::drill::is_drill_id;
use kraftd_config::moved::NodeFile;
use kraftd_core::types::format::{examples, form};
use kraftd_core::types::{NodeId, OffsetAndEpoch, ReplicaKey};
use kraftd_storage::MetaProperties;
use kraftd_storage::backup::rebuild::Quorum;
use kraftd_storage::formats::meta_properties::META_PROPERTIES_FILE;
use kraftd_storage::formats::origin_file::LogOrigin;
use kraftd_storage::listing::PARTITION_DIR;

use super::content::{counts_as_loss, last_record_position};
use crate::cli::{past, verified};
use crate::inspection::history::change::Change;
use crate::inspection::source::origin::Origin;
use crate::inspection::source::past::{At, ReplayedImage, Target};
use crate::inspection::tree::iso_time;

/// The name of the node's new config file in its folder.
pub(super) const CONFIG_FILE_NAME: &str = "server.properties";

/// The directory that `move` or `recover` has written for one node. It is verified to be complete,
/// and no node has run on it.
pub(super) struct NodeFolder<'a> {
    pub(super) path: &'a Path,
    pub(super) meta_properties: MetaProperties,
    /// Identifies the run of `move` or `recover` that has written the folder.
    pub(super) log_origin: LogOrigin,
    /// The metadata in the folder's log.
    pub(super) metadata: ReplayedImage,
    pub(super) quorum: Quorum,
    /// The node's new `server.properties`, which only `move --config` writes.
    pub(super) config: Option<NodeFile>,
}

impl<'a> NodeFolder<'a> {
    /// Reads and verifies a folder. Rejects it if it is incomplete, or if a node has run on it.
    pub(super) fn read(path: &'a Path) -> anyhow::Result<Self> {
        let name = path.display();
        let identity = MetaProperties::read(&path.join(META_PROPERTIES_FILE))?;
        let (Some(identity), Some(run)) = (identity, LogOrigin::read(&path.join(PARTITION_DIR))?)
        else {
            bail!(
                "{name} is not a complete folder written by `kraftd move` or `kraftd recover` of \
                 this release: pass the directory that the command wrote for this node, such as \
                 NEW_DIR/node-11"
            );
        };
        verified::verify_log_dir(path).with_context(|| name.to_string())?;

        let origin = Origin::Files(path.into());
        let past = past::load(&origin, None)?;
        if !is_log_untouched(&past, run) {
            bail!(
                "a node has run on {name} and changed it: pass an unmodified copy of the \
                 directory that `kraftd move` or `kraftd recover` wrote"
            );
        }

        let config_path = path.join(CONFIG_FILE_NAME);
        let file = config_path
            .exists()
            .then(|| NodeFile::read(&config_path))
            .transpose()?;
        Ok(Self {
            quorum: verified::read_quorum(&origin, &past)?,
            config: file.map(NodeFile::resolved),
            path,
            meta_properties: identity,
            log_origin: run,
            metadata: past,
        })
    }

    pub(super) fn is_drill(&self) -> bool {
        let cluster_id = self.meta_properties.cluster_id.as_deref();
        cluster_id.is_some_and(is_drill_id)
    }

    /// The replica key of node `id` in the new voter set, or `None` if it is not a voter.
    pub(super) fn voter_key(&self, id: NodeId) -> Option<ReplicaKey> {
        let mut keys = self.quorum.voters.iter().map(|voter| voter.key);
        keys.find(|key| key.id == id)
    }

    /// Describes the metadata that the node's current log in `dir` has and this folder lacks, if
    /// any. A topic that the folder lacks always counts, even if the folder's log seems newer:
    /// offsets and epochs do not show which of two conflicting logs is newer.
    pub(super) fn describe_missing(
        &self,
        dir: &Path,
        current_metadata: &ReplayedImage,
    ) -> Option<String> {
        let mut missing_topics = Vec::from_iter(current_metadata.image.topics());
        missing_topics.retain(|topic| self.metadata.image.topic_by_id(topic.id()).is_none());
        let example_names = Vec::from_iter(missing_topics.iter().take(5).map(|topic| topic.name()));

        let mut losses = Vec::new();
        if !missing_topics.is_empty() {
            let noun = form(missing_topics.len(), "topic", "topics");
            losses.push(format!(
                "the {noun} {}",
                examples(&example_names, missing_topics.len())
            ));
        }
        // Besides topics, the node's log can have newer ACLs, configs and SCRAM users.
        if self.is_behind(dir, current_metadata) {
            let time = iso_time(current_metadata.provenance.time);
            losses.push(format!("changes up to {time}"));
        }
        (!losses.is_empty()).then(|| losses.join(" and "))
    }

    /// Whether this folder lacks changes of the log in `dir`. Records without an effect, such as
    /// no-ops, do not count.
    fn is_behind(&self, dir: &Path, current_metadata: &ReplayedImage) -> bool {
        let rank = |end: OffsetAndEpoch| (end.epoch, end.offset);
        let source_end = self.log_origin.source_position;

        // A recovery makes offset and epoch jump ahead. So if the node's log comes from an earlier
        // recovery and nothing has happened since, compare the position of that recovery's source
        // instead.
        let earlier_run = LogOrigin::read(&dir.join(PARTITION_DIR)).ok().flatten();
        let current_end = match earlier_run {
            Some(run) if is_idle(dir, current_metadata, run) => run.source_position,
            _ => last_record_position(current_metadata),
        };

        rank(current_end) > rank(source_end)
            && has_changed(dir, source_end, current_metadata, counts_as_loss)
    }
}

/// Whether the log still ends where the run of `move` or `recover` has left it, which means that no
/// node has appended to it.
pub(super) fn is_log_untouched(metadata: &ReplayedImage, run: LogOrigin) -> bool {
    metadata.provenance.offset.next() == run.initial_snapshot_id.offset
}

/// Whether the quorum that `run` created has been idle: no broker has registered with it, and no
/// administrator has changed anything. Changes of brokers and partitions are ignored, because even
/// an idle quorum fences the absent brokers.
fn is_idle(dir: &Path, current_metadata: &ReplayedImage, run: LogOrigin) -> bool {
    let mut brokers = current_metadata.image.brokers().values();
    let initial_position = OffsetAndEpoch {
        offset: run.initial_snapshot_id.offset.prev(),
        epoch: run.initial_snapshot_id.epoch,
    };
    let is_relevant = |change: &Change| {
        counts_as_loss(change) && !matches!(change, Change::Broker(..) | Change::Partition(_))
    };
    brokers.all(|broker| broker.epoch.0 < run.initial_snapshot_id.offset.0)
        && !has_changed(dir, initial_position, current_metadata, is_relevant)
}

/// Whether the log in `dir` has a relevant change after the record at `baseline`. A log that lacks
/// that record counts as changed.
fn has_changed(
    dir: &Path,
    baseline: OffsetAndEpoch,
    current_metadata: &ReplayedImage,
    is_relevant: impl Fn(&Change) -> bool,
) -> bool {
    let load_target = Some(At(Target::Offset(baseline.offset)));
    match past::load(&Origin::Files(dir.into()), load_target) {
        Ok(baseline_metadata) if last_record_position(&baseline_metadata) == baseline => {
            past::changes(&baseline_metadata, current_metadata).any(is_relevant)
        }
        _ => true,
    }
}

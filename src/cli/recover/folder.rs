//! The folder that `move` or `recover` has written for one node, and what its use would lose.

use std::path::Path;

use anyhow::{Context as _, bail};
use kraftd_core::types::format::{examples, form};
use kraftd_core::types::{NodeId, OffsetAndEpoch, ReplicaKey};
use kraftd_shell::config::moved::NodeFile;
use kraftd_shell::storage::MetaProperties;
use kraftd_shell::storage::backup::rebuild::Quorum;
use kraftd_shell::storage::formats::meta_properties::META_PROPERTIES_FILE;
use kraftd_shell::storage::formats::origin_file::LogOrigin;
use kraftd_shell::storage::listing::PARTITION_DIR;

use super::content::{counts_as_loss, position};
use crate::cli::progress::phase;
use crate::cli::verified;
use crate::observer::history::change::Change;
use crate::observer::history::diff::Changes;
use crate::observer::source::origin::Origin;
use crate::observer::source::past::{At, Past, Target};
use crate::observer::tree::iso_time;

/// The name of the node's new config file in its folder.
pub(super) const NODE_FILE: &str = "server.properties";

/// A complete folder on which no node has run.
pub(super) struct Folder<'a> {
    pub(super) path: &'a Path,
    pub(super) identity: MetaProperties,
    /// Identifies the run of `move` or `recover` that has written the folder.
    pub(super) run: LogOrigin,
    /// The metadata in the folder's log.
    pub(super) past: Past,
    pub(super) quorum: Quorum,
    /// The node's new `server.properties`, which only `move --config` writes.
    pub(super) file: Option<NodeFile>,
}

impl<'a> Folder<'a> {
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
        verified::check(path, phase).with_context(|| name.to_string())?;

        let origin = Origin::Files(path.into());
        let past = origin.load(None, &mut phase("Reading"))?;
        if !is_unused(&past, run) {
            bail!(
                "a node has run on {name} and changed it: pass an unmodified copy of the \
                 directory that `kraftd move` or `kraftd recover` wrote"
            );
        }

        let file = path.join(NODE_FILE);
        let file = file.exists().then(|| NodeFile::read(&file)).transpose()?;
        Ok(Self {
            quorum: verified::quorum(&origin, &past)?,
            file: file.map(NodeFile::resolved),
            path,
            identity,
            run,
            past,
        })
    }

    /// The key of this node in the new voter set, or `None` if it is not a voter.
    pub(super) fn voter(&self, id: NodeId) -> Option<ReplicaKey> {
        let mut keys = self.quorum.voters.iter().map(|voter| voter.key);
        keys.find(|key| key.id == id)
    }

    /// Describes the metadata that the node's log in `dir` has and this folder lacks. Conflicting
    /// logs cannot be ranked by their ends, so a missing topic always counts.
    pub(super) fn describe_missing(&self, dir: &Path, current: &Past) -> Option<String> {
        let mut topics = Vec::from_iter(current.image.topics());
        topics.retain(|topic| self.past.image.topic_by_id(topic.id()).is_none());
        let names = Vec::from_iter(topics.iter().take(5).map(|topic| topic.name()));

        let mut lost = Vec::new();
        if !topics.is_empty() {
            let noun = form(topics.len(), "topic", "topics");
            lost.push(format!("the {noun} {}", examples(&names, topics.len())));
        }
        // Besides topics, the node's log can have newer ACLs, configs and SCRAM users.
        if self.is_behind(dir, current) {
            let time = iso_time(current.provenance.time);
            lost.push(format!("changes up to {time}"));
        }
        (!lost.is_empty()).then(|| lost.join(" and "))
    }

    /// Whether this folder lacks changes of the log in `dir`. Records without an effect, such as
    /// no-ops, do not count.
    fn is_behind(&self, dir: &Path, current: &Past) -> bool {
        let rank = |end: OffsetAndEpoch| (end.epoch, end.offset);
        let source = self.run.source;

        // If the log comes from an earlier recovery and nothing has happened since, its high offset
        // means nothing. It is only as new as the source of that recovery.
        let earlier_run = LogOrigin::read(&dir.join(PARTITION_DIR)).ok().flatten();
        let current_end = match earlier_run {
            Some(run) if is_idle(dir, current, run) => run.source,
            _ => position(current),
        };

        rank(current_end) > rank(source) && has_changed(dir, source, current, counts_as_loss)
    }
}

/// Whether the log still ends where `run` has left it, so that no node has appended to it.
pub(super) fn is_unused(past: &Past, run: LogOrigin) -> bool {
    past.provenance.offset.next() == run.start.offset
}

/// Whether no broker has joined the quorum of `run`, and no administrator has changed anything.
/// Such a quorum only fences the absent brokers.
fn is_idle(dir: &Path, current: &Past, run: LogOrigin) -> bool {
    let mut brokers = current.image.brokers().values();
    let start = OffsetAndEpoch {
        offset: run.start.offset.prev(),
        epoch: run.start.epoch,
    };
    let is_relevant = |change: &Change| {
        counts_as_loss(change) && !matches!(change, Change::Broker(..) | Change::Partition(_))
    };
    brokers.all(|broker| broker.epoch.0 < run.start.offset.0)
        && !has_changed(dir, start, current, is_relevant)
}

/// Whether the log has a relevant change after the record `last`. A log that lacks that record
/// counts as changed.
fn has_changed(
    dir: &Path,
    last: OffsetAndEpoch,
    current: &Past,
    is_relevant: impl Fn(&Change) -> bool,
) -> bool {
    let at = Some(At(Target::Offset(last.offset)));
    let earlier = match Origin::Files(dir.into()).load(at, &mut phase("Reading")) {
        Ok(earlier) if position(&earlier) == last => earlier,
        _ => return true,
    };

    let changes = Changes {
        before: (&earlier.image, earlier.provenance),
        after: (&current.image, current.provenance),
        show_secrets: false,
    };
    changes.any(is_relevant)
}

//! The folder that `move` or `recover` has written for one node, and what its use would lose.

use std::path::Path;

use anyhow::{Context as _, bail};
use kraftd_core::types::format::{examples, form};
use kraftd_core::types::{NodeId, OffsetAndEpoch, ReplicaKey};
use kraftd_shell::config::moved::NodeFile;
use kraftd_shell::storage::MetaProperties;
use kraftd_shell::storage::backup::rebuild::Quorum;
use kraftd_shell::storage::formats::meta_properties::META_PROPERTIES_FILE;
use kraftd_shell::storage::formats::origin_file::Run;
use kraftd_shell::storage::listing::PARTITION_DIR;

use super::content::{matters, position};
use crate::cli::progress::phase;
use crate::cli::verified;
use crate::observer::history::change::Change;
use crate::observer::history::diff::Changes;
use crate::observer::source::origin::Origin;
use crate::observer::source::past::{At, Past, Target};
use crate::observer::tree::iso_time;

/// The name of the node's new file in its folder.
pub(super) const NODE_FILE: &str = "server.properties";

/// A complete folder on which no node has run.
pub(super) struct Folder<'a> {
    pub(super) path: &'a Path,
    pub(super) identity: MetaProperties,
    pub(super) run: Run,
    pub(super) past: Past,
    pub(super) quorum: Quorum,
    pub(super) file: Option<NodeFile>,
}

impl<'a> Folder<'a> {
    pub(super) fn read(path: &'a Path) -> anyhow::Result<Self> {
        let name = path.display();
        let identity = MetaProperties::read(&path.join(META_PROPERTIES_FILE))?;
        let (Some(identity), Some(run)) = (identity, Run::read(&path.join(PARTITION_DIR))?) else {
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

    pub(super) fn voter(&self, id: NodeId) -> Option<ReplicaKey> {
        let mut keys = self.quorum.voters.iter().map(|voter| voter.key);
        keys.find(|key| key.id == id)
    }

    /// What the log in `dir` has, and this folder lacks. Logs of two histories have no order, so
    /// their topics count in any case.
    pub(super) fn lacks(&self, dir: &Path, present: &Past) -> Option<String> {
        let mut topics = Vec::from_iter(present.image.topics());
        topics.retain(|topic| self.past.image.topic_by_id(topic.id()).is_none());
        let names = Vec::from_iter(topics.iter().take(5).map(|topic| topic.name()));

        let mut lost = Vec::new();
        if !topics.is_empty() {
            let noun = form(topics.len(), "topic", "topics");
            lost.push(format!("the {noun} {}", examples(&names, topics.len())));
        }
        // Beside its topics, the log can have newer ACLs, configs and users.
        if self.is_behind(dir, present) {
            let time = iso_time(present.provenance.time);
            lost.push(format!("changes up to {time}"));
        }
        (!lost.is_empty()).then(|| lost.join(" and "))
    }

    /// A log that is further ahead only by records without effect has nothing more.
    fn is_behind(&self, dir: &Path, present: &Past) -> bool {
        let rank = |end: OffsetAndEpoch| (end.epoch, end.offset);
        let source = self.run.source;
        let run = Run::read(&dir.join(PARTITION_DIR)).ok().flatten();
        let idle = run.filter(|run| is_idle(dir, present, *run));
        rank(idle.map_or_else(|| position(present), |run| run.source)) > rank(source)
            && has_changed(dir, source, present, matters)
    }
}

pub(super) fn is_unused(past: &Past, run: Run) -> bool {
    past.provenance.offset.next() == run.start.offset
}

/// Whether no broker has joined the quorum of `run`, and no administrator has changed anything.
/// Such a quorum only fences the absent brokers.
fn is_idle(dir: &Path, present: &Past, run: Run) -> bool {
    let mut brokers = present.image.brokers().values();
    let start = OffsetAndEpoch {
        offset: run.start.offset.prev(),
        epoch: run.start.epoch,
    };
    let counts = |change: &Change| {
        matters(change) && !matches!(change, Change::Broker(..) | Change::Partition(_))
    };
    brokers.all(|broker| broker.epoch.0 < run.start.offset.0)
        && !has_changed(dir, start, present, counts)
}

/// Whether the log has a change that counts after the record `last`, or lacks that record.
fn has_changed(
    dir: &Path,
    last: OffsetAndEpoch,
    present: &Past,
    counts: impl Fn(&Change) -> bool,
) -> bool {
    let at = Some(At(Target::Offset(last.offset)));
    let then = Origin::Files(dir.into()).load(at, &mut phase("Reading"));
    then.ok()
        .filter(|then| position(then) == last)
        .is_none_or(|then| {
            let changes = Changes {
                before: (&then.image, then.provenance),
                after: (&present.image, present.provenance),
                show_secrets: false,
            };
            changes.any(counts)
        })
}

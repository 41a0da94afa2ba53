//! The folder that `move` or `recover` has written for one node, and what its use would lose.

use std::io;
use std::path::Path;

use super::ports;
use crate::cli::progress::phase;
use crate::config::moved::NodeFile;
use crate::observe::changes::Changes;
use crate::observe::iso_time;
use crate::observe::origin::Origin;
use crate::observe::past::{At, Past, Target};
use crate::storage::MetaProperties;
use crate::storage::backup::rebuild::Quorum;
use crate::storage::formats::meta_properties::META_PROPERTIES_FILE;
use crate::storage::formats::origin_file::Run;
use crate::storage::listing::PARTITION_DIR;
use crate::tools::verified;
use crate::types::format::examples;
use crate::types::{Failure, NodeId, OffsetAndEpoch, PortState, ReplicaKey};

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
    pub(super) fn read(path: &'a Path) -> Result<Self, Failure> {
        let name = path.display();
        let identity = MetaProperties::read(&path.join(META_PROPERTIES_FILE))?;
        let (Some(identity), Some(run)) = (identity, Run::read(&path.join(PARTITION_DIR))?) else {
            return Err(format!(
                "{name} is no complete folder from `kraftd move` or `kraftd recover` of this \
                 release: name the folder of this node, such as NEW_DIR/node-11"
            )
            .into());
        };
        verified::check(path, phase).map_err(|why| format!("{name}: {}", why.text))?;
        let origin = Origin::Files(path.into());
        let past = origin.load(None, &mut phase("Reading"))?;
        if !is_unused(&past, run) {
            return Err(
                format!("a node has run on {name}: name the folder as it was written").into(),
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

    /// What the log in `dir` has, and the source of this folder lacks. A log that is further ahead
    /// only by records without effect loses nothing.
    pub(super) fn lacks(&self, dir: &Path, present: &Past) -> Option<String> {
        let run = Run::read(&dir.join(PARTITION_DIR)).ok().flatten();
        let position = match run.filter(|run| is_unused(present, *run)) {
            Some(run) => run.source,
            None => OffsetAndEpoch {
                offset: present.provenance.offset,
                epoch: present.provenance.epoch,
            },
        };
        let source = self.run.source;
        if (position.epoch, position.offset) <= (source.epoch, source.offset) {
            return None;
        }
        let at = Some(At(Target::Offset(source.offset)));
        let then = Origin::Files(dir.into()).load(at, &mut phase("Reading"));
        if then.is_ok_and(|then| then.provenance.epoch == source.epoch && are_equal(&then, present))
        {
            return None;
        }
        let mut topics = Vec::from_iter(present.image.topics());
        topics.retain(|topic| self.past.image.topic_by_id(topic.id()).is_none());
        let names = Vec::from_iter(topics.iter().take(5).map(|topic| topic.name()));
        let time = iso_time(present.provenance.time);
        Some(match topics.len() {
            0 => format!("changes up to {time}"),
            count => format!(
                "changes up to {time}, with the topics {}",
                examples(&names, count)
            ),
        })
    }

    /// A broker that listens although no other voter does. It then has the old metadata, and
    /// deletes the topics that the new quorum lacks.
    pub(super) fn running_broker(
        &self,
        own: NodeId,
        file: &NodeFile,
    ) -> Result<Option<ports::Port>, Failure> {
        let first_open = |all: Vec<ports::Port>| -> Result<_, Failure> {
            let mut states =
                ports::probe(all.into_iter().filter(|(id, _)| *id != own))?.into_iter();
            let open = states.find(|(.., state)| *state == PortState::Accepts);
            Ok(open.map(|(id, address, _)| (id, address)))
        };
        let Some(broker) = first_open(ports::of_brokers(&self.past.image).collect())? else {
            return Ok(None);
        };
        let voters = ports::of_voters(&self.quorum.voters).chain(file.static_voters());
        Ok(first_open(voters.collect())?.is_none().then_some(broker))
    }
}

pub(super) fn is_unused(past: &Past, run: Run) -> bool {
    past.provenance.offset.next() == run.start.offset
}

fn are_equal(before: &Past, after: &Past) -> bool {
    let changes = Changes {
        before: (&before.image, before.provenance),
        after: (&after.image, after.provenance),
        show_secrets: false,
    };
    // The first difference ends the search.
    changes
        .each(&mut |_| Err(io::ErrorKind::Other.into()))
        .is_ok()
}

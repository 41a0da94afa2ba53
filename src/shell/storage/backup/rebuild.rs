//! Writes a log directory that consists of one snapshot, for backups and for a new quorum.

use std::path::Path;

use kraftd_core::disk::control;
use kraftd_core::raft::{ControlRecord, QuorumState, VoterNode};
use kraftd_core::records::VersionedRecord;
use kraftd_core::types::{Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey, Timestamp, Uuid};

use super::files::create_private;
use crate::storage::fault::{IoContext as _, Result};
use crate::storage::formats::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use crate::storage::formats::origin_file::Run;
use crate::storage::formats::partition_metadata::{self, PARTITION_METADATA_FILE};
use crate::storage::formats::quorum_state::{self, QUORUM_STATE_FILE};
use crate::storage::fs::{self, File, atomic};
use crate::storage::listing::PARTITION_DIR;
use crate::storage::log::segment;
use crate::storage::named::NamedPath;
use crate::storage::reader::scan::wire_records;
use crate::storage::reader::{Item, Source, Target};
use crate::storage::snapshot::{self, SnapshotWriter};

/// The quorum as the metadata files record it.
#[derive(Clone, Debug, Default)]
pub struct Quorum {
    pub kraft_version: u16,
    /// At kraft.version 0 only their ids, and none if the files do not name them.
    pub voters: Vec<VoterNode>,
    /// The epoch in `quorum-state`, which can be above that of the log.
    pub epoch: Epoch,
}

impl Quorum {
    /// The quorum after the offset `last`.
    pub fn read<'a>(path: impl Into<NamedPath<'a>>, last: Offset) -> Result<Self> {
        let source = Source::open(path)?;
        // The file is optional here, and may be damaged.
        let state = quorum_state::read(&source.dir.join(QUORUM_STATE_FILE));
        let state = state.ok().flatten().unwrap_or_default();
        let mut quorum = Self {
            epoch: state.epoch,
            ..Self::default()
        };
        quorum.set_static(&state.voters);
        let base = source.replay(Target::Offset(last))?.checkpoint();
        if let Some(file) = source.checkpoints.iter().find(|it| it.id() == base) {
            for record in snapshot::verify(file)?.control {
                quorum.apply(record);
            }
        }
        let offsets = base.unwrap_or_default().offset..=last;
        for item in source.walk_log() {
            if let (file, Item::Batch { batch, .. }) = item?
                && batch.is_control()
                && offsets.contains(&batch.base_offset())
            {
                let records = wire_records(&file.path, &batch)?.into_iter();
                records
                    .filter_map(|(_, it)| control::from_wire(it))
                    .for_each(|it| quorum.apply(it));
            }
        }
        Ok(quorum)
    }

    pub const fn is_static(&self) -> bool {
        self.kraft_version == 0
    }

    /// A voter of which only the id is known.
    pub const fn voter(id: NodeId) -> VoterNode {
        VoterNode {
            key: ReplicaKey {
                id,
                directory: Uuid::nil(),
            },
            endpoints: Vec::new(),
            kraft_versions: (0, 1),
        }
    }

    fn set_static(&mut self, ids: &[NodeId]) {
        self.voters = ids.iter().copied().map(Self::voter).collect();
    }

    fn apply(&mut self, record: ControlRecord) {
        match record {
            ControlRecord::LeaderChange { voters, .. } if self.is_static() => {
                self.set_static(&voters)
            }
            ControlRecord::LeaderChange { .. } => {}
            ControlRecord::KraftVersion(version) => self.kraft_version = version,
            ControlRecord::Voters(voters) => self.voters = voters,
        }
    }
}

/// Receives the records of a snapshot.
pub type Sink<'a> = &'a mut dyn FnMut(VersionedRecord);

/// The content of a new log directory.
pub struct Content<'a> {
    pub id: OffsetAndEpoch,
    /// The time of the newest record.
    pub time: Timestamp,
    pub quorum: &'a Quorum,
    /// `None` in a backup, which begins no new log.
    pub run: Option<Run>,
    pub records: &'a dyn Fn(Sink<'_>),
}

impl Content<'_> {
    /// Writes the directory `root` durably. Only this user can enter what it creates.
    pub fn write(&self, root: &Path, identity: &MetaProperties) -> Result<()> {
        let dir = root.join(PARTITION_DIR);
        create_private(root, None)?;
        fs::create_private_dir(&dir).context("create", &dir)?;
        self.fill(root, identity)
    }

    /// Writes the files into `root`, whose partition's directory is empty.
    pub fn fill(&self, root: &Path, identity: &MetaProperties) -> Result<()> {
        let (dir, quorum) = (root.join(PARTITION_DIR), self.quorum);
        self.run.map_or(Ok(()), |run| run.write(&dir))?;
        self.write_snapshot(&dir)?;
        let log = segment::log_path(&dir, self.id.offset);
        File::create(&log).context("create", &log)?;
        partition_metadata::write(&dir.join(PARTITION_METADATA_FILE))?;
        // Without this file, the voters would wait for each other to recover their votes.
        let state = QuorumState {
            epoch: self.id.epoch.max(quorum.epoch),
            voters: quorum.voters.iter().map(|it| it.key.id).collect(),
            kraft_version: quorum.kraft_version,
            ..QuorumState::default()
        };
        quorum_state::write(&dir.join(QUORUM_STATE_FILE), &state)?;
        atomic::sync_dir(root)?;
        // Written last: a directory with this file is complete.
        identity.write(&root.join(META_PROPERTIES_FILE))
    }

    fn write_snapshot(&self, dir: &Path) -> Result<()> {
        let control = match self.quorum.is_static() {
            true => Vec::new(),
            false => vec![
                control::to_wire(&ControlRecord::KraftVersion(self.quorum.kraft_version)),
                control::to_wire(&ControlRecord::Voters(self.quorum.voters.clone())),
            ],
        };
        let mut writer = SnapshotWriter::create(dir, self.id, self.time, self.time, &control)?;
        let mut pushed = Ok(());
        (self.records)(&mut |record| {
            if pushed.is_ok() {
                pushed = writer.push(&record);
            }
        });
        pushed.and_then(|()| writer.finish()).map(drop)
    }
}

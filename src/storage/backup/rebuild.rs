//! Writes a log directory that consists of one snapshot, for backups and for a new quorum.

use std::path::Path;

use kraftd_core::disk::control;
use kraftd_core::raft::{ControlRecord, QuorumState, VoterNode};
use kraftd_core::records::VersionedRecord;
use kraftd_core::types::{Epoch, NodeId, Offset, OffsetAndEpoch, Timestamp};

use super::files::create_private_dirs;
use crate::fault::{IoContext as _, Result};
use crate::formats::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use crate::formats::origin_file::LogOrigin;
use crate::formats::partition_metadata::{self, PARTITION_METADATA_FILE};
use crate::formats::quorum_state::{self, QUORUM_STATE_FILE};
use crate::fs::{self, File, atomic};
use crate::listing::PARTITION_DIR;
use crate::log::segment;
use crate::named::NamedPath;
use crate::reader::scan::decode_control_records;
use crate::reader::{Item, Source, Target};
use crate::snapshot::{self, SnapshotWriter};

/// The quorum as the metadata files record it.
#[derive(Clone, Debug, Default)]
pub struct Quorum {
    pub kraft_version: u16,
    /// The voters. At `kraft.version` 0 only their ids are known, and the list is empty if the
    /// files do not name them.
    pub voters: Vec<VoterNode>,
    /// The epoch in `quorum-state`, which can be higher than the last epoch in the log.
    pub epoch: Epoch,
}

impl Quorum {
    /// Reads the quorum as it was after the record at offset `last_offset`.
    pub fn read<'a>(path: impl Into<NamedPath<'a>>, last_offset: Offset) -> Result<Self> {
        let source = Source::open(path)?;

        // A static quorum lists its voters in `quorum-state`. The file may be missing or damaged.
        let state = quorum_state::read(&source.dir.join(QUORUM_STATE_FILE));
        let state = state.ok().flatten().unwrap_or_default();
        let mut quorum = Self {
            epoch: state.epoch,
            ..Self::default()
        };
        quorum.set_static_voters(&state.voters);

        // Control records override the voters from `quorum-state`. Apply the snapshot's control
        // records first, then the log's.
        let snapshot_id = source.replay(Target::Offset(last_offset))?.checkpoint();
        if let Some(file) = source
            .checkpoints
            .iter()
            .find(|file| file.id() == snapshot_id)
        {
            for record in snapshot::verify(file)?.control_records {
                quorum.apply(record);
            }
        }

        let offsets_after_snapshot = snapshot_id.unwrap_or_default().offset..=last_offset;
        for item in source.walk_log() {
            if let (file, Item::Batch { batch, .. }) = item?
                && batch.is_control()
                && offsets_after_snapshot.contains(&batch.base_offset())
            {
                for (_, record) in decode_control_records(&file.path, &batch)? {
                    if let Some(record) = control::from_wire(record) {
                        quorum.apply(record);
                    }
                }
            }
        }
        Ok(quorum)
    }

    /// Whether the voters come from `controller.quorum.voters`, and not from the log (KIP-853).
    pub const fn is_static(&self) -> bool {
        self.kraft_version == 0
    }

    fn set_static_voters(&mut self, ids: &[NodeId]) {
        self.voters = Vec::from_iter(ids.iter().copied().map(VoterNode::without_address));
    }

    fn apply(&mut self, record: ControlRecord) {
        match record {
            ControlRecord::LeaderChange { voters, .. } if self.is_static() => {
                self.set_static_voters(&voters)
            }
            ControlRecord::LeaderChange { .. } => {}
            ControlRecord::KraftVersion(version) => self.kraft_version = version,
            ControlRecord::Voters(voters) => self.voters = voters,
        }
    }
}

/// A callback that receives the records of a snapshot.
pub type RecordSink<'a> = &'a mut dyn FnMut(VersionedRecord);

/// The content of a new log directory.
pub struct NewLogDirectory<'a> {
    /// The id of the directory's only snapshot.
    pub snapshot_id: OffsetAndEpoch,
    /// The timestamp of the newest record that the snapshot covers.
    pub time: Timestamp,
    pub quorum: &'a Quorum,
    /// The content of `kraftd-origin`, which marks a log that `kraftd move` or `kraftd recover`
    /// created. `None` for a backup.
    pub origin: Option<LogOrigin>,
    /// Passes each metadata record of the snapshot to the given callback.
    pub emit_records: &'a dyn Fn(RecordSink<'_>),
}

impl NewLogDirectory<'_> {
    /// Creates the log directory `root` and writes it durably. Only this user can enter the
    /// directories that this creates.
    pub fn write(&self, root: &Path, meta_properties: &MetaProperties) -> Result<()> {
        let dir = root.join(PARTITION_DIR);
        create_private_dirs(root, None)?;
        fs::create_private_dir(&dir).context("create", &dir)?;
        self.write_files(root, meta_properties)
    }

    /// Writes the files into the log directory `root`, whose partition's directory must exist and
    /// be empty.
    pub fn write_files(&self, root: &Path, meta_properties: &MetaProperties) -> Result<()> {
        let dir = root.join(PARTITION_DIR);
        if let Some(origin) = self.origin {
            origin.write(&dir)?;
        }
        self.write_snapshot(&dir)?;
        let log = segment::log_path(&dir, self.snapshot_id.offset);
        File::create(&log).context("create", &log)?;
        partition_metadata::write(&dir.join(PARTITION_METADATA_FILE))?;

        // Write `quorum-state` too. Without it, each voter would assume that it has lost its vote,
        // and all voters would wait for each other to recover.
        let state = QuorumState {
            epoch: self.snapshot_id.epoch.max(self.quorum.epoch),
            voters: self
                .quorum
                .voters
                .iter()
                .map(|voter| voter.key.id)
                .collect(),
            kraft_version: self.quorum.kraft_version,
            ..QuorumState::default()
        };
        quorum_state::write(&dir.join(QUORUM_STATE_FILE), &state)?;

        // `meta.properties` marks the directory as complete, so all else must be durable before it.
        atomic::sync_dir(root)?;
        meta_properties.write(&root.join(META_PROPERTIES_FILE))
    }

    fn write_snapshot(&self, dir: &Path) -> Result<()> {
        let control = if self.quorum.is_static() {
            Vec::new()
        } else {
            vec![
                control::to_wire(&ControlRecord::KraftVersion(self.quorum.kraft_version)),
                control::to_wire(&ControlRecord::Voters(self.quorum.voters.clone())),
            ]
        };
        let mut writer =
            SnapshotWriter::create(dir, self.snapshot_id, self.time, self.time, &control)?;

        // The callback cannot stop the iteration, so it skips all records after an error.
        let mut push_result = Ok(());
        (self.emit_records)(&mut |record| {
            if push_result.is_ok() {
                push_result = writer.push(&record);
            }
        });
        push_result.and_then(|()| writer.finish()).map(drop)
    }
}

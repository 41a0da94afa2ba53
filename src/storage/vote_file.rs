//! The `kraftd-vote` file: a second copy of `quorum-state`, which start scripts delete, and the
//! loss that the node is recovering from.
//!
//! The file contains its own inode number and time of creation, so a start recognizes a copy of the
//! directory. Each process creates it anew and then updates it in place.

use std::fs::{File, Metadata};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use super::fault::{IoContext as _, Result};
use super::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use super::{atomic, slots};
use crate::raft::{Loss, QuorumState};
use crate::types::ids::{base64url, parse_base64url};
use crate::types::{Epoch, NodeId, Offset, ReplicaKey, Uuid};

/// Its name in the partition's directory.
pub(crate) const VOTE_FILE: &str = "kraftd-vote";

/// An empty file that shows that no other program has voted since. Java, and a kraftd that does not
/// update `kraftd-vote`, delete files with such a name when they start.
pub(crate) const GUARD_FILE: &str = "00000000000000000000.kraftd-vote.deleted";

/// The content of the file.
#[derive(Clone, Debug, Default)]
pub(crate) struct VoteCopy {
    /// Without voters and kraft.version. If the file was copied or is damaged, the loss says so.
    pub(crate) state: QuorumState,
    /// Whether the node cannot have voted later.
    pub(crate) is_current: bool,
    pub(crate) is_damaged: bool,
}

/// Reads the file in the partition's directory; `None` if it does not exist.
pub(crate) fn read(dir: &Path) -> Result<Option<VoteCopy>> {
    let path = dir.join(VOTE_FILE);
    let Some(slots) = slots::read(&path)? else {
        return Ok(None);
    };
    let own = identity(&path.metadata().context("read", &path)?, dir);
    let newest = slots.iter().max().and_then(|(_, value)| decode(value));
    let is_damaged = newest.is_none();
    let (identity, mut state) = newest.unwrap_or_default();
    if identity != own {
        state.loss = Some(Loss::Copied.after(state.loss));
    }
    Ok(Some(VoteCopy {
        state,
        // An invalid slot may have been the newer one.
        is_current: slots.len() == 2 && dir.join(GUARD_FILE).exists(),
        is_damaged,
    }))
}

/// The open file.
#[derive(Debug)]
pub(crate) struct VoteFile {
    path: PathBuf,
    file: File,
    identity: String,
    sequence: u64,
}

impl VoteFile {
    /// Replaces the file durably.
    pub(crate) fn create(dir: &Path, state: &QuorumState) -> Result<Self> {
        let path = dir.join(VOTE_FILE);
        let mut own = String::new();
        let file = atomic::replace_with(&path, |file| {
            own = identity(&file.metadata()?, dir);
            file.write_all_at(&slots::encode(0, &encode(&own, state)).repeat(2), 0)
        })?;
        // If a crash loses the guard, the next start only trusts the file less.
        let guard = dir.join(GUARD_FILE);
        if !guard.exists() {
            File::create(&guard).context("create", &guard)?;
        }
        Ok(Self {
            path,
            file,
            identity: own,
            sequence: 0,
        })
    }

    /// Updates the file durably.
    pub(crate) fn write(&mut self, state: &QuorumState) -> Result<()> {
        self.sequence += 1;
        let slot = slots::encode(self.sequence, &encode(&self.identity, state));
        self.file
            .write_all_at(&slot, slots::position(self.sequence))
            .and_then(|()| self.file.sync_data())
            .context("write", &self.path)
    }
}

/// A checksum of the ids in `meta.properties`, the inode number and the time of creation: file
/// systems reuse inode numbers, and not all know that time.
fn identity(file: &Metadata, dir: &Path) -> String {
    let created = file.created().unwrap_or(UNIX_EPOCH);
    let created = created.duration_since(UNIX_EPOCH).unwrap_or_default();
    let meta = MetaProperties::read(&dir.with_file_name(META_PROPERTIES_FILE));
    let ids = meta.ok().flatten().map_or_else(String::new, |meta| {
        let (cluster, node) = (meta.cluster_id.unwrap_or_default(), meta.node_id);
        let directory = base64url(meta.directory_id.unwrap_or_default());
        format!("{cluster} {} {directory}", node.unwrap_or(NodeId::NONE))
    });
    let ids = crc32c::crc32c(ids.as_bytes());
    format!("{ids:08x}:{}:{}", file.ino(), created.as_nanos())
}

fn encode(identity: &str, state: &QuorumState) -> String {
    let loss = match state.loss {
        None => "none".to_owned(),
        Some(Loss::Vote) => "vote".to_owned(),
        Some(Loss::Records(epoch, end)) => format!("records {epoch} {end}"),
        Some(Loss::VoteAndRecords) => "all".to_owned(),
        Some(Loss::Empty) => "empty".to_owned(),
        Some(Loss::Copied) => "copied".to_owned(),
    };
    format!(
        "{identity} {} {} {} {} {loss}",
        state.epoch,
        state.leader.unwrap_or(NodeId::NONE),
        state.voted.map_or(NodeId::NONE, |key| key.id),
        base64url(state.voted.map_or(Uuid::nil(), |key| key.directory)),
    )
}

fn decode(value: &str) -> Option<(&str, QuorumState)> {
    let words: Vec<&str> = value.split(' ').collect();
    let [identity, epoch, leader, voted, directory, loss @ ..] = &words[..] else {
        return None;
    };
    let loss = match loss {
        ["none"] => None,
        ["vote"] => Some(Loss::Vote),
        ["records", epoch, end] => {
            let (epoch, end) = (epoch.parse().ok()?, end.parse().ok()?);
            Some(Loss::Records(Epoch(epoch), Offset(end)))
        }
        ["all"] => Some(Loss::VoteAndRecords),
        ["empty"] => Some(Loss::Empty),
        ["copied"] => Some(Loss::Copied),
        _ => return None,
    };
    let node = |id: i32| (id >= 0).then_some(NodeId(id));
    let directory = parse_base64url(directory)?;
    let state = QuorumState {
        epoch: Epoch(epoch.parse().ok()?),
        leader: node(leader.parse().ok()?),
        voted: node(voted.parse().ok()?).map(|id| ReplicaKey { id, directory }),
        loss,
        ..QuorumState::default()
    };
    Some((identity, state))
}

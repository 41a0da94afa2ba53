//! The `kraftd-vote` file: a second copy of `quorum-state`, which start scripts delete, and the
//! loss that the node is recovering from. Version 2 adds the mark of two histories, version 3 a
//! mark that stops only this node, and version 4 the voter whose history this node shares. A node
//! writes the lowest version that can hold its state.
//!
//! The file contains its own inode number and time of creation, so a start recognizes a copy of the
//! directory. Each process creates it anew and then updates it in place.

use std::io;
use std::path::{Path, PathBuf};

use kraftd_core::raft::{Loss, QuorumState};
use kraftd_core::types::conflict::{HaltScope, HistoryConflict};
use kraftd_core::types::ids::{base64url, parse_base64url};
use kraftd_core::types::{Epoch, NodeId, Offset, ReplicaKey, Timestamp, Uuid};

use super::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use super::slots;
use crate::storage::fault::{IoContext as _, Result};
use crate::storage::fs::{self, File, atomic};

/// Its name in the partition's directory.
pub const VOTE_FILE: &str = "kraftd-vote";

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
    let Some(slots) = slots::read(&path, 4)? else {
        return Ok(None);
    };
    let own = File::open(&path).and_then(|file| Identity::of(&file, dir));
    let own = own.context("read", &path)?;
    let newest = slots.iter().max().and_then(|(_, value)| decode(value));
    let is_damaged = newest.is_none();
    let (identity, mut state) = newest.unwrap_or_default();
    if !own.matches(identity) {
        state.loss = Some(Loss::Copied.after(state.loss));
    }
    Ok(Some(VoteCopy {
        state,
        // An invalid slot may have been the newer one.
        is_current: slots.len() == 2 && fs::exists(&dir.join(GUARD_FILE)),
        is_damaged,
    }))
}

/// The open file.
#[derive(Debug)]
pub struct VoteFile {
    path: PathBuf,
    file: File,
    identity: String,
    sequence: u64,
}

impl VoteFile {
    /// Replaces the file durably.
    pub fn create(dir: &Path, state: &QuorumState) -> Result<Self> {
        let path = dir.join(VOTE_FILE);
        let guard = dir.join(GUARD_FILE);
        let create_guard = || match fs::exists(&guard) {
            true => Ok(()),
            false => File::create(&guard).map(drop).context("create", &guard),
        };
        // The first file must not appear without its guard: `quorum-state` may not exist yet, and a
        // start would report a lost vote. An existing file can be outdated, so its guard follows.
        if !fs::exists(&path) {
            create_guard()?;
            atomic::sync_dir(dir)?;
        }
        let mut own = String::new();
        let file = atomic::replace_with(&path, |file| {
            own = Identity::of(file, dir)?.text();
            file.write_all_at(&encode(0, &own, state).repeat(2), 0)
        })?;
        // If a crash loses the guard, the next start only trusts the file less.
        create_guard()?;
        Ok(Self {
            path,
            file,
            identity: own,
            sequence: 0,
        })
    }

    /// Updates the file durably. A loss goes to both slots: `quorum-state` does not have it, and
    /// damage in one slot must not erase it.
    pub(crate) fn write(&mut self, state: &QuorumState) -> Result<()> {
        if state.loss.is_some() || state.conflict.is_some() {
            self.write_slot(state)?;
        }
        self.write_slot(state)
    }

    fn write_slot(&mut self, state: &QuorumState) -> Result<()> {
        self.sequence += 1;
        let slot = encode(self.sequence, &self.identity, state);
        self.file
            .write_all_at(&slot, slots::position(self.sequence))
            .and_then(|()| self.file.sync_data())
            .context("write", &self.path)
    }
}

/// What a copy of the file does not keep.
struct Identity {
    /// Checksums of the cluster and node id in `meta.properties`, without and with the directory
    /// id. Some start scripts create a new directory id each time, so only older releases write
    /// the second one.
    ids: [u32; 2],
    inode: u64,
    /// Nanoseconds; 0 if unknown. File systems reuse inode numbers.
    created: i128,
}

impl Identity {
    fn of(file: &File, dir: &Path) -> io::Result<Self> {
        let meta = MetaProperties::read(&dir.with_file_name(META_PROPERTIES_FILE));
        let ids = meta.ok().flatten().map_or([0; 2], |meta| {
            let (cluster, node) = (meta.cluster_id.unwrap_or_default(), meta.node_id);
            let directory = base64url(meta.directory_id.unwrap_or_default());
            let short = format!("{cluster} {}", node.unwrap_or(NodeId::NONE));
            [&short, &format!("{short} {directory}")].map(|it| crc32c::crc32c(it.as_bytes()))
        });
        Ok(Self {
            ids,
            inode: file.metadata()?.inode,
            created: file.created_ns().unwrap_or(0),
        })
    }

    fn text(&self) -> String {
        format!("{:08x}:{}:{}", self.ids[0], self.inode, self.created)
    }

    /// A stored time of 0 is unknown: the static binary of an older release wrote no other.
    fn matches(&self, stored: &str) -> bool {
        let mut texts = self.ids.iter().flat_map(|ids| {
            [self.created, 0].map(|created| format!("{ids:08x}:{}:{created}", self.inode))
        });
        texts.any(|text| text == stored)
    }
}

fn encode(sequence: u64, identity: &str, state: &QuorumState) -> Vec<u8> {
    let loss = match state.loss {
        None => "none".to_owned(),
        Some(Loss::Vote) => "vote".to_owned(),
        Some(Loss::Records(epoch, end)) => format!("records {epoch} {end}"),
        Some(Loss::VoteAndRecords) => "all".to_owned(),
        Some(Loss::Empty) => "empty".to_owned(),
        Some(Loss::Copied) => "copied".to_owned(),
    };
    let value = format!(
        "{identity} {} {} {} {} {loss}",
        state.epoch,
        state.leader.unwrap_or(NodeId::NONE),
        state.voted.map_or(NodeId::NONE, |key| key.id),
        base64url(state.voted.map_or(Uuid::nil(), |key| key.directory)),
    );
    let Some(split) = state.conflict else {
        return slots::encode(1, sequence, &value);
    };
    let ([first, second], kept) = (split.sides, split.kept.unwrap_or(NodeId::NONE));
    let (epoch, found) = (split.epoch, split.found.0);
    let value = format!("{value} split {epoch} {found} {first} {second} {kept}");
    match split.halt_scope {
        HaltScope::Quorum => match state.history_of {
            Some(voter) => slots::encode(4, sequence, &format!("{value} shares {voter}")),
            None => slots::encode(2, sequence, &value),
        },
        HaltScope::Voter => slots::encode(3, sequence, &format!("{value} voter")),
        HaltScope::Undecided => slots::encode(3, sequence, &format!("{value} undecided")),
    }
}

fn decode(value: &str) -> Option<(&str, QuorumState)> {
    let words: Vec<&str> = value.split(' ').collect();
    let [identity, epoch, leader, voted, directory, loss @ ..] = &words[..] else {
        return None;
    };
    let node = |id: i32| (id >= 0).then_some(NodeId(id));
    let (loss, history_of) = match loss {
        [rest @ .., "shares", voter] if rest.contains(&"split") => {
            (rest, node(voter.parse().ok()?))
        }
        rest => (rest, None),
    };
    let (loss, reach) = match loss {
        [rest @ .., "voter"] if rest.contains(&"split") => (rest, HaltScope::Voter),
        [rest @ .., "undecided"] if rest.contains(&"split") => (rest, HaltScope::Undecided),
        rest => (rest, HaltScope::Quorum),
    };
    let (loss, split) = match loss {
        [loss @ .., "split", epoch, found, first, second, kept] => {
            let split = HistoryConflict {
                kept: node(kept.parse().ok()?),
                halt_scope: reach,
                epoch: Epoch(epoch.parse().ok()?),
                found: Timestamp(found.parse().ok()?),
                sides: [NodeId(first.parse().ok()?), NodeId(second.parse().ok()?)],
            };
            (loss, Some(split))
        }
        loss => (loss, None),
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
    let directory = parse_base64url(directory)?;
    let state = QuorumState {
        epoch: Epoch(epoch.parse().ok()?),
        leader: node(leader.parse().ok()?),
        voted: node(voted.parse().ok()?).map(|id| ReplicaKey { id, directory }),
        loss,
        conflict: split,
        history_of,
        ..QuorumState::default()
    };
    Some((identity, state))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    fn write_ids(root: &Path, cluster: &str, node: i32, directory: u128) {
        let meta = MetaProperties::new(cluster.into(), NodeId(node), Uuid::from_u128(directory));
        meta.write(&root.join(META_PROPERTIES_FILE)).unwrap();
    }

    fn loss(dir: &Path) -> Option<Loss> {
        read(dir).unwrap().unwrap().state.loss
    }

    #[test]
    fn new_directory_id_is_no_copy_but_another_node_or_cluster_is() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("partition");
        std::fs::create_dir(&dir).unwrap();
        write_ids(root.path(), "a", 1, 700);
        VoteFile::create(&dir, &QuorumState::default()).unwrap();
        let copied = Some(Loss::Copied);
        for (cluster, node, expected) in [("a", 1, None), ("a", 2, copied), ("b", 1, copied)] {
            write_ids(root.path(), cluster, node, 800);
            assert_eq!(loss(&dir), expected, "{cluster} {node}");
        }
    }

    #[test]
    fn loss_survives_damage_in_either_slot() {
        let dir = tempfile::tempdir().unwrap();
        let mut state = QuorumState::default();
        let mut vote = VoteFile::create(dir.path(), &state).unwrap();
        state.loss = Some(Loss::VoteAndRecords);
        for slot in 0..2 {
            vote.write(&QuorumState::default()).unwrap();
            vote.write(&state).unwrap();
            vote.file.write_all_at(b"x", slots::position(slot)).unwrap();
            assert_eq!(loss(dir.path()), state.loss, "slot {slot}");
        }
    }

    #[test]
    fn file_of_an_older_release_is_a_copy_only_if_inode_or_time_differ() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("partition");
        std::fs::create_dir(&dir).unwrap();
        write_ids(root.path(), "a", 1, 700);
        let mut vote = VoteFile::create(&dir, &QuorumState::default()).unwrap();
        let ids = format!("a 1 {}", base64url(Uuid::from_u128(700)));
        let (ids, metadata) = (
            crc32c::crc32c(ids.as_bytes()),
            std::fs::metadata(&vote.path).unwrap(),
        );
        let created = metadata.created().unwrap_or(std::time::UNIX_EPOCH);
        let created = created
            .duration_since(std::time::UNIX_EPOCH)
            .unwrap()
            .as_nanos();
        for (inode, created, expected) in [
            (metadata.ino(), created, None),
            (metadata.ino(), 0, None),
            (metadata.ino(), created + 1, Some(Loss::Copied)),
            (metadata.ino() + 1, 0, Some(Loss::Copied)),
        ] {
            vote.identity = format!("{ids:08x}:{inode}:{created}");
            vote.write(&QuorumState::default()).unwrap();
            assert_eq!(loss(&dir), expected, "{}", vote.identity);
        }
    }
}

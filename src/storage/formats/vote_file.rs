//! The `kraftd-vote` file. It has a second copy of the election state, because some start scripts
//! delete `quorum-state`. It also records whether the node has lost its vote or records and is
//! still recovering.
//!
//! A node writes the lowest format version that can hold its state:
//! * Version 2 adds a conflict between two metadata logs.
//! * Version 3 adds a conflict that halts only this node.
//! * Version 4 adds the id of a voter that has the same metadata log as this node in such a
//!   conflict.
//!
//! The file contains its own inode number and creation time, so a start recognizes a copy of the
//! directory. Each process creates the file anew and then updates it in place.

use std::io;
use std::path::{Path, PathBuf};

use kraftd_core::raft::{Loss, QuorumState};
use kraftd_core::types::conflict::{HaltScope, HistoryConflict};
use kraftd_core::types::ids::{base64url, parse_base64url};
use kraftd_core::types::{Epoch, NodeId, Offset, ReplicaKey, Timestamp, Uuid};

use super::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use super::slots;
use crate::fault::{IoContext as _, Result};
use crate::fs::{self, File, atomic};

/// The name of the file in the partition's directory.
pub const VOTE_FILE: &str = "kraftd-vote";

/// An empty marker file. While it exists, no other program has voted since `kraftd-vote` was
/// written. The Java controller and older kraftd releases do not update `kraftd-vote`, but they
/// delete this file when they start, because its name ends with `.deleted`.
pub(crate) const GUARD_FILE: &str = "00000000000000000000.kraftd-vote.deleted";

/// What a start reads from `kraftd-vote`.
#[derive(Clone, Debug, Default)]
pub(crate) struct VoteCopy {
    /// The election state, without the voters and `kraft.version`. If the file was copied or is
    /// damaged, its `loss` says so.
    pub(crate) state: QuorumState,
    /// Whether the file certainly has the node's last vote.
    pub(crate) is_current: bool,
    /// Whether no slot of the file can be read.
    pub(crate) is_damaged: bool,
}

/// Reads the file in the partition's directory; `None` if it does not exist.
pub(crate) fn read(dir: &Path) -> Result<Option<VoteCopy>> {
    let path = dir.join(VOTE_FILE);
    let Some(slots) = slots::read(&path, 4)? else {
        return Ok(None);
    };
    let identity = File::open(&path).and_then(|file| FileIdentity::of(&file, dir));
    let identity = identity.context("read", &path)?;

    let newest_slot = slots.iter().max().and_then(|(_, value)| decode(value));
    let is_damaged = newest_slot.is_none();
    let (stored_identity, mut state) = newest_slot.unwrap_or_default();

    // If the stored identity differs, this file is a copy, such as a restored backup, and the node
    // may have voted or appended since. A damaged file has no stored identity, so it counts as a
    // copy too.
    if !identity.matches(stored_identity) {
        state.loss = Some(Loss::Copied.after(state.loss));
    }

    Ok(Some(VoteCopy {
        state,
        // Both slots must be valid, because an unreadable slot may have held a newer vote.
        is_current: slots.len() == 2 && fs::exists(&dir.join(GUARD_FILE)),
        is_damaged,
    }))
}

/// The open `kraftd-vote`, which is updated in place.
#[derive(Debug)]
pub struct VoteFile {
    path: PathBuf,
    file: File,
    /// The encoded [`FileIdentity`] of the file, which each slot repeats.
    identity: String,
    sequence: u64,
}

impl VoteFile {
    /// Durably replaces the file with a new one that has `state` in both slots.
    pub fn create(dir: &Path, state: &QuorumState) -> Result<Self> {
        let path = dir.join(VOTE_FILE);
        let guard_path = dir.join(GUARD_FILE);
        let create_guard = || {
            if fs::exists(&guard_path) {
                return Ok(());
            }
            File::create(&guard_path)
                .map(drop)
                .context("create", &guard_path)
        };

        // The guard file marks `kraftd-vote` as up to date. When `kraftd-vote` is first created,
        // create the guard before it: `quorum-state` may not exist yet, so after a crash in
        // between, a start would report a lost vote. An existing `kraftd-vote` may be outdated, so
        // then create the guard only after replacing it.
        if !fs::exists(&path) {
            create_guard()?;
            atomic::sync_dir(dir)?;
        }

        let mut identity = String::new();
        let file = atomic::replace_with(&path, |file| {
            identity = FileIdentity::of(file, dir)?.encode();
            file.write_all_at(&encode(0, &identity, state).repeat(2), 0)
        })?;

        // The guard file needs no fsync: if a crash loses it, the next start merely treats
        // `kraftd-vote` as possibly outdated.
        create_guard()?;
        Ok(Self {
            path,
            file,
            identity,
            sequence: 0,
        })
    }

    /// Updates the file durably. A state with a `loss` or a `conflict` is written to both of the
    /// file's slots. No other file records those two, so damage to one slot must not erase them.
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

/// What distinguishes the original `kraftd-vote` from a copy, such as a restored backup.
struct FileIdentity {
    /// Two checksums of the ids in `meta.properties`. The first covers the cluster id and the node
    /// id. The second also covers the directory id, and only older releases stored it: some start
    /// scripts create a new directory id each time.
    id_checksums: [u32; 2],
    inode: u64,
    /// The creation time of the file in nanoseconds, or 0 if it is unknown. The inode number alone
    /// is not enough, because file systems reuse it.
    created_ns: i128,
}

impl FileIdentity {
    fn of(file: &File, dir: &Path) -> io::Result<Self> {
        let meta = MetaProperties::read(&dir.with_file_name(META_PROPERTIES_FILE));
        let id_checksums = meta.ok().flatten().map_or([0; 2], |meta| {
            let cluster = meta.cluster_id.unwrap_or_default();
            let node = meta.node_id.unwrap_or(NodeId::NONE);
            let directory = base64url(meta.directory_id.unwrap_or_default());

            let ids_without_directory = format!("{cluster} {node}");
            let ids_with_directory = format!("{ids_without_directory} {directory}");
            [ids_without_directory, ids_with_directory].map(|ids| crc32c::crc32c(ids.as_bytes()))
        });
        Ok(Self {
            id_checksums,
            inode: file.metadata()?.inode,
            created_ns: file.created_ns().unwrap_or(0),
        })
    }

    fn encode(&self) -> String {
        format!(
            "{:08x}:{}:{}",
            self.id_checksums[0], self.inode, self.created_ns
        )
    }

    /// Whether `stored_identity` is the encoded identity of this file. A stored creation time of 0
    /// matches any, because the static binary of an older release always wrote 0.
    fn matches(&self, stored_identity: &str) -> bool {
        let mut accepted_identities = self.id_checksums.iter().flat_map(|checksum| {
            [self.created_ns, 0]
                .map(|created_ns| format!("{checksum:08x}:{}:{created_ns}", self.inode))
        });
        accepted_identities.any(|text| text == stored_identity)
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

    let Some(conflict) = state.conflict else {
        return slots::encode(1, sequence, &value);
    };
    let [first_side, second_side] = conflict.sides;
    let kept_side = conflict.kept.unwrap_or(NodeId::NONE);
    let value = format!(
        "{value} split {} {} {first_side} {second_side} {kept_side}",
        conflict.epoch, conflict.found.0
    );

    match conflict.halt_scope {
        HaltScope::Quorum => match state.history_of {
            Some(voter) => slots::encode(4, sequence, &format!("{value} shares {voter}")),
            None => slots::encode(2, sequence, &value),
        },
        HaltScope::Voter => slots::encode(3, sequence, &format!("{value} voter")),
        HaltScope::Undecided => slots::encode(3, sequence, &format!("{value} undecided")),
    }
}

/// Decodes the value of a slot into the stored identity and the election state.
fn decode(value: &str) -> Option<(&str, QuorumState)> {
    let words: Vec<&str> = value.split(' ').collect();
    let [identity, epoch, leader, voted_id, directory, rest @ ..] = &words[..] else {
        return None;
    };
    let to_node_id = |id: i32| (id >= 0).then_some(NodeId(id));

    // Each newer format version appended words at the end of the line. Strip them from the end,
    // newest version first, until only the words that encode the `Loss` remain.
    let (rest, history_of) = match rest {
        [rest @ .., "shares", voter] if rest.contains(&"split") => {
            (rest, to_node_id(voter.parse().ok()?))
        }
        rest => (rest, None),
    };
    let (rest, halt_scope) = match rest {
        [rest @ .., "voter"] if rest.contains(&"split") => (rest, HaltScope::Voter),
        [rest @ .., "undecided"] if rest.contains(&"split") => (rest, HaltScope::Undecided),
        rest => (rest, HaltScope::Quorum),
    };
    let (loss, conflict) = match rest {
        [
            loss @ ..,
            "split",
            epoch,
            found_ms,
            first_side,
            second_side,
            kept_side,
        ] => {
            let conflict = HistoryConflict {
                kept: to_node_id(kept_side.parse().ok()?),
                halt_scope,
                epoch: Epoch(epoch.parse().ok()?),
                found: Timestamp(found_ms.parse().ok()?),
                sides: [
                    NodeId(first_side.parse().ok()?),
                    NodeId(second_side.parse().ok()?),
                ],
            };
            (loss, Some(conflict))
        }
        loss => (loss, None),
    };

    let loss = match loss {
        ["none"] => None,
        ["vote"] => Some(Loss::Vote),
        ["records", epoch, end] => Some(Loss::Records(
            Epoch(epoch.parse().ok()?),
            Offset(end.parse().ok()?),
        )),
        ["all"] => Some(Loss::VoteAndRecords),
        ["empty"] => Some(Loss::Empty),
        ["copied"] => Some(Loss::Copied),
        _ => return None,
    };

    let directory = parse_base64url(directory)?;
    let state = QuorumState {
        epoch: Epoch(epoch.parse().ok()?),
        leader: to_node_id(leader.parse().ok()?),
        voted: to_node_id(voted_id.parse().ok()?).map(|id| ReplicaKey { id, directory }),
        loss,
        conflict,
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

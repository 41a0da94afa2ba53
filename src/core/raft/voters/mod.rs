//! The history of the voter set and of kraft.version (KIP-853).
//!
//! A voter set takes effect as soon as its record is in the local log, committed or not.

pub(super) mod add_remove;
pub(super) mod addresses;
pub(super) mod change;
mod endpoint_check;
pub(super) mod endpoints;
mod local_entry;
pub(super) mod update;

use std::collections::BTreeSet;

use super::messages::{ControlRecord, Endpoint, VoterNode};
use crate::types::{NodeId, Offset, ReplicaKey};

/// Where this node has its current voter set from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VoterSetSource {
    /// `controller.quorum.voters`, at kraft.version 0.
    Static,
    /// The bootstrap snapshot, which other nodes cannot fetch.
    Bootstrap,
    /// A record in the log, or in a later snapshot.
    Log,
}

/// The voter sets and kraft.versions in the local log. Older ones are kept, because a truncation
/// undoes records, and a snapshot needs the state at its end offset.
#[derive(Clone, Debug, Default)]
pub(super) struct Voters {
    /// The voters in `controller.quorum.voters`. They apply while the log has no voter set.
    static_voters: Vec<VoterNode>,
    /// The offset and the voters of each VotersRecord, ascending.
    sets: Vec<(Offset, Vec<VoterNode>)>,
    /// The offset and the level of each KRaftVersionRecord, ascending.
    versions: Vec<(Offset, u16)>,
    /// Whether either list has changed since the last [`Self::take_changed`].
    has_changed: bool,
    /// The static voters whose node id two processes have used, while this node led.
    shared_ids: BTreeSet<NodeId>,
    /// Whether this node, as the leader of dynamic voters, announces its advertised address
    /// although the voter set has another one (`addresses.rs`).
    tries_advertised_address: bool,
}

impl Voters {
    /// Builds the history from the `control` records on disk, which ascend by offset.
    pub(super) fn new(
        static_voters: Vec<VoterNode>,
        control: Vec<(Offset, ControlRecord)>,
    ) -> Self {
        let mut voters = Self {
            static_voters,
            ..Self::default()
        };
        for (offset, record) in control {
            voters.apply(offset, record);
        }

        voters.has_changed = false;
        voters
    }

    /// Adds the control record at `offset`, which is -1 for the bootstrap snapshot. Records of the
    /// same kind at that offset or later are replaced.
    pub(super) fn apply(&mut self, offset: Offset, record: ControlRecord) {
        match record {
            ControlRecord::LeaderChange { .. } => {}
            ControlRecord::KraftVersion(version) => {
                self.versions.retain(|(at, _)| *at < offset);
                self.versions.push((offset, version));
                self.has_changed = true;
            }
            ControlRecord::Voters(voters) => {
                self.sets.retain(|(at, _)| *at < offset);
                self.sets.push((offset, voters));
                self.has_changed = true;
            }
        }
    }

    /// Removes the records at and after `end`, so that the voter set before them applies again.
    pub(super) fn truncate(&mut self, end: Offset) {
        let records_before = self.versions.len() + self.sets.len();
        self.versions.retain(|(at, _)| *at < end);
        self.sets.retain(|(at, _)| *at < end);
        self.has_changed |= self.versions.len() + self.sets.len() < records_before;
    }

    /// Forgets the records that later ones had already replaced at the new log start `start`.
    pub(super) fn compact(&mut self, start: Offset) {
        forget_replaced(&mut self.versions, start);
        forget_replaced(&mut self.sets, start);
    }

    /// Replaces the history by the control records of a snapshot that ends at `end`, exclusive. A
    /// snapshot without any belongs to a quorum with static voters.
    pub(super) fn restart(&mut self, end: Offset, control: Vec<ControlRecord>) {
        self.versions.clear();
        self.sets.clear();
        self.has_changed = true;

        for record in control {
            self.apply(end.prev(), record);
        }
    }

    /// Returns whether the voter set or kraft.version may have changed since the last call.
    pub(super) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    /// The voter set according to the records below `end`.
    pub(super) fn nodes_at(&self, end: Offset) -> &[VoterNode] {
        last_below(&self.sets, end).unwrap_or(&self.static_voters)
    }

    /// The kraft.version according to the records below `end`.
    pub(super) fn kraft_version_at(&self, end: Offset) -> u16 {
        last_below(&self.versions, end).copied().unwrap_or(0)
    }

    /// The newest voter set, committed or not.
    pub(super) fn nodes(&self) -> &[VoterNode] {
        self.sets
            .last()
            .map_or(&self.static_voters, |(_, voters)| voters)
    }

    /// The node ids of the newest voter set.
    pub(super) fn ids(&self) -> Vec<NodeId> {
        self.nodes().iter().map(|voter| voter.key.id).collect()
    }

    /// The newest voter set without the node `local_id`.
    pub(super) fn others(&self, local_id: NodeId) -> impl Iterator<Item = &VoterNode> {
        let voters = self.nodes().iter();
        voters.filter(move |voter| voter.key.id != local_id)
    }

    /// The newest kraft.version, committed or not.
    pub(super) fn kraft_version(&self) -> u16 {
        self.versions.last().map_or(0, |(_, version)| *version)
    }

    pub(super) fn source(&self) -> VoterSetSource {
        match self.changed_at() {
            None => VoterSetSource::Static,
            Some(offset) if offset < Offset::ZERO => VoterSetSource::Bootstrap,
            Some(_) => VoterSetSource::Log,
        }
    }

    /// The offset of the newest VotersRecord; `None` for static voters. For a voter set from a
    /// snapshot it is the snapshot's last offset, which is -1 for the bootstrap snapshot.
    pub(super) fn changed_at(&self) -> Option<Offset> {
        self.sets.last().map(|(offset, _)| *offset)
    }

    /// The voter with this node id and directory id in the newest voter set. A static voter has no
    /// directory id, and matches any.
    pub(super) fn find(&self, key: ReplicaKey) -> Option<&VoterNode> {
        find_voter(self.nodes(), key)
    }

    /// The voter with this key in the voter set according to the records below `end`.
    pub(super) fn find_at(&self, end: Offset, key: ReplicaKey) -> Option<&VoterNode> {
        find_voter(self.nodes_at(end), key)
    }

    /// Whether `key` is the only voter.
    pub(super) fn is_only(&self, key: ReplicaKey) -> bool {
        self.nodes().len() == 1 && self.find(key).is_some()
    }

    /// Whether each voter set that the log still has consists of one voter.
    pub(super) fn has_never_grown(&self) -> bool {
        self.sets.iter().all(|(_, voters)| voters.len() == 1)
    }

    /// The endpoints of the voter `id`; empty if there is no such voter.
    pub(super) fn endpoints(&self, id: NodeId) -> &[Endpoint] {
        self.nodes()
            .iter()
            .find(|voter| voter.key.id == id)
            .map_or(&[], |voter| &voter.endpoints)
    }

    /// Whether the newest voter set has both `local_key` and a node with the id `other`.
    pub(super) fn contains_both(&self, local_key: ReplicaKey, other: NodeId) -> bool {
        self.find(local_key).is_some() && self.ids().contains(&other)
    }

    /// Records that two processes use the node id of this static voter.
    pub(super) fn record_shared_id(&mut self, id: NodeId) {
        self.shared_ids.insert(id);
    }

    /// Whether two processes have used the node id of this static voter.
    pub(super) fn is_id_shared(&self, id: NodeId) -> bool {
        self.shared_ids.contains(&id)
    }

    /// Whether `ids` contains a majority of the newest voter set.
    pub(super) fn has_majority(&self, ids: &[NodeId]) -> bool {
        self.count_voters_in(ids) * 2 > self.nodes().len()
    }

    /// Whether the voters other than `excluded` are no majority of the newest voter set.
    pub(super) fn lacks_majority_without(&self, excluded: &[NodeId]) -> bool {
        let voters = self.nodes().len();
        (voters - self.count_voters_in(excluded)) * 2 <= voters
    }

    fn count_voters_in(&self, ids: &[NodeId]) -> usize {
        let voters = self.nodes().iter();
        voters.filter(|voter| ids.contains(&voter.key.id)).count()
    }
}

fn find_voter(voters: &[VoterNode], key: ReplicaKey) -> Option<&VoterNode> {
    voters.iter().find(|voter| voter.key.names(key))
}

/// The value of the last of the `records` whose offset is below `end`.
fn last_below<T>(records: &[(Offset, T)], end: Offset) -> Option<&T> {
    let (_, value) = records.iter().rev().find(|(offset, _)| *offset < end)?;
    Some(value)
}

/// Drops the `records` before the one that is in effect at offset `start`.
fn forget_replaced<T>(records: &mut Vec<(Offset, T)>, start: Offset) {
    let in_effect = records.iter().rposition(|(offset, _)| *offset < start);
    records.drain(..in_effect.unwrap_or(0));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Uuid;

    fn node(id: i32, directory: u128) -> VoterNode {
        VoterNode {
            key: ReplicaKey {
                id: NodeId(id),
                directory: Uuid::from_u128(directory),
            },
            endpoints: Vec::new(),
            kraft_versions: (0, 1),
        }
    }

    #[test]
    fn voter_matches_only_its_directory() {
        let fixed = Voters::new(vec![node(1, 0)], Vec::new());
        assert!(fixed.is_only(node(1, 5).key));
        let recorded = ControlRecord::Voters(vec![node(1, 5), node(2, 6)]);
        let voters = Voters::new(vec![node(9, 0)], vec![(Offset(-1), recorded)]);
        assert_eq!(voters.source(), VoterSetSource::Bootstrap);
        assert!(voters.find(node(1, 5).key).is_some());
        assert!(voters.find(node(1, 6).key).is_none());
        assert!(voters.find(node(9, 0).key).is_none());
        assert!(!voters.has_majority(&[NodeId(1), NodeId(9)]));
        assert!(voters.has_majority(&[NodeId(1), NodeId(2)]));
    }

    /// Voters 1, 1-2, 1-2-3 with directories by id, at offsets -1, 10 and 20; kraft.version 1.
    fn history() -> Voters {
        let set = |count| ControlRecord::Voters((1..=count).map(|id| node(id, 7)).collect());
        let control = vec![
            (Offset(-1), ControlRecord::KraftVersion(1)),
            (Offset(-1), set(1)),
            (Offset(10), set(2)),
            (Offset(20), set(3)),
        ];
        Voters::new(vec![node(9, 0)], control)
    }

    fn counts(voters: &Voters, ends: &[i64]) -> Vec<usize> {
        let count = |end: &i64| voters.nodes_at(Offset(*end)).len();
        ends.iter().map(count).collect()
    }

    #[test]
    fn voters_at_an_offset_come_from_the_last_record_below() {
        let voters = history();
        assert_eq!(
            counts(&voters, &[0, 10, 11, 20, 21, 99]),
            [1, 1, 2, 2, 3, 3]
        );
        assert_eq!(voters.changed_at(), Some(Offset(20)));
        assert_eq!(voters.kraft_version_at(Offset::ZERO), 1);
        let fixed = Voters::new(vec![node(1, 0)], Vec::new());
        assert_eq!(counts(&fixed, &[0, 99]), [1, 1]);
        assert_eq!(fixed.kraft_version_at(Offset(99)), 0);
        assert_eq!(fixed.changed_at(), None);
    }

    #[test]
    fn truncation_restores_earlier_voters() {
        let mut voters = history();
        voters.truncate(Offset(21));
        assert_eq!(voters.nodes().len(), 3);
        voters.truncate(Offset(20));
        assert_eq!(voters.nodes().len(), 2);
        voters.truncate(Offset::ZERO);
        assert_eq!(voters.nodes().len(), 1);
        assert_eq!(voters.source(), VoterSetSource::Bootstrap);
        let mut upgraded = Voters::new(vec![node(1, 0)], Vec::new());
        upgraded.apply(Offset(5), ControlRecord::KraftVersion(1));
        upgraded.apply(Offset(6), ControlRecord::Voters(vec![node(1, 7)]));
        upgraded.truncate(Offset(5));
        assert_eq!(upgraded.kraft_version(), 0);
        assert_eq!(upgraded.source(), VoterSetSource::Static);
        assert_eq!(upgraded.nodes(), [node(1, 0)]);
    }

    #[test]
    fn compaction_keeps_the_voters_valid_at_the_start() {
        let mut voters = history();
        voters.compact(Offset(20));
        assert_eq!(counts(&voters, &[20, 21]), [2, 3]);
        assert_eq!(voters.sets.len(), 2);
        voters.compact(Offset(50));
        assert_eq!((voters.sets.len(), voters.versions.len()), (1, 1));
        assert_eq!((voters.nodes().len(), voters.kraft_version()), (3, 1));
    }

    #[test]
    fn snapshot_without_voters_restores_static_voters() {
        let mut voters = history();
        voters.restart(Offset(40), vec![ControlRecord::Voters(vec![node(4, 7)])]);
        assert_eq!(voters.changed_at(), Some(Offset(39)));
        assert_eq!(voters.nodes(), [node(4, 7)]);
        voters.restart(Offset(60), Vec::new());
        assert_eq!(voters.nodes(), [node(9, 0)]);
        assert_eq!(voters.kraft_version(), 0);
    }

    #[test]
    fn election_is_lost_once_half_of_the_voters_reject() {
        for (voters, rejections, lost) in [
            (1, 0, false),
            (1, 1, true),
            (2, 1, true),
            (3, 1, false),
            (3, 2, true),
            (4, 1, false),
            (4, 2, true),
            (5, 2, false),
            (5, 3, true),
        ] {
            let nodes = (1..=voters).map(|id| node(id, 0)).collect();
            let set = Voters::new(nodes, Vec::new());
            let rejected: Vec<NodeId> = (1..=rejections).chain([77]).map(NodeId).collect();
            assert_eq!(
                set.lacks_majority_without(&rejected),
                lost,
                "{voters} {rejections}"
            );
        }
    }
}

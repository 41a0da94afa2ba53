//! The history of the voter set and kraft.version (KIP-853).
//!
//! A record counts from the moment it is in the log, committed or not.

pub(super) mod add_remove;
mod addresses;
pub(super) mod change;
mod endpoint_check;
pub(super) mod endpoints;
mod own_entry;
pub(super) mod update;

use std::collections::BTreeSet;

use super::messages::{ControlRecord, VoterNode};
use crate::types::{NodeId, Offset, ReplicaKey};

/// The origin of the voter set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// `controller.quorum.voters`, at kraft.version 0.
    Static,
    /// The bootstrap snapshot, which other nodes cannot fetch.
    Bootstrap,
    /// The log or a later snapshot.
    Log,
}

///
/// Ordered by offset, because truncation undoes records and a snapshot contains the state at its
/// end.
#[derive(Clone, Debug)]
pub(super) struct Voters {
    /// Used while there is no voter record.
    configured: Vec<VoterNode>,
    /// Offset and voters of each record, ascending.
    sets: Vec<(Offset, Vec<VoterNode>)>,
    /// Offset and kraft.version of each record, ascending.
    versions: Vec<(Offset, u16)>,
    /// Set until the next [`Self::take_changed`].
    changed: bool,
    /// Static voters whose id two processes have used.
    shared_ids: BTreeSet<NodeId>,
}

impl Voters {
    /// `control`: the control records on disk, ascending by offset.
    pub(super) fn new(configured: Vec<VoterNode>, control: Vec<(Offset, ControlRecord)>) -> Self {
        let mut voters = Self {
            configured,
            sets: Vec::new(),
            versions: Vec::new(),
            changed: false,
            shared_ids: BTreeSet::new(),
        };
        for (offset, record) in control {
            voters.apply(offset, record);
        }
        voters.changed = false;
        voters
    }

    /// Adds a control record at `offset`, -1 for the bootstrap snapshot. Replaces later records.
    pub(super) fn apply(&mut self, offset: Offset, record: ControlRecord) {
        match record {
            ControlRecord::LeaderChange { .. } => {}
            ControlRecord::KraftVersion(version) => {
                self.versions.retain(|(at, _)| *at < offset);
                self.versions.push((offset, version));
                self.changed = true;
            }
            ControlRecord::Voters(nodes) => {
                self.sets.retain(|(at, _)| *at < offset);
                self.sets.push((offset, nodes));
                self.changed = true;
            }
        }
    }

    /// Removes the records at and after `end`.
    pub(super) fn truncate(&mut self, end: Offset) {
        let before = self.versions.len() + self.sets.len();
        self.versions.retain(|(at, _)| *at < end);
        self.sets.retain(|(at, _)| *at < end);
        self.changed |= self.versions.len() + self.sets.len() < before;
    }

    /// Removes what was replaced before `start`.
    pub(super) fn compact(&mut self, start: Offset) {
        forget_older(&mut self.versions, start);
        forget_older(&mut self.sets, start);
    }

    /// Replaces the history by the control records of a snapshot that ends at `end`, exclusive. A
    /// snapshot without any belongs to a quorum with static voters.
    pub(super) fn restart(&mut self, end: Offset, control: Vec<ControlRecord>) {
        self.versions.clear();
        self.sets.clear();
        self.changed = true;
        for record in control {
            self.apply(end.prev(), record);
        }
    }

    /// Whether the voter set or kraft.version may have changed since the last call.
    pub(super) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    /// The voters according to the records below `end`.
    pub(super) fn nodes_at(&self, end: Offset) -> &[VoterNode] {
        last_below(&self.sets, end).map_or(&self.configured, |(_, nodes)| nodes)
    }

    /// See [`Self::nodes_at`].
    pub(super) fn kraft_version_at(&self, end: Offset) -> u16 {
        last_below(&self.versions, end).map_or(0, |(_, version)| *version)
    }

    pub(super) fn nodes(&self) -> &[VoterNode] {
        self.sets
            .last()
            .map_or(&self.configured, |(_, nodes)| nodes)
    }

    pub(super) fn ids(&self) -> Vec<NodeId> {
        self.nodes().iter().map(|node| node.key.id).collect()
    }

    pub(super) fn others(&self, own: NodeId) -> impl Iterator<Item = &VoterNode> {
        self.nodes().iter().filter(move |node| node.key.id != own)
    }

    pub(super) fn kraft_version(&self) -> u16 {
        self.versions.last().map_or(0, |(_, version)| *version)
    }

    pub(super) fn source(&self) -> Source {
        match self.changed_at() {
            None => Source::Static,
            Some(offset) if offset < Offset::ZERO => Source::Bootstrap,
            Some(_) => Source::Log,
        }
    }

    /// Offset of the newest voter record; for a snapshot its last offset, -1 for the bootstrap
    /// snapshot. `None` for static voters.
    pub(super) fn changed_at(&self) -> Option<Offset> {
        self.sets.last().map(|(offset, _)| *offset)
    }

    /// The voter with this key. A static voter has no directory and matches any.
    pub(super) fn find(&self, key: ReplicaKey) -> Option<&VoterNode> {
        find(self.nodes(), key)
    }

    /// The voter with this key among those as of `end`, exclusive.
    pub(super) fn find_at(&self, end: Offset, key: ReplicaKey) -> Option<&VoterNode> {
        find(self.nodes_at(end), key)
    }

    /// Whether `key` is the only voter.
    pub(super) fn is_only(&self, key: ReplicaKey) -> bool {
        self.nodes().len() == 1 && self.find(key).is_some()
    }

    /// Whether each voter set that the log still has consists of one voter.
    pub(super) fn has_never_grown(&self) -> bool {
        self.sets.iter().all(|(_, nodes)| nodes.len() == 1)
    }

    /// Empty if there is no such voter.
    pub(super) fn endpoints(&self, id: NodeId) -> &[(String, String, u16)] {
        self.nodes()
            .iter()
            .find(|node| node.key.id == id)
            .map_or(&[], |node| &node.endpoints)
    }

    /// Whether `own` and a node with the id `other` are voters.
    pub(super) fn has_both(&self, own: ReplicaKey, other: NodeId) -> bool {
        self.find(own).is_some() && self.ids().contains(&other)
    }

    /// Two processes use the id of this static voter.
    pub(super) fn note_shared(&mut self, id: NodeId) {
        self.shared_ids.insert(id);
    }

    pub(super) fn is_shared(&self, id: NodeId) -> bool {
        self.shared_ids.contains(&id)
    }

    /// Whether `granted` contains a majority of the voters.
    pub(super) fn has_majority(&self, granted: &[NodeId]) -> bool {
        self.count_in(granted) * 2 > self.nodes().len()
    }

    /// Whether no majority is left without `rejected`.
    pub(super) fn cannot_win(&self, rejected: &[NodeId]) -> bool {
        let voters = self.nodes().len();
        (voters - self.count_in(rejected)) * 2 <= voters
    }

    fn count_in(&self, ids: &[NodeId]) -> usize {
        let nodes = self.nodes().iter();
        nodes.filter(|node| ids.contains(&node.key.id)).count()
    }
}

fn find(nodes: &[VoterNode], key: ReplicaKey) -> Option<&VoterNode> {
    nodes.iter().find(|node| node.key.names(key))
}

fn last_below<T>(entries: &[(Offset, T)], end: Offset) -> Option<&(Offset, T)> {
    entries.iter().rev().find(|(at, _)| *at < end)
}

/// Drops the entries before the one that is valid at `start`.
fn forget_older<T>(entries: &mut Vec<(Offset, T)>, start: Offset) {
    let counts = entries.iter().rposition(|(at, _)| *at < start);
    entries.drain(..counts.unwrap_or(0));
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
        assert_eq!(voters.source(), Source::Bootstrap);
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
        assert_eq!(voters.source(), Source::Bootstrap);
        let mut upgraded = Voters::new(vec![node(1, 0)], Vec::new());
        upgraded.apply(Offset(5), ControlRecord::KraftVersion(1));
        upgraded.apply(Offset(6), ControlRecord::Voters(vec![node(1, 7)]));
        upgraded.truncate(Offset(5));
        assert_eq!(upgraded.kraft_version(), 0);
        assert_eq!(upgraded.source(), Source::Static);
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
            assert_eq!(set.cannot_win(&rejected), lost, "{voters} {rejections}");
        }
    }
}

//! The log directories of replicas, as positions among the directories of their brokers.
//!
//! With hundreds of brokers, nearly every partition has its own list of directory ids, but there
//! are only a few lists of positions. Positions never change, so they do not depend on the brokers'
//! registrations.

use std::sync::Arc;

use foldhash::quality::FixedState;
use indexmap::IndexMap;
use smallvec::SmallVec;
use uuid::Uuid;

/// The limit of brokers in [`KnownDirectories`]. Directories of further brokers are stored by id.
const BROKERS_MAX: usize = 10_000;
/// The limit of known directories per broker. Further directories are stored by id.
const DIRECTORIES_MAX: usize = 128;

/// The directory of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum DirectoryRef {
    /// The position among the known directories of the replica's broker.
    Position(u8),
    /// The id of a directory for which [`KnownDirectories`] had no room.
    Id(Uuid),
}

pub(super) type DirectoryRefs = SmallVec<[DirectoryRef; 3]>;

/// The directories of the replicas of a partition.
pub type Directories = SmallVec<[Uuid; 4]>;

/// The directories that replicas on each broker have had, in the order of their first use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct KnownDirectories(Arc<IndexMap<i32, SmallVec<[Uuid; 2]>, FixedState>>);

impl KnownDirectories {
    /// The compact form of a broker's directory. Adds the directory to the known ones if it is new.
    pub(super) fn intern(&mut self, broker: i32, id: Uuid) -> DirectoryRef {
        let known = self
            .0
            .get(&broker)
            .map_or(&[][..], |directories| directories);
        let position = known
            .iter()
            .position(|known_id| *known_id == id)
            .unwrap_or(known.len());
        if position == known.len() {
            if position == DIRECTORIES_MAX || (position == 0 && self.0.len() == BROKERS_MAX) {
                return DirectoryRef::Id(id);
            }
            let by_broker = Arc::make_mut(&mut self.0);
            by_broker.entry(broker).or_default().push(id);
        }
        DirectoryRef::Position(position as u8)
    }

    /// The id of the directory for which [`Self::intern`] has returned `place`, with the same
    /// broker.
    pub(super) fn id(&self, broker: i32, place: DirectoryRef) -> Uuid {
        match place {
            DirectoryRef::Position(position) => self.0[&broker][usize::from(position)],
            DirectoryRef::Id(id) => id,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_beyond_the_limits_keep_their_ids() {
        let mut known = KnownDirectories::default();
        let of_one = (0..200).map(|id| (7, id));
        let all = Vec::from_iter(of_one.chain((0..11_000).map(|broker| (broker, 5))));
        let mut place = |(broker, id): &(i32, u128)| known.intern(*broker, Uuid::from_u128(*id));
        let places = Vec::from_iter(all.iter().map(&mut place));
        assert_eq!(Vec::from_iter(all.iter().map(place)), places);
        for ((broker, id), place) in all.into_iter().zip(&places) {
            assert_eq!(known.id(broker, *place), Uuid::from_u128(id));
        }
        let whole = places.iter().filter(|it| matches!(it, DirectoryRef::Id(_)));
        assert_eq!(whole.count(), 72 + 1_000);
    }
}

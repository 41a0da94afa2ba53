//! A compact form for the log directory of a replica: its position in a list of the directories of
//! its broker.
//!
//! With hundreds of brokers, nearly every partition has a different list of directory ids, but
//! there are only a few different lists of positions. A directory keeps its position forever,
//! whatever its broker registers later.

use std::sync::Arc;

use foldhash::quality::FixedState;
use indexmap::IndexMap;
use smallvec::SmallVec;
use uuid::Uuid;

/// The maximum number of brokers in [`KnownDirectories`]. Replicas on further brokers store the
/// full directory id.
const BROKERS_MAX: usize = 10_000;
/// The maximum number of directories per broker in [`KnownDirectories`]. Replicas in further
/// directories store the full directory id.
const DIRECTORIES_MAX: usize = 128;

/// The directory of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum DirectoryRef {
    /// The position among the known directories of the replica's broker.
    Position(u8),
    /// The id of a directory for which [`KnownDirectories`] had no room.
    Id(Uuid),
}

pub(super) type DirectoryRefs = SmallVec<DirectoryRef, 3>;

/// The directories of the replicas of a partition.
pub type Directories = SmallVec<Uuid, 4>;

/// The directories that replicas on each broker have had, in the order of their first use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct KnownDirectories(Arc<IndexMap<i32, SmallVec<Uuid, 2>, FixedState>>);

impl KnownDirectories {
    /// Returns the compact form of a broker's directory id. A new directory is added to the
    /// broker's list if there is room.
    #[inline]
    pub(super) fn intern(&mut self, broker: i32, id: Uuid) -> DirectoryRef {
        let known_ids = self
            .0
            .get(&broker)
            .map_or(&[][..], |directories| directories);
        let position = known_ids
            .iter()
            .position(|known_id| *known_id == id)
            .unwrap_or(known_ids.len());
        if position == known_ids.len() {
            if position == DIRECTORIES_MAX || (position == 0 && self.0.len() == BROKERS_MAX) {
                return DirectoryRef::Id(id);
            }
            let directories_by_broker = Arc::make_mut(&mut self.0);
            directories_by_broker.entry(broker).or_default().push(id);
        }
        DirectoryRef::Position(position as u8)
    }

    /// Converts a compact `directory_ref` back to the directory id. `broker` must be the broker
    /// that was passed to [`Self::intern`].
    #[inline]
    pub(super) fn id(&self, broker: i32, directory_ref: DirectoryRef) -> Uuid {
        match directory_ref {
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

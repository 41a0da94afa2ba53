//! Places the replicas of new partitions: replicas are spread over racks and leaders over unfenced
//! brokers.
//!
//! Replicas are assigned to the racks round-robin, starting one rack further with each partition.
//! The brokers within a rack are used in the same way. After as many partitions as there are
//! unfenced brokers, the racks and the brokers are shuffled. Otherwise the same brokers would
//! follow each other in every partition, and the failure of a broker would move all its leaderships
//! to one other broker.

use std::collections::BTreeMap;

use crate::types::SplitMix;

/// The most broker ids for which a rack reserves memory in advance.
const RESERVED_BROKERS_MAX: usize = 64;

/// A broker that can get replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct UsableBroker<'a> {
    /// The node id of the broker.
    pub id: i32,
    /// The broker's rack. All brokers without one count as one further rack.
    pub rack: Option<&'a str>,
    /// Whether the broker is fenced. It then gets replicas only after the unfenced brokers of its
    /// rack, and is never the preferred leader.
    pub fenced: bool,
}

/// Why new partitions cannot be placed: Kafka's messages for `INVALID_REPLICATION_FACTOR`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PlacementError {
    #[error("Invalid replication factor 0: the replication factor must be positive.")]
    NoReplicas,
    #[error("All brokers are currently fenced, or have all their log directories cordoned.")]
    NoUnfencedBroker,
    #[error(
        "The target replication factor of {replicas} cannot be reached because only {brokers} \
         broker(s) are registered or some brokers have all their log directories cordoned."
    )]
    TooFewBrokers { replicas: usize, brokers: usize },
}

/// Returns the replicas of each of `partition_count` new partitions, the preferred leader first.
///
/// # Errors
/// If `replication_factor` is 0, no broker is unfenced, or there are fewer brokers than replicas.
pub(crate) fn place(
    rng: &mut SplitMix,
    brokers: &[UsableBroker<'_>],
    partition_count: usize,
    replication_factor: usize,
) -> Result<Vec<Vec<i32>>, PlacementError> {
    if replication_factor == 0 {
        return Err(PlacementError::NoReplicas);
    }

    let mut racks = Racks::new(rng, brokers);
    if racks.unfenced_broker_count == 0 {
        return Err(PlacementError::NoUnfencedBroker);
    }
    if replication_factor > brokers.len() {
        return Err(PlacementError::TooFewBrokers {
            replicas: replication_factor,
            brokers: brokers.len(),
        });
    }

    Ok((0..partition_count)
        .map(|_| racks.place_partition(rng, replication_factor))
        .collect())
}

/// The fenced or the unfenced brokers of one rack, in round-robin order. Placing one partition is
/// one *round*. Each round that takes brokers from this list starts one broker further.
#[derive(Default)]
struct BrokerRotation {
    ids: Vec<i32>,
    /// The index in `ids` of the first broker for the current partition.
    start_index: usize,
    /// The number of brokers taken for the current partition.
    taken_count: usize,
    /// The number of the last round (the placement of one partition) that took a broker.
    last_round: usize,
}

impl BrokerRotation {
    fn initialize(&mut self, rng: &mut SplitMix) {
        self.ids.sort_unstable();
        self.start_index = rng.below(self.ids.len() as u64) as usize;
    }

    /// Takes the next broker for this round, or returns `None` if the round has taken them all.
    fn take(&mut self, round: usize) -> Option<i32> {
        if self.ids.is_empty() {
            return None;
        }

        if self.last_round != round {
            self.last_round = round;
            self.taken_count = 0;
            self.start_index = (self.start_index + 1) % self.ids.len();
        }

        if self.taken_count == self.ids.len() {
            return None;
        }
        let id = self.ids[(self.start_index + self.taken_count) % self.ids.len()];
        self.taken_count += 1;
        Some(id)
    }
}

#[derive(Default)]
struct Rack {
    unfenced_brokers: BrokerRotation,
    fenced_brokers: BrokerRotation,
}

struct Racks {
    racks: Vec<Rack>,
    /// The indexes into `racks`, in the order in which the racks get replicas.
    order: Vec<usize>,
    /// The index in `order` of the next partition's first rack; may be one past the end.
    start_index: usize,
    /// The number of partitions that were placed since the last shuffle.
    round: usize,
    unfenced_broker_count: usize,
}

impl Racks {
    fn new(rng: &mut SplitMix, brokers: &[UsableBroker<'_>]) -> Self {
        let mut racks_by_name: BTreeMap<Option<&str>, Rack> = BTreeMap::new();
        for broker in brokers {
            let rack = racks_by_name.entry(broker.rack).or_default();
            let rotation = if broker.fenced {
                &mut rack.fenced_brokers
            } else {
                &mut rack.unfenced_brokers
            };
            if rotation.ids.is_empty() {
                rotation
                    .ids
                    .reserve(brokers.len().min(RESERVED_BROKERS_MAX));
            }
            rotation.ids.push(broker.id);
        }

        let mut racks: Vec<Rack> = racks_by_name.into_values().collect();
        for rack in &mut racks {
            rack.fenced_brokers.initialize(rng);
            rack.unfenced_brokers.initialize(rng);
        }

        Self {
            order: (0..racks.len()).collect(),
            start_index: rng.below(racks.len() as u64) as usize,
            round: 0,
            unfenced_broker_count: brokers.iter().filter(|broker| !broker.fenced).count(),
            racks,
        }
    }

    /// Places the replicas of the next partition. There must be an unfenced broker, and at least
    /// `replication_factor` brokers.
    fn place_partition(&mut self, rng: &mut SplitMix, replication_factor: usize) -> Vec<i32> {
        if self.round == self.unfenced_broker_count && self.unfenced_broker_count > 1 {
            self.shuffle(rng);
            self.round = 0;
        }
        if self.start_index == self.order.len() {
            self.start_index = 0;
        }

        let mut replica_ids = Vec::with_capacity(replication_factor.min(self.racks.len()));
        let leader_rack = self.place_leader(&mut replica_ids);

        // The leader's rack has a replica already, so the followers skip that rack once.
        let mut rack_to_skip = Some(leader_rack);
        let mut rack_index = self.start_index;
        while replica_ids.len() < replication_factor {
            if rack_to_skip == Some(rack_index) {
                rack_to_skip = None;
            } else {
                let rack = &mut self.racks[self.order[rack_index]];
                let id = rack.unfenced_brokers.take(self.round);
                replica_ids.extend(id.or_else(|| rack.fenced_brokers.take(self.round)));
            }
            rack_index = (rack_index + 1) % self.order.len();
        }

        self.round += 1;
        self.start_index += 1;
        replica_ids
    }

    /// Places the leader on the next unfenced broker. Returns the index of its rack in `order`.
    fn place_leader(&mut self, replica_ids: &mut Vec<i32>) -> usize {
        let mut rack_index = self.start_index;
        loop {
            if let Some(id) = self.racks[self.order[rack_index]]
                .unfenced_brokers
                .take(self.round)
            {
                replica_ids.push(id);
                return rack_index;
            }
            rack_index = (rack_index + 1) % self.order.len();
        }
    }

    fn shuffle(&mut self, rng: &mut SplitMix) {
        rng.shuffle(&mut self.order);
        for rack in &mut self.racks {
            rng.shuffle(&mut rack.fenced_brokers.ids);
            rng.shuffle(&mut rack.unfenced_brokers.ids);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn brokers<'a>(racks: &[(Option<&'a str>, &[i32], &[i32])]) -> Vec<UsableBroker<'a>> {
        let of = |rack, ids: &[i32], fenced| {
            let of_id = move |id: &i32| UsableBroker {
                id: *id,
                rack,
                fenced,
            };
            ids.iter().map(of_id).collect::<Vec<_>>()
        };
        let both = |(rack, unfenced, fenced): &(Option<&'a str>, &[i32], &[i32])| {
            [of(*rack, unfenced, false), of(*rack, fenced, true)].concat()
        };
        racks.iter().flat_map(both).collect()
    }

    fn placed(seed: u64, usable: &[UsableBroker<'_>], count: usize, rf: usize) -> Vec<Vec<i32>> {
        place(&mut SplitMix::new(seed), usable, count, rf).unwrap()
    }

    #[test]
    fn placement_depends_only_on_the_seed() {
        let usable = brokers(&[(None, &[0, 1, 2, 3, 4], &[])]);
        assert_eq!(placed(7, &usable, 20, 3), placed(7, &usable, 20, 3));
        assert_ne!(placed(7, &usable, 20, 3), placed(8, &usable, 20, 3));
    }

    #[test]
    fn replicas_of_a_partition_are_on_different_brokers() {
        let usable = brokers(&[
            (None, &[1, 2], &[3]),
            (Some("a"), &[10], &[11, 12]),
            (Some("b"), &[], &[20]),
        ]);
        for seed in 0..200 {
            for rf in 1..=7 {
                for replicas in placed(seed, &usable, 13, rf) {
                    let mut unique = replicas.clone();
                    unique.sort_unstable();
                    unique.dedup();
                    assert_eq!(unique.len(), rf, "seed {seed} rf {rf}: {replicas:?}");
                }
            }
        }
    }

    #[test]
    fn preferred_leader_is_unfenced() {
        let usable = brokers(&[(Some("a"), &[1], &[2]), (Some("b"), &[], &[3])]);
        for seed in 0..50 {
            for replicas in placed(seed, &usable, 10, 3) {
                assert_eq!(replicas[0], 1);
            }
        }
    }

    #[test]
    fn replicas_are_spread_over_racks() {
        let racks: [(Option<&str>, &[i32], &[i32]); 3] = [
            (Some("a"), &[1, 2, 3], &[]),
            (Some("b"), &[11, 12, 13], &[]),
            (Some("c"), &[21, 22, 23], &[]),
        ];
        let usable = brokers(&racks);
        for replicas in placed(3, &usable, 90, 3) {
            let mut racks: Vec<i32> = replicas.iter().map(|id| id / 10).collect();
            racks.sort_unstable();
            assert_eq!(racks, [0, 1, 2]);
        }
    }

    #[test]
    fn leaders_are_balanced_over_unfenced_brokers() {
        let usable = brokers(&[(None, &[0, 1, 2, 3], &[4])]);
        let mut led = [0; 4];
        for replicas in placed(5, &usable, 400, 2) {
            led[usize::try_from(replicas[0]).unwrap()] += 1;
        }
        assert_eq!(led, [100; 4]);
    }

    #[test]
    fn errors_name_the_reason() {
        let rng = &mut SplitMix::new(1);
        let two = brokers(&[(None, &[1], &[2])]);
        let cases = [
            (place(rng, &two, 1, 0), "must be positive"),
            (place(rng, &[], 1, 1), "All brokers are currently fenced"),
            (
                place(rng, &brokers(&[(None, &[], &[2])]), 1, 1),
                "currently fenced",
            ),
            (place(rng, &two, 1, 3), "only 2 broker(s) are registered"),
        ];
        for (result, part) in cases {
            let message = result.unwrap_err().to_string();
            assert!(message.contains(part), "{message}");
        }
    }
}

//! Periodic leader elections. Preferred elections return leadership to the preferred replicas.
//! Unclean elections give a leaderless partition a leader that may lack records, if its topic
//! allows it.
//!
//! A *round* is one scan of all partitions, and runs in steps. Each step checks and changes a
//! limited number of partitions. The next step follows a moment later, so that requests are handled
//! in between. The image counts the partitions that need an election, so a round ends immediately
//! if that count is 0.

use super::leaders::{ElectionType, LeaderElector};
use crate::controller::protections::{DecisionDraft, Protections};
use crate::controller::{Settings, View};
use crate::image::{Partition, ScanPosition};
use crate::types::{Instant, counted};

/// The maximum number of leader changes in one step, the same as in the Java controller.
const LEADER_CHANGES_PER_STEP_MAX: usize = 1_000;
/// The maximum number of elections that one step attempts, whether or not they change the leader.
const ELECTION_ATTEMPTS_PER_STEP_MAX: usize = 5_000;
/// The maximum number of partitions that one step checks.
const PARTITION_CHECKS_PER_STEP_MAX: usize = 100_000;
/// The interval between two steps of one scan of the partitions, as in the Java controller.
const STEP_INTERVAL_MS: u64 = 10;

/// The schedule and progress of the periodic elections of one type, preferred or unclean.
#[derive(Clone, Copy, Debug)]
pub(in crate::controller) struct ElectionRound {
    kind: ElectionType,
    due: Instant,
    position: ScanPosition,
    /// The number of leader changes so far in the current scan of all partitions.
    change_count: usize,
}

impl ElectionRound {
    /// Schedules the first elections one interval after `now`, the controller's activation time.
    pub(in crate::controller) fn new(
        kind: ElectionType,
        settings: &Settings,
        now: Instant,
    ) -> Self {
        Self {
            kind,
            due: next_round_due(kind, settings, now),
            position: ScanPosition::default(),
            change_count: 0,
        }
    }

    /// Restarts the scan of all partitions at once, unless elections of this type are disabled.
    pub(in crate::controller) fn start(&mut self, now: Instant) {
        if self.due != Instant::NEVER {
            self.due = now;
            self.position = ScanPosition::default();
        }
    }

    /// When the next step of these elections is due.
    pub(in crate::controller) const fn due(&self) -> Instant {
        self.due
    }

    /// Elects leaders for the next partitions of the current scan. Then schedules the next step or,
    /// if the scan has ended, the next scan.
    pub(in crate::controller) fn step(
        &mut self,
        view: &View<'_>,
        protections: &mut Protections,
        records: &mut DecisionDraft<'_>,
    ) {
        let is_preferred = self.kind == ElectionType::Preferred;
        if is_preferred
            && self.position == ScanPosition::default()
            && self.kind.needed_count(view.image) > 0
        {
            protections.catch_up.update_catching_up_brokers(view);
        }

        // `leader.imbalance.election.max.per.run` limits only preferred elections. A round ends
        // early when it reaches that limit.
        let changes_left = match view.settings.elections_per_run_max {
            Some(limit) if is_preferred => limit.saturating_sub(self.change_count),
            _ => usize::MAX,
        };
        let mut next_position = self.elect(
            view,
            protections,
            changes_left.min(LEADER_CHANGES_PER_STEP_MAX),
            records,
        );
        if records.len() >= changes_left {
            next_position = None;
        }

        self.change_count = next_position.map_or(0, |_| self.change_count + records.len());
        if !records.is_empty() {
            tracing::info!(
                "Elected {} ({:?})",
                counted(records.len(), "leader"),
                self.kind
            );
        }

        let now = view.now.instant;
        self.due = match next_position {
            Some(_) => now.plus_ms(STEP_INTERVAL_MS),
            None => next_round_due(self.kind, view.settings, now),
        };
        self.position = next_position.unwrap_or_default();
    }

    /// Elects up to `changes_max` leaders. Returns the position at which the next step continues,
    /// or `None` if the scan has reached the last partition.
    fn elect(
        &self,
        view: &View<'_>,
        protections: &Protections,
        changes_max: usize,
        records: &mut DecisionDraft<'_>,
    ) -> Option<ScanPosition> {
        if self.kind.needed_count(view.image) == 0 {
            return None;
        }

        let elector = LeaderElector::new(view, self.kind);
        let rules = elector.rules;
        // With `wait-for-sync`, leadership does not return to a preferred replica while its broker
        // is catching up (KIP-1358).
        let must_wait = |partition: Partition<'_>| {
            let preferred_replica = || rules.best_ranked_replica(partition.replicas(), |_| true);
            partition.leader() >= 0
                && preferred_replica()
                    .is_some_and(|id| protections.catch_up.is_catching_up(view, id))
        };
        let is_candidate = |partition| {
            self.kind.is_needed(partition) && !elector.is_futile(partition) && !must_wait(partition)
        };

        let mut attempt_count = 0;
        let image = view.image;
        image.walk(
            self.position,
            PARTITION_CHECKS_PER_STEP_MAX,
            is_candidate,
            |partition| {
                attempt_count += 1;
                let is_preferred = self.kind == ElectionType::Preferred;
                if is_preferred || elector.configs.allows_unclean(partition.topic) {
                    records.add(elector.election_change(partition));
                }
                records.len() < changes_max && attempt_count < ELECTION_ATTEMPTS_PER_STEP_MAX
            },
        )
    }
}

fn next_round_due(kind: ElectionType, settings: &Settings, now: Instant) -> Instant {
    let interval_ms = match kind {
        ElectionType::Preferred => settings.rebalance_interval_ms,
        ElectionType::Unclean => Some(settings.unclean_election_interval_ms),
    };
    interval_ms.map_or(Instant::NEVER, |interval_ms| now.plus_ms(interval_ms))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::periodic;
    use crate::controller::tests::{World, partition, partition_changes};
    use crate::image::FoundPartition;
    use crate::records::{PartitionChangeRecord, PartitionRecord};
    use crate::types::Uuid;

    const INTERVAL_MS: u64 = 5_000;

    fn on_three(leader: i32, isr: &[i32]) -> PartitionRecord {
        partition(&[1, 2, 3], isr, leader)
    }

    fn world(partitions: Vec<PartitionRecord>) -> World {
        let mut world = World::with_brokers(&[1, 2, 3]);
        world.topic("t", Uuid::from_u128(0x70), partitions);
        with_intervals(world, Some(INTERVAL_MS), INTERVAL_MS)
    }

    /// Without other periodic work.
    fn with_intervals(mut world: World, preferred: Option<u64>, unclean: u64) -> World {
        world.settings.rebalance_interval_ms = preferred;
        world.settings.unclean_election_interval_ms = unclean;
        world.settings.idle_interval_ms = 0;
        world.settings.session_timeout_ms = 1_000_000_000;
        world.reset_soft();
        world
    }

    /// Runs all steps until `end`. Returns the time and records of each.
    fn until(world: &mut World, end: u64) -> Vec<(u64, Vec<PartitionChangeRecord>)> {
        let mut steps = Vec::new();
        loop {
            let due = periodic::next_due(&world.soft);
            if due.0 > end {
                return steps;
            }
            world.now_ms = due.0;
            let records = world.rule(periodic::run);
            for record in &records {
                world.replay(record);
            }
            let changes = partition_changes(records);
            if !changes.is_empty() {
                steps.push((due.0, changes));
            }
            world.image.check().unwrap();
        }
    }

    #[test]
    fn leadership_returns_to_first_replicas_in_sync() {
        let mut world = world(vec![
            on_three(1, &[1, 2, 3]),
            on_three(2, &[1, 2, 3]),
            on_three(3, &[2, 3]),
        ]);
        let steps = until(&mut world, INTERVAL_MS);
        let [(at, changes)] = &steps[..] else {
            panic!("{steps:?}");
        };
        assert_eq!((*at, changes.len()), (INTERVAL_MS, 1));
        assert_eq!((changes[0].partition_id, changes[0].leader), (1, 1));
        assert!(until(&mut world, 3 * INTERVAL_MS).is_empty());
    }

    #[test]
    fn no_rebalancing_when_disabled() {
        let moved = world(vec![on_three(2, &[1, 2, 3])]);
        let mut world = with_intervals(moved, None, INTERVAL_MS);
        assert!(until(&mut world, 5 * INTERVAL_MS).is_empty());
    }

    #[test]
    fn large_round_is_split_into_steps() {
        let mut world = world(vec![
            on_three(2, &[1, 2, 3]);
            2 * LEADER_CHANGES_PER_STEP_MAX + 3
        ]);
        let steps = until(&mut world, 2 * INTERVAL_MS);
        let sizes: Vec<_> = steps.iter().map(|(at, it)| (*at, it.len())).collect();
        let expected = [
            (INTERVAL_MS, LEADER_CHANGES_PER_STEP_MAX),
            (INTERVAL_MS + STEP_INTERVAL_MS, LEADER_CHANGES_PER_STEP_MAX),
            (INTERVAL_MS + 2 * STEP_INTERVAL_MS, 3),
        ];
        assert_eq!(sizes, expected);
        assert_eq!(world.image.not_led_by_preferred_count(), 0);
    }

    #[test]
    fn step_without_electable_replicas_is_limited() {
        let mut world = world(vec![on_three(-1, &[]); ELECTION_ATTEMPTS_PER_STEP_MAX + 1]);
        world.config(2, "t", "unclean.leader.election.enable", "true");
        for id in 1..=3 {
            world.change(id, |it| it.fenced = 1);
        }
        world.now_ms = INTERVAL_MS;
        for expected in [
            INTERVAL_MS + STEP_INTERVAL_MS,
            2 * INTERVAL_MS + STEP_INTERVAL_MS,
        ] {
            let mut records = DecisionDraft::default();
            world.rule(|view, soft| {
                soft.unclean_elections
                    .step(view, &mut soft.protections, &mut records)
            });
            assert!(records.is_empty());
            assert_eq!(world.soft.unclean_elections.due().0, expected);
            world.now_ms = expected;
        }
    }

    #[test]
    fn walk_in_slices_visits_every_partition_once() {
        let world = world(vec![on_three(2, &[2]); 150]);
        for slice in [1, 7, 64, 1_000] {
            let mut next = Some(ScanPosition::default());
            let mut seen = Vec::new();
            while let Some(from) = next {
                next = world.image.walk(
                    from,
                    slice,
                    |_| true,
                    |FoundPartition { index: id, .. }| {
                        seen.push(id.0);
                        seen.len() % 10 != 0
                    },
                );
            }
            assert_eq!(seen, (0..150).collect::<Vec<i32>>());
        }
    }

    #[test]
    fn unclean_elections_follow_the_effective_configuration() {
        const KEY: &str = "unclean.leader.election.enable";
        let lost = || world(vec![on_three(-1, &[])]);
        assert!(until(&mut lost(), 2 * INTERVAL_MS).is_empty());

        let mut of_topic = lost();
        of_topic.config(2, "t", KEY, "true");
        let mut of_cluster = lost();
        of_cluster.config(4, "", KEY, "true");
        let mut of_controller = lost();
        of_controller.config(4, "1", KEY, "true");
        let mut of_file = lost();
        let line = (KEY.to_owned(), "true".to_owned());
        of_file.settings.static_configs.extend([line]);
        for mut world in [of_topic, of_cluster, of_controller, of_file] {
            let steps = until(&mut world, INTERVAL_MS);
            let change = &steps[0].1[0];
            assert_eq!((change.leader, &change.isr), (1, &Some(vec![1])));
            assert_eq!(change.leader_recovery_state, 1);
        }

        let mut of_another_node = lost();
        of_another_node.config(4, "2", KEY, "true");
        assert!(until(&mut of_another_node, 2 * INTERVAL_MS).is_empty());
        let mut forbidden = lost();
        forbidden.config(4, "", KEY, "true");
        forbidden.config(2, "t", KEY, "false");
        assert!(until(&mut forbidden, 2 * INTERVAL_MS).is_empty());
        // As in Java, a changed configuration applies to the next round.
        forbidden.config(2, "t", KEY, "TRUE");
        assert_eq!(until(&mut forbidden, 3 * INTERVAL_MS).len(), 1);
    }

    #[test]
    fn partitions_skipped_by_a_round_need_no_change() {
        let subsets = [
            &[][..],
            &[1],
            &[2],
            &[3],
            &[1, 2],
            &[1, 3],
            &[2, 3],
            &[1, 2, 3],
        ];
        let mut skipped = 0;
        for fenced in subsets {
            for isr in subsets {
                for leader in [-1, 1, 2, 3] {
                    let mut world = world(vec![on_three(leader, isr)]);
                    world.config(2, "t", "min.insync.replicas", "2");
                    for &id in fenced {
                        world.change(id, |it| it.fenced = 1);
                    }
                    skipped += world.rule(|view, _| {
                        let kind = ElectionType::Preferred;
                        let elections = LeaderElector::new(view, kind);
                        let found = view.image.partitions().next().unwrap();
                        if !kind.is_needed(found.state) || !elections.is_futile(found.state) {
                            return 0;
                        }
                        assert_eq!(
                            elections.election_change(found).record_without_comparison(),
                            None,
                            "{leader} {isr:?} {fenced:?}"
                        );
                        1
                    });
                }
            }
        }
        assert!(skipped > 10, "{skipped}");
    }
}

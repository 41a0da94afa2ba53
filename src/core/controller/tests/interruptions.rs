//! Work in several steps reaches its goal, whatever happens between two of its steps.

use kafka_protocol::messages::{BrokerId, ElectLeadersRequest, UnregisterBrokerRequest};

use super::{World, dir, partition, state};
use crate::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use crate::controller::{Request, periodic};
use crate::keys::{BROKER, DEMOTED};
use crate::records::PartitionRecord;
use crate::types::{NodeId, Ticket, Uuid};

const REPLICAS: [i32; 3] = [1, 2, 3];
const FIRST_TOPIC: Uuid = Uuid::from_u128(0x70);
const LAST_TOPIC: Uuid = Uuid::from_u128(0x71);
const NEW_INCARNATION: u128 = 0xb;

/// Work for broker 1.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Work {
    Fencing,
    Shutdown,
    Unfencing,
    FailedDisk,
    Registration,
    Unregistration,
    PreferredElection,
    Demotion,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Failover,
    FirstTopicDeleted,
    LastTopicDeleted,
    /// The new topic can take the place of the old one, which the work has passed already.
    FirstTopicCreatedAgain,
    SuccessorFenced,
    MinIsrRaised,
}

/// Two topics with three such partitions each. A step changes two of them.
fn cluster(each: &PartitionRecord) -> World {
    let mut world = World::with_brokers(&[2, 3]);
    world.broker(1, &[dir(1), dir(11)]);
    world.settings.changes_per_step = 2;
    world.reset_soft();
    world.topic("first", FIRST_TOPIC, vec![each.clone(); 3]);
    world.topic("last", LAST_TOPIC, vec![each.clone(); 3]);
    world
}

/// Runs one step as the node does. Returns false if nothing is due.
fn step(world: &mut World) -> bool {
    if periodic::next_due(&world.soft).0 > world.now_ms {
        return false;
    }
    if !world.soft.unfinished_requests.take_turn() {
        for record in world.rule(periodic::run) {
            world.replay(&record);
        }
    } else if let Some((_, Some(answer))) = world.step_of_work() {
        answer.unwrap();
    }

    world.image.check().unwrap();
    for found in world
        .image
        .partitions()
        .filter(|found| found.state.leader() >= 0)
    {
        let leader = world.image.broker(NodeId(found.state.leader()));
        assert!(
            leader.is_some_and(|leader| !leader.fenced),
            "{:?}",
            found.state
        );
    }
    true
}

fn finish(world: &mut World) {
    assert!((0..100).any(|_| !step(world)), "the work does not end");
}

impl Work {
    /// A cluster in which the request for this work has just been decided.
    fn start(self) -> World {
        let mut world = cluster(&match self {
            Self::Unfencing => PartitionRecord {
                eligible_leader_replicas: Some(vec![1]),
                ..partition(&REPLICAS, &[], -1)
            },
            Self::PreferredElection => partition(&REPLICAS, &REPLICAS, 2),
            _ => partition(&REPLICAS, &REPLICAS, 1),
        });
        if self == Self::Unfencing {
            world.change(1, |change| change.fenced = 1);
        }
        self.request(&mut world);
        world
    }

    fn request(self, world: &mut World) {
        let decision = match self {
            Self::Fencing => world.beat(1, |request| request.want_fence = true),
            Self::Shutdown => world.beat(1, |request| request.want_shut_down = true),
            Self::Unfencing => world.beat(1, |_| {}),
            Self::FailedDisk => world.beat(1, |request| request.offline_log_dirs = vec![dir(1)]),
            Self::Registration => {
                world.end_sessions();
                world.register(1, NEW_INCARNATION, -1)
            }
            Self::Unregistration => {
                let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(1));
                world.take(0, Request::UnregisterBroker(request))
            }
            Self::PreferredElection => {
                let request = ElectLeadersRequest::default().with_topic_partitions(None);
                world.take(2, Request::ElectLeaders(request))
            }
            Self::Demotion => return world.alter_default(DEMOTED, Some("1")),
        };
        if let Some(left) = decision.unwrap().unfinished {
            world.soft.unfinished_requests.add(Ticket(1), left);
        }
    }

    /// Whether the sender repeats its request at a new controller. The other requests have had
    /// their response, so the new controller must continue from the metadata.
    const fn is_repeated(self) -> bool {
        !matches!(self, Self::Unfencing | Self::Demotion)
    }

    fn is_done(self, world: &World) -> bool {
        let broker = world.image.broker(NodeId(1));
        let has_left = world.memberships(1) == 0;
        match self {
            Self::Fencing => has_left && broker.unwrap().fenced,
            Self::Shutdown => {
                let offset = world.soft.brokers.shutdown_offset(NodeId(1));
                has_left && offset.is_some_and(|offset| offset < world.next_offset())
            }
            Self::FailedDisk => has_left && broker.unwrap().directories == [dir(11)],
            Self::Registration => {
                has_left && broker.unwrap().incarnation.as_u128() == NEW_INCARNATION
            }
            Self::Unregistration => has_left && broker.is_none(),
            Self::Unfencing | Self::PreferredElection => {
                world.led_by(1) == world.image.partition_count()
            }
            Self::Demotion => world.led_by(1) == 0,
        }
    }

    /// A cluster for each point between two steps of the work.
    fn interrupted(self) -> Vec<World> {
        let after = |count| {
            let mut world = self.start();
            for _ in 0..count {
                assert!(step(&mut world), "{self:?} ends before its goal");
            }
            world
        };
        let worlds = (0..50).map(after).take_while(|world| !self.is_done(world));
        let worlds = Vec::from_iter(worlds);
        assert!(worlds.len() >= 2, "{self:?} must need several steps");
        worlds
    }
}

impl Event {
    fn happen(self, world: &mut World, work: Work) {
        match self {
            Self::Failover => {
                world.reset_soft();
                if work.is_repeated() {
                    work.request(world);
                }
            }
            Self::FirstTopicDeleted => world.remove_topic(FIRST_TOPIC),
            Self::LastTopicDeleted => world.remove_topic(LAST_TOPIC),
            Self::FirstTopicCreatedAgain => {
                world.remove_topic(FIRST_TOPIC);
                let mut isr = REPLICAS.to_vec();
                isr.retain(|id| world.image.is_active(*id));
                let partitions = vec![partition(&REPLICAS, &isr, isr[0]); 3];
                world.topic("first", Uuid::from_u128(0x60), partitions);
            }
            Self::SuccessorFenced => {
                world.beat(2, |request| request.want_fence = true).unwrap();
            }
            Self::MinIsrRaised => world.config(BROKER, "", "min.insync.replicas", "3"),
        }
    }
}

#[test]
fn each_work_reaches_its_goal_after_each_event_between_any_two_steps() {
    use Event::*;
    use Work::*;
    for work in [
        Fencing,
        Shutdown,
        Unfencing,
        FailedDisk,
        Registration,
        Unregistration,
        PreferredElection,
        Demotion,
    ] {
        for event in [
            Failover,
            FirstTopicDeleted,
            LastTopicDeleted,
            FirstTopicCreatedAgain,
            SuccessorFenced,
            MinIsrRaised,
        ] {
            for (steps, mut world) in work.interrupted().into_iter().enumerate() {
                event.happen(&mut world, work);
                finish(&mut world);
                if work == Demotion {
                    // A new partition can start on a demoted broker, and moves in the next scan.
                    world.now_ms += 1_000;
                    finish(&mut world);
                }

                let is_done = work.is_done(&world) && world.led_by(-1) == 0;
                assert!(
                    is_done,
                    "{work:?}, {event:?} after {steps} steps: {:#?}",
                    state(&world)
                );
            }
        }
    }
}

#[test]
fn work_for_an_old_process_leaves_the_new_one_alone() {
    use Work::{FailedDisk, Fencing, Shutdown, Unregistration};
    for work in [Fencing, Shutdown, FailedDisk, Unregistration] {
        for (steps, mut world) in work.interrupted().into_iter().enumerate() {
            world.broker(1, &[dir(1), dir(11)]);
            let offset = world.next_offset();

            finish(&mut world);
            assert_eq!(world.next_offset(), offset, "{work:?} after {steps} steps");
        }
    }
}

#[test]
fn work_for_an_unregistered_broker_ends() {
    use Work::{FailedDisk, Fencing, Shutdown, Unfencing};
    for work in [Fencing, Shutdown, FailedDisk, Unfencing] {
        for (steps, mut world) in work.interrupted().into_iter().enumerate() {
            world.unregister(1);
            let offset = world.next_offset();

            finish(&mut world);
            assert_eq!(world.next_offset(), offset, "{work:?} after {steps} steps");
        }
    }
}

#[test]
fn each_step_of_a_fencing_follows_the_current_config_for_unclean_elections() {
    for (before, after, unclean_count) in [("true", "false", 2), ("false", "true", 4)] {
        let mut world = cluster(&partition(&REPLICAS, &[1], 1));
        world.config(BROKER, "", UNCLEAN_ELECTION_CONFIG, before);
        Work::Fencing.request(&mut world);

        world.config(BROKER, "", UNCLEAN_ELECTION_CONFIG, after);
        finish(&mut world);
        assert!(Work::Fencing.is_done(&world));
        assert_eq!(world.led_by(2), unclean_count, "{before} to {after}");
    }
}

#[test]
fn demotion_follows_a_list_that_changes_during_its_scan() {
    for (list, has_rebalancing, moved_count) in [
        (None, false, 2),
        (None, true, 0),
        (Some("2"), false, 0),
        (Some("1,3"), false, 6),
    ] {
        let mut world = cluster(&partition(&REPLICAS, &REPLICAS, 1));
        world.settings.rebalance_interval_ms = has_rebalancing.then_some(300_000);
        world.reset_soft();
        Work::Demotion.request(&mut world);
        step(&mut world);
        assert_eq!(world.led_by(2), 2);

        world.alter_default(DEMOTED, list);
        finish(&mut world);
        assert_eq!(world.led_by(2), moved_count, "{list:?}, {has_rebalancing}");
    }
}

//! Scripts that interrupt each kind of long work in each way that `long_work.rs` counts. Each
//! script asserts that it reaches these events; the invariants do the rest.
//!
//! The quorum has four voters, so that it works while one is down, cut off or removed.

use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{BrokerId, DeleteTopicsRequest, TopicName, UnregisterBrokerRequest};
use kraftd_core::controller::Request;
use kraftd_core::raft::Raft;
use kraftd_harness::random_requests::SPARED;
use kraftd_storage::store::JobKind;

use super::link::{Call, Caller};
use super::long_work::{Interruption, Work};
use super::{Event, World};
use crate::clients::admin;
use crate::disk::Change;
use crate::edges::Interrupted;

/// With one partition in each slice, a change of a broker needs this many steps.
const BULK_PARTITIONS: i32 = 6;

/// About four of five crashes cut the write, so this many never all miss it.
const TRUNCATION_CRASHES_MAX: usize = 40;

/// What makes the active controller change all partitions of a broker.
#[derive(Clone, Copy, Debug)]
enum BulkCause {
    Fencing,
    ControlledShutdown,
    Unregistration,
}

fn bulk_topic() -> String {
    format!("{SPARED}bulk")
}

pub(super) fn deletion(topic: String) -> Request {
    let topic = DeleteTopicState::default().with_name(Some(TopicName(topic.into())));
    let request = DeleteTopicsRequest::default().with_topics(vec![topic]);
    Request::DeleteTopics(request.with_timeout_ms(60_000))
}

impl World {
    pub(super) fn interrupt(&mut self, scenario: Interrupted) {
        match scenario {
            Interrupted::SnapshotWrite => self.interrupt_snapshot_writes(),
            Interrupted::SnapshotTransfer => self.interrupt_snapshot_transfers(),
            Interrupted::Activation => self.interrupt_activations(),
            Interrupted::BulkChange => self.interrupt_bulk_changes(),
            Interrupted::Comparison => self.interrupt_comparisons(),
            Interrupted::Truncation => self.interrupt_a_truncation(),
        }
    }

    /// Runs `cause`, and then until it has interrupted this work in this way.
    fn expect_interruption(
        &mut self,
        work: Work,
        interruption: Interruption,
        cause: impl FnOnce(&mut Self),
    ) {
        let event = work.event(interruption).expect("a counted interruption");
        let count_before = self.counts.get(event).copied();
        cause(self);
        self.reach(event, |world| {
            world.counts.get(event).copied() > count_before
        });
    }

    /// Waits until an event of this kind is scheduled, and takes it out of the schedule. The work
    /// that it would end continues until the script schedules it again.
    fn withhold(&mut self, what: &str, is_wanted: impl Fn(&Event) -> bool) -> Event {
        self.reach(what, |world| world.events.values().any(&is_wanted));
        let mut wanted = self.events.extract_if(.., |_, event| is_wanted(event));
        wanted.next().expect("a scheduled event").1
    }

    fn withhold_snapshot_write(&mut self, at: usize) -> Event {
        let writer = (at, self.hosts[at].lives);
        self.withhold("a snapshot write", |event| {
            let Event::JobDone(at, life, kind) = *event else {
                return false;
            };
            (at, life) == writer && kind == JobKind::WriteSnapshot
        })
    }

    fn any_follower(&self) -> usize {
        (self.leader_now() + 1) % self.config.voters
    }

    /// The request reaches the leader before its next step.
    pub(super) fn request_at_once(&mut self, version: i16, request: Request) {
        let leader = self.leader_now();
        self.call_arrived(Call::new(Caller::Absent, leader, version, request));
    }

    /// Waits for a working quorum, and adds a voter again that the script has removed.
    pub(super) fn restore_quorum(&mut self) {
        self.until_leader("a leader after an interruption", None);
        self.until_progress("after an interruption", 1);
        self.until_all_follow();

        let voters = self.config.voters;
        for at in 0..voters {
            // The leader refuses the node until it has caught up.
            self.until_cluster("a running quorum", |world| world.leaders().count() == 1);
            for _ in 0..50 {
                let leader = self.leader_now();
                if self.hosts[leader].voters.contains(&self.hosts[at].key) {
                    break;
                }
                self.change_voter(leader, at);
                self.wait(200);
            }
        }
        self.reach("all voters", |world| {
            world.hosts.iter().all(|host| host.voters.len() == voters)
        });
    }

    /// Interrupts the work of the leader by an event of the quorum.
    fn interrupt_leader(&mut self, work: Work, interruption: Interruption) {
        // During its activation, the leader is not yet the active controller.
        let leads = |at: &usize| self.hosts[*at].raft().is_some_and(Raft::is_leader);
        let leader = (0..self.hosts.len()).find(leads).expect("a leader");
        let follower = (leader + 1) % self.config.voters;
        self.expect_interruption(work, interruption, |world| match interruption {
            Interruption::Crash => world.kill(leader),
            Interruption::LostLeadership => world.resign(leader),
            Interruption::VoterChange => world.change_voter(leader, follower),
            other => unreachable!("{other:?} is no event of the quorum"),
        });
    }

    /// Writes until the leader has deleted the records that this node would fetch next.
    fn leave_behind(&mut self, at: usize) {
        let leader = self.leader_now();
        while self.hosts[leader].disk.start <= self.hosts[at].disk.view.end() {
            self.write_to(leader);
            self.wait(50);
        }
    }

    fn interrupt_snapshot_writes(&mut self) {
        let work = Work::SnapshotWrite;

        // No node completes a snapshot, so the next leader keeps the log that shows the divergence.
        let voters = 0..self.config.voters;
        let writes = Vec::from_iter(voters.map(|at| self.withhold_snapshot_write(at)));
        self.interrupt_leader(work, Interruption::VoterChange);
        self.restore_quorum();

        let old_leader = self.leader_now();
        self.expect_interruption(work, Interruption::LostLeadership, |world| {
            world.isolate(old_leader);
            world.write_to(old_leader);
        });
        self.until_leader("a leader beside the isolated one", Some(old_leader));
        self.expect_interruption(work, Interruption::Truncation, Self::clear_cuts);
        writes.into_iter().for_each(|write| self.at(0, write));
        self.restore_quorum();

        // The follower's own snapshot ends before the start of its new log.
        let follower = self.any_follower();
        let write = self.withhold_snapshot_write(follower);
        self.isolate(follower);
        self.leave_behind(follower);
        self.expect_interruption(work, Interruption::ReplacedLog, Self::clear_cuts);
        self.at(0, write);
        self.restore_quorum();

        self.withhold_snapshot_write(self.leader_now());
        self.interrupt_leader(work, Interruption::Crash);
        self.restore_quorum();
    }

    /// A crash lets the disk complete a random number of calls, so not each one cuts the write.
    fn interrupt_a_truncation(&mut self) {
        const EVENT: &str = "crash during a truncation";
        for _ in 0..TRUNCATION_CRASHES_MAX {
            let old_leader = self.leader_now();
            self.isolate(old_leader);
            self.write_to(old_leader);
            self.until_leader("a leader beside the isolated one", Some(old_leader));

            self.clear_cuts();
            self.reach("a truncation", |world| {
                let oldest_write = world.hosts[old_leader].disk.open.front();
                matches!(oldest_write, Some((_, Change::Truncate(_))))
            });
            self.kill(old_leader);
            self.restore_quorum();
            if self.counts.contains_key(EVENT) {
                return;
            }
        }
        invariant!(self.counts.contains_key(EVENT), "not reached: {EVENT}");
    }

    fn interrupt_snapshot_transfers(&mut self) {
        for work in [Work::SnapshotDownload, Work::SnapshotLoad] {
            for interruption in [Interruption::NewEpoch, Interruption::Crash] {
                let follower = self.any_follower();
                self.keep_down(follower);
                self.leave_behind(follower);
                self.start_again(follower);

                let load = self.until_transferring(follower, work);
                self.expect_interruption(work, interruption, |world| match interruption {
                    Interruption::Crash => world.kill(follower),
                    _ => world.resign(world.leader_now()),
                });

                // The load lasts until the next leader has offered its own snapshot.
                if let Some(load) = load {
                    self.wait(3_000);
                    self.at(0, load);
                }
                self.restore_quorum();

                // A leader that has served a snapshot deletes no log for a minute, unless it
                // restarts.
                self.kill_all();
                self.restore_quorum();
            }
        }
    }

    /// Runs until this node has a part of the leader's snapshot on disk, or loads the snapshot.
    /// Returns the event that ends the load.
    fn until_transferring(&mut self, at: usize, work: Work) -> Option<Event> {
        if work == Work::SnapshotLoad {
            // The process is about to start.
            let loader = (at, self.hosts[at].lives + 1);
            let is_load = |event: &Event| match *event {
                Event::Loaded(at, life, _) => (at, life) == loader,
                _ => false,
            };
            return Some(self.withhold("a snapshot load", is_load));
        }

        let parts = |world: &Self| world.counts.get("part of a snapshot written").copied();
        let parts_before = parts(self);
        self.reach("a part of a snapshot", |world| {
            world.is_doing(at, work) && parts(world) > parts_before
        });
        None
    }

    /// A leader without proof of a complete log bumps the epochs of all partitions in slices.
    fn interrupt_activations(&mut self) {
        self.create_bulk_topic();
        for interruption in [
            Interruption::LostLeadership,
            Interruption::Crash,
            Interruption::VoterChange,
        ] {
            for host in &mut self.hosts {
                host.options.is_restored = true;
            }
            self.kill_all();
            self.reach("an activation", |world| {
                (0..world.hosts.len()).any(|at| world.is_doing(at, Work::Activation))
            });
            for host in &mut self.hosts {
                host.options.is_restored &= !host.is_up();
            }

            self.interrupt_leader(Work::Activation, interruption);
            self.until_leader("a leader after an activation", None);
            self.until_recovered();
            for host in &mut self.hosts {
                host.options.is_restored = false;
            }
            self.restore_quorum();
        }
    }

    /// Creates the topic unless it exists, and waits until all brokers have all its partitions.
    fn create_bulk_topic(&mut self) {
        let brokers = self.brokers.len();
        (0..brokers).for_each(|at| self.bring_back(at));
        self.until_cluster("unfenced brokers", Self::are_brokers_unfenced);

        let mut request = admin::create_on_all(&bulk_topic(), brokers);
        if let Request::CreateTopics(request) = &mut request {
            request.topics[0].num_partitions = BULK_PARTITIONS;
        }
        self.request_at_once(7, request);
        self.until_cluster("full ISRs", |world| {
            let partitions = admin::partitions(world.invariants.images.newest());
            let full = partitions.filter(|found| found.state.isr().len() == brokers);
            full.count() > BULK_PARTITIONS as usize
        });
    }

    fn interrupt_bulk_changes(&mut self) {
        let causes = [
            BulkCause::Fencing,
            BulkCause::ControlledShutdown,
            BulkCause::Unregistration,
        ];
        let interruptions = [
            Interruption::LostLeadership,
            Interruption::Crash,
            Interruption::VoterChange,
            Interruption::TopicDeletion,
            Interruption::BrokerRegistration,
        ];
        for cause in causes {
            for interruption in interruptions {
                self.create_bulk_topic();
                let broker = self.rng.faults.below(self.brokers.len() as u64) as usize;
                self.begin_bulk_change(cause, broker);
                self.interrupt_bulk_change(interruption, broker);
                self.restore_quorum();

                // Whoever leads now must complete the work, or see that it is obsolete.
                self.until_cluster("the end of the old process", |world| {
                    world.brokers[broker].session.is_none() || world.are_brokers_unfenced()
                });
            }
        }
        self.create_bulk_topic();
    }

    /// Returns between two steps of the change.
    fn begin_bulk_change(&mut self, cause: BulkCause, broker: usize) {
        match cause {
            BulkCause::Fencing => {
                self.brokers[broker].troubles.stays_down = true;
                self.stop_broker(broker, -1);
            }
            BulkCause::ControlledShutdown => self.begin_shutdown(broker),
            BulkCause::Unregistration => {
                self.brokers[broker].troubles.stays_down = true;
                self.stop_broker(broker, -1);
                let id = BrokerId(self.brokers[broker].id);
                let request = UnregisterBrokerRequest::default().with_broker_id(id);
                self.request_at_once(0, Request::UnregisterBroker(request));
            }
        }

        let leader = self.leader_now();
        let is_between_steps = |world: &Self| world.is_doing(leader, Work::BulkChange);
        self.reach("a bulk change", is_between_steps);

        // Each run interrupts the change after another step.
        let next_offset = |world: &Self| {
            let process = world.hosts[leader].process.as_ref();
            process.expect("a running leader").node.next_offset()
        };
        let goal = next_offset(self).plus(1 + self.rng.faults.below(3) as i64);
        self.reach("a further step", |world| {
            is_between_steps(world) && next_offset(world) >= goal
        });
    }

    fn interrupt_bulk_change(&mut self, interruption: Interruption, broker: usize) {
        let work = Work::BulkChange;
        match interruption {
            Interruption::TopicDeletion => self.expect_interruption(work, interruption, |world| {
                world.request_at_once(6, deletion(bulk_topic()));
            }),
            Interruption::BrokerRegistration => {
                if self.brokers[broker].session.is_some() {
                    self.stop_broker(broker, -1);
                }
                self.bring_back(broker);
                let registration = self.brokers[broker].registration(&self.settings);
                self.expect_interruption(work, interruption, |world| {
                    world.request_at_once(4, registration);
                });
            }
            _ => self.interrupt_leader(work, interruption),
        }
    }

    /// An election waits for the log of the third replica. `comparisons.rs` has the crash of the
    /// controller and the restart of a broker during such a wait.
    fn interrupt_comparisons(&mut self) {
        let order @ [first, second, third] = self.order();

        let messages = self.acknowledge_more(first);
        self.begin_a_wait(order);
        self.count_during_comparison("leadership lost during a comparison");
        self.resign(self.leader_now());
        self.until_leading(second);
        self.until_all_kept(first, &messages);

        let messages = self.acknowledge_more(first);
        self.begin_a_wait(order);
        self.count_during_comparison("unregistration during a comparison");
        let id = BrokerId(self.brokers[third].id);
        let request = UnregisterBrokerRequest::default().with_broker_id(id);
        self.request_at_once(0, Request::UnregisterBroker(request));
        self.until_leading(second);
        self.until_all_kept(first, &messages);

        // The new topic has the same name, and must not inherit the wait or its answers.
        self.acknowledge_more(first);
        self.begin_a_wait(order);
        self.count_during_comparison("topic deletion during a comparison");
        self.request_at_once(6, deletion(SPARED.to_owned()));
        self.request_at_once(7, admin::create_on_all(SPARED, self.brokers.len()));
        self.wait(self.settings.log_comparison_ms + 1_000);
        self.until_in_sync();
    }

    fn count_during_comparison(&mut self, event: &'static str) {
        let (_, partition) = self.partition();
        invariant!(partition.leader() < 0, "not reached: {event}");
        self.count(event);
    }
}

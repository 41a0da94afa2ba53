//! Scenarios at the edge of an exception of an invariant, which random faults rarely reach.

use kraftd_core::controller::Request;
use kraftd_core::image::{ConfigResource, Partition};
use kraftd_core::types::NodeId;
use kraftd_harness::random_requests::SPARED;

use super::World;
use super::illness::{HUNG, Illness};
use super::link::{Call, Caller};
use crate::brokers::FIRST;
use crate::brokers::broker::Stage;
use crate::clients::admin;
use crate::edges::Edge;
use crate::invariants::{messages_never_lost, shutdowns_guarded, writes_survive};

impl World {
    pub(super) fn edge(&mut self, edge: Edge) {
        self.until_all_follow();
        if edge.has_brokers() {
            self.until_cluster("unfenced brokers", Self::are_brokers_unfenced);
            self.administer(7, admin::create_on_all(SPARED, self.brokers.len()));
            self.until_in_sync();
        }
        match edge {
            Edge::RepeatedRegistration => self.register_before_shutdowns(),
            Edge::SecondProcess => self.run_a_second_process(),
            Edge::LargeDeletion => self.fail_over_in_a_deletion(),
            Edge::OptOut => self.opt_out_while_offline(),
            Edge::PastRuns => self.elect_after_random_histories(),
            Edge::WholePowerCut => self.play_whole_power_cuts(),
            Edge::UnawareVoter => self.lose_the_leader_of_a_new_voter(),
            Edge::OwnWrites => self.read_own_writes(),
            Edge::IsrSlices => self.interrupt_isr_slices(),
            Edge::LastPeriod => self.keep_the_last_period(),
            Edge::LongUselessResponses => self.replace_leaders_with_useless_responses(),
            Edge::LongAdvice => self.watch_without_troubles(),
            Edge::LateBrokers => self.find_the_leader_late(),
            Edge::StopOfEverything => self.stop_everything(),
            Edge::UntestedAddresses => self.advertise_untested_addresses(),
            Edge::HeldBrokers => self.hold_brokers(),
            Edge::LateElr => self.enable_elr_while_offline(),
            Edge::Backlogs => self.wait_during_backlogs(),
            Edge::BestReplica => self.elect_the_best_replica(),
            Edge::DoubtedSnapshot => self.crash_with_a_doubted_snapshot(),
            Edge::FarHungLeader => self.hang_a_far_leader(),
            Edge::AfterUncleanElection => self.crash_after_unclean_elections(),
            Edge::SlowSurvivor => self.leave_a_slow_voter_alone(),
            Edge::Interrupted(scenario) => self.interrupt(scenario),
            Edge::Ward(scenario) => self.ward(scenario),
            Edge::Comparison(scenario) => self.comparison(scenario),
            Edge::LoadingBrokers => self.load_after_a_power_cut(),
            Edge::Proofs => crate::proofs::check(&mut self.queries.rng, &mut self.counts),
        }
    }

    pub(super) fn until_counted(&mut self, event: &'static str) {
        self.reach(event, |it| it.counts.contains_key(event));
    }

    pub(super) fn until_partition(&mut self, what: &str, holds: impl Fn(Partition<'_>) -> bool) {
        self.until_cluster(what, |world| {
            admin::partitions(world.invariants.images.newest()).any(|it| holds(it.state))
        });
    }

    /// Starts all brokers, and leaves time for heartbeats and messages.
    pub(super) fn until_in_sync(&mut self) {
        let count = self.brokers.len();
        (0..count).for_each(|at| self.bring_back(at));
        self.until_partition("a full ISR", |it| it.isr().len() == count);
        self.wait(1_000);
    }

    pub(super) fn bring_back(&mut self, at: usize) {
        self.brokers[at].troubles.stays_down = false;
        self.start_broker(at);
    }

    pub(super) fn begin_shutdown(&mut self, at: usize) {
        let broker = &mut self.brokers[at];
        broker.troubles.stays_down = true;
        broker.session.as_mut().expect("a process").stage = Stage::ShuttingDown;
    }

    pub(super) fn shut_down(&mut self, at: usize) {
        self.begin_shutdown(at);
        self.reach("a shutdown", |it| it.brokers[at].session.is_none());
    }

    fn register_before_shutdowns(&mut self) {
        for is_other in [false, true].repeat(3) {
            for round in 0..100 {
                if round == 2 {
                    self.begin_shutdown(0);
                }
                let mut request = self.brokers[1].registration(&self.settings);
                if is_other && let Request::BrokerRegistration(it) = &mut request {
                    it.incarnation_id = self.rng.brokers.uuid();
                }
                self.call(Call::new(Caller::Absent, self.leader_now(), 4, request));
                self.wait(5);
            }
            self.reach("a shutdown", |it| it.brokers[0].session.is_none());
            self.until_in_sync();
        }
        self.until_counted(shutdowns_guarded::EXCUSED);

        // The other process has stopped, but its finding stays for half a minute. An operator who
        // follows after this script must not meet it, because nothing is left to do.
        self.wait(35_000);
    }

    /// The leader's clock steps back, so its snapshot seems older than the log of a follower.
    fn crash_with_a_doubted_snapshot(&mut self) {
        let leader = self.leader_now();
        let has_voted = |at: &usize| {
            let mut state = self.hosts[*at].disk.state.iter();
            *at != leader && state.any(|it| it.voted.is_some())
        };
        let voter = (0..self.config.voters).find(has_voted).expect("a vote");
        self.keep_down(voter);
        self.hosts[leader].setup.wall_error_ms = -3_600_000;
        self.wall_clock.has_stepped = true;
        while self.hosts[leader].disk.start <= self.hosts[voter].disk.view.end().plus(20) {
            self.write_to(leader);
            self.wait(50);
        }
        self.start_again(voter);
        self.reach("a download", |it| {
            let disk = &it.hosts[voter].disk;
            disk.snapshots
                .iter()
                .any(|id| id.offset > disk.durable.end())
        });
        self.hosts[voter].disk.memory.stop_after_rename(0, 2);
        self.until_counted(writes_survive::EXCUSED);
        self.hosts[leader].setup.wall_error_ms = 0;
    }

    /// The observer and the other voter are a majority of the new voters, but only the latter has
    /// fetched the record that says so. The leader's host dies without closing a connection.
    fn lose_the_leader_of_a_new_voter(&mut self) {
        let leader = self.leader_now();
        let (follower, added) = (1 - leader, 2);
        let knows_addition = |world: &Self, at: usize| world.hosts[at].voters.len() == 3;

        // The leader adds only an observer that has caught up.
        let has_added = (0..50).any(|_| {
            self.change_voter(leader, added);
            self.run_until(self.now + 200, |world| knows_addition(world, leader))
        });
        self.cuts[leader][added] = true;
        self.reach("the addition at the follower", |world| {
            knows_addition(world, follower)
        });
        self.isolate(leader);
        invariant!(has_added, "not reached: the addition of a voter");
        if !knows_addition(self, added) {
            self.count("voter unaware of its addition");
        }

        self.until_leader("a leader of the new voters", Some(leader));
        self.clear_cuts();
    }

    fn hang_a_far_leader(&mut self) {
        let leader = self.leader_now();
        let illness = Illness {
            delay_ms: 300,
            ..Illness::of_disk(HUNG)
        };
        self.set_illness(leader, illness);
        self.expect_handover(leader);
    }

    /// One crash may lose messages before the ISR has had its minimum again, but not afterwards.
    fn crash_after_unclean_elections(&mut self) {
        self.elect_uncleanly();
        self.crash_last_replica();
        self.until_counted(messages_never_lost::EXCUSED);
        self.until_in_sync();
        self.elect_uncleanly();
        self.until_in_sync();
        (1..self.brokers.len()).for_each(|at| self.shut_down(at));
        self.crash_last_replica();
        self.until_in_sync();
    }

    pub(super) fn set_unclean_elections(&mut self, value: Option<&str>) {
        let topic = ConfigResource::topic(SPARED);
        let (version, request) = admin::change(&topic, [(admin::UNCLEAN, value)]);
        self.administer(version, request);
        self.wait(100);
    }

    /// All brokers stop cleanly, and the first one returns.
    fn elect_uncleanly(&mut self) {
        self.until_cluster("a message", |it| {
            let mut replicas = it.brokers[0].replicas.keys();
            replicas.any(|key| it.invariants.messages.count(*key) > 0)
        });
        (0..self.brokers.len()).for_each(|at| self.shut_down(at));
        self.set_unclean_elections(Some("true"));
        self.bring_back(0);
        self.until_partition("an unclean election", |it| it.leader() == FIRST);
    }

    fn crash_last_replica(&mut self) {
        self.set_unclean_elections(None);
        let broker = &mut self.brokers[0];
        for (key, replica) in &mut broker.replicas {
            replica.truncate(0);
            self.invariants
                .messages
                .tail_lost(*key, FIRST, broker.life, &[]);
        }
        self.stop_broker(0, -1);
        for is_fenced in [true, false] {
            self.reach("a restart", |it| {
                let broker = it.invariants.images.newest().broker(NodeId(FIRST));
                broker.is_some_and(|it| it.fenced == is_fenced)
            });
        }
    }

    fn leave_a_slow_voter_alone(&mut self) {
        let (leader, voters) = (self.leader_now(), self.config.voters);
        let survivor = (leader + 1) % voters;
        self.set_illness(survivor, Illness::of_disk(1_500));
        self.watch_readiness(2_000);
        for at in (0..voters).filter(|at| *at != survivor) {
            self.keep_down(at);
        }
        self.watch_readiness(20_000);
    }
}

//! Whole power cuts with the default wait: hosts that boot apart, holes in logs, and changes during
//! the wait. The invariants in `logs_compared.rs` judge how long each election waits.

use kafka_protocol::messages::{BrokerId, UnregisterBrokerRequest};
use kraftd_core::controller::Request;
use kraftd_core::image::{ConfigResource, Image};
use kraftd_core::types::NodeId;
use kraftd_core::types::features::ELR_VERSION;
use kraftd_harness::random_requests::SPARED;

use super::World;
use crate::brokers::FIRST;
use crate::brokers::answers::CheckFault;
use crate::brokers::replica::Message;
use crate::clients::admin;
use crate::invariants::controller::{late_hosts, logs_compared};

const ALL: [usize; 3] = [0, 1, 2];
/// The time between two boots, in multiples of the usual wait. The minute of a broker has twelve.
const BOOT_WAITS: u64 = 3;
/// Enough for a hole between the first and the last messages.
const MESSAGES_MIN: usize = 12;

/// A partition whose brokers are all down.
struct Outage {
    /// The broker that Kafka would elect, and the other two.
    last: usize,
    others: [usize; 2],
    /// Acknowledged while all replicas were in sync.
    messages: Vec<Message>,
}

impl World {
    pub(super) fn play_whole_power_cuts(&mut self) {
        for position in 0..3 {
            self.boot_apart(position);
        }
        self.leave_a_host_dead(None);
        self.leave_a_host_dead(Some("true"));
        self.until_counted(late_hosts::EXCUSED);
        self.fail_long_before_the_others(false);
        self.fail_long_before_the_others(true);

        self.leave_holes();
        self.send_batches_slowly();
        self.stop_sending_batches();

        self.lower_min_isr_during_the_wait();
        self.unregister_the_choice_during_the_wait();
        self.reassign_during_the_wait();
        if !self.config.cluster.has_elr {
            self.enable_elr_during_the_wait();
        }
        self.lower_min_isr_during_a_hold();
        self.until_counted(logs_compared::ENDED_EARLY);
    }

    fn acknowledged(&mut self) -> Vec<Message> {
        self.until_in_sync();
        let key = self.partition().0;
        self.until_cluster("messages", |world| {
            world.invariants.messages.count(key) >= MESSAGES_MIN
        });
        let leader = self.partition().1.leader();
        self.acknowledge_more((leader - FIRST) as usize)
    }

    /// Stops the brokers that still run, all at once. In half of the runs, the controllers lose
    /// their power too.
    fn cut_power(&mut self, messages: Vec<Message>, may_hit_controllers: bool) -> Outage {
        for at in ALL {
            self.brokers[at].troubles.stays_down = true;
            if self.brokers[at].session.is_some() {
                self.stop_broker(at, -1);
            }
        }
        if may_hit_controllers && self.queries.rng.below(2) == 0 {
            self.kill_all();
        }
        ALL.into_iter().for_each(|at| self.until_fenced(at, true));

        let (_, partition) = self.partition();
        let last = partition
            .isr()
            .first()
            .or_else(|| partition.last_known_elr().first());
        let last = (last.expect("a last leader") - FIRST) as usize;
        Outage {
            last,
            others: [(last + 1) % 3, (last + 2) % 3],
            messages,
        }
    }

    fn cut_all_power(&mut self) -> Outage {
        let messages = self.acknowledged();
        self.cut_power(messages, true)
    }

    /// Only the host that boots last of the two others has all messages.
    fn boot_apart(&mut self, position_of_last_leader: usize) {
        let outage = self.cut_all_power();
        let [early, _] = outage.others;
        self.cut_tail(outage.last, 1);
        self.cut_tail(early, 2);

        let mut order = outage.others.to_vec();
        order.insert(position_of_last_leader, outage.last);
        for at in order {
            self.start_in_turn(&[at]);
            self.wait(BOOT_WAITS * self.settings.log_comparison_ms);
        }
        self.until_all_kept(outage.last, &outage.messages);
    }

    /// With ELR, Kafka has no choice until the eligible replicas have registered. So the host that
    /// is to be late fails first, and the others within two sessions. In half of the runs, another
    /// controller fences them.
    fn cut_power_of_one_first(&mut self) -> (Outage, usize, usize) {
        let messages = self.acknowledged();
        let late = self.queries.rng.below(3) as usize;
        self.crash_in_turn(&[late]);
        self.maybe_fail_over();
        let outage = self.cut_power(messages, false);
        let early = 3 - late - outage.last;
        (outage, early, late)
    }

    fn maybe_fail_over(&mut self) {
        if self.queries.rng.below(2) == 0 {
            self.resign(self.leader_now());
            self.until_progress("after a failover", 5);
        }
    }

    fn leave_a_host_dead(&mut self, unclean: Option<&str>) {
        let (outage, early, _) = self.cut_power_of_one_first();
        self.set_unclean_elections(unclean);
        self.start_in_turn(&[outage.last, early]);
        self.until_any_leader();
        self.set_unclean_elections(None);
        self.until_all_kept(outage.last, &outage.messages);
    }

    /// A broker that has long been down is not awaited, unless it loads its logs. A failover in
    /// between hides the time of its fencing, but not that it was long ago.
    fn fail_long_before_the_others(&mut self, is_loading: bool) {
        let messages = self.acknowledged();
        let old = self.queries.rng.below(3) as usize;
        self.crash_in_turn(&[old]);
        self.maybe_fail_over();
        self.wait(3 * self.settings.session_timeout_ms);

        let outage = self.cut_power(messages, false);
        let others = Vec::from_iter(ALL.into_iter().filter(|at| *at != old));
        if is_loading {
            others.iter().for_each(|at| self.cut_tail(*at, 1));
            let loaded_at = self.now + 2 * BOOT_WAITS * self.settings.log_comparison_ms;
            let troubles = &mut self.brokers[old].troubles;
            (troubles.recovers_until, troubles.recovers_silently) = (loaded_at, false);
            self.bring_back(old);
            self.wait(self.settings.log_comparison_ms);
        }
        self.start_in_turn(&others);
        if !is_loading {
            let limit = self.now + BOOT_WAITS * self.settings.log_comparison_ms;
            let has_leader = self.run_until(limit, |world| world.partition().1.leader() >= 0);
            invariant!(
                has_leader,
                "the election waits for a broker that has long been down"
            );
        }
        self.until_all_kept(outage.last, &outage.messages);
    }

    /// Only the sizes show the early hole, and only the last message the late one. A check that
    /// cannot run shows neither, and must not let the replica lead.
    fn leave_holes(&mut self) {
        for fault in [None, Some(CheckFault::SizesDenied)] {
            self.queries.check_fault = fault;
            self.leave_a_hole(0, |end| 1..end - 4);
        }

        let faults = [CheckFault::BatchesFail, CheckFault::BatchesNeverArrive];
        for fault in faults.map(Some).into_iter().chain([None]) {
            self.queries.check_fault = fault;
            self.leave_a_hole(1, |end| end - 6..end);
        }
    }

    /// All logs have a gap at the end of the last leader's, so the controller needs one batch after
    /// the other. Returns when the first has arrived.
    fn start_sending_batches(&mut self) -> Outage {
        let outage = self.cut_all_power();
        let end = outage.messages.len();
        self.cut_tail(outage.last, end - 1);
        for at in ALL {
            self.replica(at).wear.missing.extend(1..end - 1);
        }

        self.queries.batch_delay_ms = 3 * self.settings.log_comparison_ms;
        self.start_in_turn(&ALL);
        self.wait(2 * self.queries.batch_delay_ms);
        outage
    }

    fn fill_gaps(&mut self) {
        self.queries.batch_delay_ms = 0;
        for at in ALL {
            self.replica(at).wear.missing.clear();
        }
    }

    /// The batches take longer than the minute of a cold broker.
    fn send_batches_slowly(&mut self) {
        let outage = self.start_sending_batches();
        self.wait(3 * self.queries.batch_delay_ms);
        self.until_any_leader();
        self.until_all_kept(outage.last, &outage.messages);
        self.until_counted(logs_compared::EXCUSED_BY_BATCHES);
        self.fill_gaps();
    }

    /// `logs_compared` notices if the wait outlasts the batches.
    fn stop_sending_batches(&mut self) {
        self.start_sending_batches();
        self.queries.check_fault = Some(CheckFault::BatchesNeverArrive);
        self.until_any_leader();
        self.queries.check_fault = None;
        self.fill_gaps();
    }

    /// The others end after the last leader, but lack the offsets of `hole`. All logs begin at
    /// `start`.
    fn leave_a_hole(&mut self, start: usize, hole: fn(usize) -> std::ops::Range<usize>) {
        let outage = self.cut_all_power();
        let end = outage.messages.len();
        self.cut_tail(outage.last, end - 1);
        for at in outage.others {
            self.cut_tail(at, end);
            self.replica(at).wear.missing.extend(hole(end));
        }
        ALL.into_iter()
            .for_each(|at| self.replica(at).wear.start = start);

        self.start_in_turn(&ALL);
        self.until_any_leader();
        let leader = self.partition().1.leader();
        invariant!(
            leader == self.brokers[outage.last].id,
            "{leader} leads with a hole"
        );
        for at in ALL {
            let wear = &mut self.replica(at).wear;
            wear.missing.clear();
            wear.start = 0;
        }
    }

    /// The last leader has lost its tail, another replica has a proof, and the third host is late.
    fn begin_a_wait_for_a_late_host(&mut self) -> Outage {
        let (outage, early, _) = self.cut_power_of_one_first();
        self.cut_tail(outage.last, 1);
        self.start_in_turn(&[early, outage.last]);
        self.until_answered(early);
        self.wait(self.settings.log_comparison_ms);
        outage
    }

    pub(super) fn set_min_isr(&mut self, value: &str) {
        let topic = ConfigResource::topic(SPARED);
        let (version, request) = admin::change(&topic, [(admin::MIN_ISR, Some(value))]);
        self.administer(version, request);
        self.wait(300);
    }

    fn lower_min_isr_during_the_wait(&mut self) {
        let outage = self.begin_a_wait_for_a_late_host();
        self.set_min_isr("1");
        self.resign(self.leader_now());
        self.until_all_kept(outage.last, &outage.messages);
        self.set_min_isr("2");
    }

    /// No change may give the partition a leader while the third host is down.
    fn lower_min_isr_during_a_hold(&mut self) {
        let (outage, early, late) = self.cut_power_of_one_first();
        self.brokers[outage.last].lose_disks(&mut self.queries.rng, &mut self.invariants.messages);
        self.start_in_turn(&[early, outage.last]);
        self.wait(self.settings.log_comparison_ms);
        self.set_min_isr("1");

        self.start_in_turn(&[late]);
        self.request_unclean_elections(60_000);
        self.until_all_kept(outage.last, &outage.messages);
    }

    /// A controller that took over right after the change would find no claim.
    pub(super) fn until_changed_after_an_election(&mut self, is_changed: impl Fn(&Image) -> bool) {
        self.until_cluster("the change", |world| {
            is_changed(world.invariants.images.newest())
        });
        let leader = self.partition().1.leader();
        invariant!(leader >= 0, "the change precedes the election");
    }

    /// An unclean election waits for answers, and the only target is the broker that is down.
    fn reassign_during_the_wait(&mut self) {
        let outage = self.cut_all_power();
        self.set_unclean_elections(Some("true"));
        for at in outage.others {
            let id = self.brokers[at].id;
            self.queries.mute_until.insert(id, u64::MAX);
            self.bring_back(at);
        }
        self.until_fenced(outage.others[0], false);

        let target = vec![BrokerId(self.brokers[outage.last].id)];
        self.administer(1, admin::reassign(SPARED, 0, Some(target)));
        self.until_partition("a reassignment", |it| !it.removing().is_empty());
        self.until_any_leader();

        self.queries.mute_until.clear();
        self.administer(1, admin::reassign(SPARED, 0, None));
        self.until_partition("its cancellation", |it| it.removing().is_empty());
        self.set_unclean_elections(None);
        self.until_all_kept(outage.last, &outage.messages);
    }

    fn unregister_the_choice_during_the_wait(&mut self) {
        let outage = self.begin_a_wait_for_a_late_host();
        let id = self.brokers[outage.last].id;
        let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(id));
        self.administer(0, Request::UnregisterBroker(request));
        self.until_changed_after_an_election(|image| image.broker(NodeId(id)).is_none());
        self.stop_broker(outage.last, -1);
        self.until_all_kept(outage.last, &outage.messages);
    }

    /// Without the election, the next crash of the last leader would leave no claim.
    fn enable_elr_during_the_wait(&mut self) {
        let outage = self.begin_a_wait_for_a_late_host();
        self.administer(2, admin::upgrade(ELR_VERSION, 1));
        self.until_changed_after_an_election(|image| image.features().level(ELR_VERSION) > 0);
        self.crash_in_turn(&[outage.last]);
        self.until_all_kept(outage.last, &outage.messages);
    }
}

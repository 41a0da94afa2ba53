//! Scenarios in which a careless comparison of the logs elects the wrong replica.

use kraftd_core::image::{ConfigResource, FoundPartition, Partition};
use kraftd_core::keys::{COMPARE_MS, TRUSTED_DISKS};
use kraftd_core::types::NodeId;

use super::World;
use crate::brokers::FIRST;
use crate::brokers::replica::{Key, Message, Replica, Role};
use crate::clients::admin;
use crate::edges::Comparison;

/// The brokers of the only partition, in the order of its replicas. The first one leads.
pub(super) type Order = [usize; 3];

impl World {
    pub(super) fn comparison(&mut self, scenario: Comparison) {
        let order = self.order();
        let messages = self.acknowledge_more(order[0]);
        match scenario {
            Comparison::CutTail => self.fail_over_during_a_wait(order),
            Comparison::DivergedLeader => self.diverge(order),
            Comparison::OutdatedAnswer => self.restart_after_an_answer(order),
            Comparison::LateStarter => self.start_during_a_wait(order),
            Comparison::NewDisks => self.return_on_new_disks(order),
            Comparison::LateAcknowledgement => self.acknowledge_after_a_newer_write(order),
            Comparison::Claims => self.change_claims(),
            Comparison::Unproven => {
                self.offer_no_proof(order);
                return self.offer_a_trimmed_log(order);
            }
        }
        self.until_all_kept(order[0], &messages);
    }

    pub(super) fn until_all_kept(&mut self, at: usize, messages: &[Message]) {
        self.until_in_sync();
        let log = &self.replica(at).log;
        let lost = (0..messages.len()).find(|offset| log.get(*offset) != messages.get(*offset));
        invariant!(
            lost.is_none(),
            "the message at {lost:?} of {} is lost",
            messages.len()
        );
    }

    pub(super) fn order(&self) -> Order {
        let (_, partition) = self.partition();
        [0, 1, 2].map(|at| (partition.replicas()[at] - FIRST) as usize)
    }

    pub(super) fn partition(&self) -> (Key, Partition<'_>) {
        let found = admin::partitions(self.invariants.images.newest()).next();
        let FoundPartition {
            topic,
            index,
            state: partition,
        } = found.expect("a partition");
        ((topic.id(), index.0), partition)
    }

    pub(super) fn replica(&mut self, at: usize) -> &mut Replica {
        self.brokers[at]
            .replicas
            .values_mut()
            .next()
            .expect("a replica")
    }

    pub(super) fn until_leading(&mut self, at: usize) {
        self.until_cluster("the expected leader", |it| {
            let mut replicas = it.brokers[at].replicas.values();
            replicas.any(|it| matches!(it.role, Role::Leader(_)))
        });
    }

    /// Returns all acknowledged messages.
    pub(super) fn acknowledge_more(&mut self, leader: usize) -> Vec<Message> {
        self.until_leading(leader);
        let (key, end) = (self.partition().0, self.replica(leader).log.len() + 2);
        self.until_cluster("messages", |it| it.invariants.messages.count(key) >= end);
        self.replica(leader).log[..end].to_vec()
    }

    /// No producer of the model has a negative id.
    fn append_at(&mut self, leader: usize, count: i64) {
        for id in 0..count {
            let id = id - 1_000 * self.now as i64;
            invariant!(
                self.replica(leader).produce(id),
                "{leader} takes no message"
            );
        }
    }

    pub(super) fn until_fenced(&mut self, at: usize, is_fenced: bool) {
        self.until_cluster("a change of the fencing", |it| {
            let broker = it
                .invariants
                .images
                .newest()
                .broker(NodeId(it.brokers[at].id));
            broker.is_some_and(|it| it.fenced == is_fenced)
        });
    }

    pub(super) fn crash_in_turn(&mut self, brokers: &[usize]) {
        for &at in brokers {
            self.brokers[at].troubles.stays_down = true;
            self.stop_broker(at, -1);
            self.until_fenced(at, true);
        }
    }

    pub(super) fn start_in_turn(&mut self, brokers: &[usize]) {
        for &at in brokers {
            self.bring_back(at);
            self.until_fenced(at, false);
        }
    }

    pub(super) fn cut_tail(&mut self, at: usize, end: usize) {
        self.replica(at).truncate(end);
        let (key, broker) = (self.partition().0, &self.brokers[at]);
        self.invariants
            .messages
            .tail_lost(key, broker.id, broker.life, &broker.replicas[&key].log);
    }

    pub(super) fn until_answered(&mut self, at: usize) {
        let (key, epoch) = (self.partition().0, self.partition().1.leader_epoch());
        self.until_cluster("an answer", |it| {
            it.invariants
                .messages
                .has_answered(key, epoch, it.brokers[at].id)
        });
    }

    /// The last leader is back without its tail, and the election waits for the third replica.
    pub(super) fn begin_a_wait(&mut self, [first, second, third]: Order) {
        self.crash_in_turn(&[third, second, first]);
        self.cut_tail(first, 1);
        self.start_in_turn(&[second, first]);
        self.until_answered(second);
    }

    fn fail_over_during_a_wait(&mut self, order: Order) {
        self.begin_a_wait(order);
        self.kill(self.leader_now());
        self.until_leading(order[1]);
    }

    fn restart_after_an_answer(&mut self, order: Order) {
        self.begin_a_wait(order);
        // The controller asks for the details in a second query.
        self.wait(500);
        self.crash_in_turn(&[order[1]]);
        self.cut_tail(order[1], 0);
        self.start_in_turn(&order[1..]);
    }

    /// The last leader has lost its tail. First the others have deleted messages that it retains.
    /// Then their addresses are exchanged, and one of them is empty.
    fn offer_no_proof(&mut self, [first, second, third]: Order) {
        self.crash_in_turn(&[third, second, first]);
        self.cut_tail(first, 1);
        for at in [second, third] {
            self.replica(at).wear.start = 1;
        }
        self.start_in_turn(&[third, second, first]);
        self.until_leading(first);
        self.until_in_sync();
        self.acknowledge_more(first);
        self.crash_in_turn(&[third, second, first]);
        self.cut_tail(first, 1);
        self.cut_tail(second, 0);
        self.replica(third).wear.start = 0;
        self.queries.exchanged = [second, third].map(|at| self.brokers[at].id);
        self.start_in_turn(&[third, second, first]);
        self.until_cluster("a leader", |world| world.partition().1.leader() >= 0);
        let leader = self.partition().1.leader();
        invariant!(
            leader == self.brokers[first].id,
            "{leader} leads with another broker's answer"
        );
        self.queries.exchanged = [0; 2];
        self.until_in_sync();
    }

    /// The last leader stays down. The second replica has newer committed messages than the first,
    /// but the operator has deleted its old segments, so its election would erase those everywhere.
    fn offer_a_trimmed_log(&mut self, [first, second, third]: Order) {
        self.acknowledge_more(first);
        self.crash_in_turn(&[first]);
        let old_end = self.replica(first).log.len();
        self.until_cluster("newer committed messages", |world| {
            let mut replicas = world.brokers[second].replicas.values();
            replicas.any(|replica| replica.high_watermark > old_end)
        });
        self.crash_in_turn(&[second, third]);
        self.replica(second).wear.start = old_end;

        self.start_in_turn(&[second, first]);
        self.request_unclean_elections(60_000);
        self.until_cluster("a leader", |world| world.partition().1.leader() >= 0);
        self.until_in_sync();
    }

    fn diverge(&mut self, [first, second, third]: Order) {
        self.append_at(first, 200);
        self.crash_in_turn(&[first]);
        self.acknowledge_more(second);
        self.crash_in_turn(&[third, second]);
        self.start_in_turn(&[first, third, second]);
        self.until_counted("longer log loses a comparison");
        // After clean shutdowns, the crashes no longer cause a wait.
        self.until_in_sync();
        (0..3).for_each(|at| self.shut_down(at));
    }

    /// The first replica is empty and never answers. A request shortens the wait.
    fn start_during_a_wait(&mut self, order @ [first, second, _]: Order) {
        self.crash_in_turn(&order);
        self.cut_tail(first, 0);
        self.set_unclean_elections(Some("true"));
        self.brokers[first].rejected_until = u64::MAX;
        self.start_in_turn(&[second, first]);
        self.request_unclean_elections(2_000);
        self.until_leading(second);
    }

    fn return_on_new_disks(&mut self, [first, second, third]: Order) {
        self.crash_in_turn(&[third, second, first]);
        self.brokers[first].copy_disks(&mut self.queries.rng);
        self.start_in_turn(&[second, first]);
        self.wait(self.settings.log_comparison_ms + 1_000);
        self.until_in_sync();
        self.until_counted("held disk elected after a comparison");
        self.trust_a_copy([first, second, third]);
        self.crash_in_turn(&[third, second, first]);
        self.brokers[first].lose_disks(&mut self.queries.rng, &mut self.invariants.messages);
        self.start_in_turn(&[third, second, first]);
        self.until_answered(first);
        self.wait(1_000);
        self.request_unclean_elections(60_000);
        self.until_in_sync();
        self.protect_a_copy([first, second, third]);
    }

    /// Only a trusted copy has messages, and the last leader returns on an empty disk. Without
    /// comparisons, nothing but the trust keeps that disk from leading.
    fn protect_a_copy(&mut self, [first, second, third]: Order) {
        self.set_default(COMPARE_MS, Some("0"));
        self.set_default(TRUSTED_DISKS, Some(&self.brokers[second].id.to_string()));
        self.crash_in_turn(&[third, second, first]);
        self.brokers[second].copy_disks(&mut self.queries.rng);
        for at in [first, third] {
            self.brokers[at].lose_disks(&mut self.queries.rng, &mut self.invariants.messages);
        }

        for at in [second, third, first] {
            self.start_in_turn(&[at]);
            self.wait(1_000);
        }
        self.request_unclean_elections(60_000);
        self.until_in_sync();

        self.set_default(TRUSTED_DISKS, None);
        self.set_default(COMPARE_MS, None);
    }

    pub(super) fn set_default(&mut self, key: &'static str, value: Option<&str>) {
        let (version, request) = admin::change(&ConfigResource::all_brokers(), [(key, value)]);
        self.administer(version, request);
        self.wait(400);
    }

    /// Without comparisons, the end of the hold itself must elect.
    fn trust_a_copy(&mut self, [first, second, third]: Order) {
        self.set_default(COMPARE_MS, Some("0"));
        self.crash_in_turn(&[third, second, first]);
        self.brokers[first].copy_disks(&mut self.queries.rng);
        self.start_in_turn(&[second, first]);
        self.wait(1_000);
        // A repeated report would elect too.
        self.brokers[first].cut_until = self.now + 400;
        self.set_default(TRUSTED_DISKS, Some(&self.brokers[first].id.to_string()));
        invariant!(self.partition().1.leader() >= 0, "no election after a hold");
        self.until_in_sync();
        self.set_default(TRUSTED_DISKS, None);
        self.set_default(COMPARE_MS, None);
    }

    /// The second leader lacks a message that the third one then acknowledges.
    fn acknowledge_after_a_newer_write(&mut self, [first, second, third]: Order) {
        self.brokers[second].apart_until = u64::MAX;
        self.append_at(first, 1);
        let (key, end) = (self.partition().0, self.replica(first).log.len());
        self.reach("a fetch", |it| {
            it.brokers[third].replicas[&key].log.len() >= end
        });
        self.crash_in_turn(&[first]);
        self.until_leading(second);
        self.append_at(second, 1);
        self.crash_in_turn(&[second]);
        self.start_in_turn(&[first]);
        self.until_cluster("messages", |it| it.invariants.messages.count(key) >= end);
        let acknowledged = self.replica(first).log[..end].to_vec();
        self.crash_in_turn(&[first, third]);
        self.cut_tail(first, end);
        self.cut_tail(third, end);
        self.brokers[second].apart_until = 0;
        self.start_in_turn(&[second, first, third]);
        self.until_in_sync();
        invariant!(
            self.replica(second).log.starts_with(&acknowledged),
            "a higher epoch has won"
        );
    }
}

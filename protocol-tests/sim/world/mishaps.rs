//! Situations with a damaged log, a restore in place, a wrong clock, and a failover during a gap.

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};
use kraftd_core::controller::Request;
use kraftd_core::raft::Loss;
use kraftd_core::types::{Epoch, SplitMix};
use kraftd_harness::random_requests::SPARED;

use super::World;
use super::damage::Damage;
use super::recovery::WAIT_MS;
use super::rot::{Change, PAGE_BYTES, Rot, segments};
use super::wall_clock::YEAR_MS;
use crate::chance::{Span, pick};
use crate::cluster::Cluster;
use crate::config::Config;
use crate::invariants::{cuts_admitted, gaps_complete, liveness};
use crate::mishaps::Mishap;

/// Enough for a gap of many pieces.
const PARTITIONS: i32 = 16;

impl Mishap {
    pub(crate) fn prepare(self, config: &mut Config, rng: &mut SplitMix) {
        (config.voters, config.observers) = match self {
            Self::GrownQuorum => (1, 2),
            Self::ClockAheadAmongFew => (pick(rng, &[1, 2]), 0),
            Self::GapOfRemovedLeader => (2, 0),
            _ => (3, 0),
        };
        config.kraft_version |=
            u16::from(matches!(self, Self::GrownQuorum | Self::GapOfRemovedLeader));
        (config.listed, config.unknown_name) = (config.nodes(), false);
        config.setups.iter_mut().for_each(|it| it.auto_join = false);
        let has_brokers = matches!(
            self,
            Self::ClockAhead
                | Self::ClockAheadAmongFew
                | Self::FailoverDuringGap
                | Self::GapOfRemovedLeader
        );
        config.cluster = Cluster::draw(rng, config.kraft_version > 0, has_brokers);
        if has_brokers {
            // A fetch has one piece of a gap, with one partition.
            (config.cluster.slice, config.fetch_bytes) = (1, 1);
            (config.cluster.administration, config.cluster.random_request) = (0, 0);
        } else {
            (
                config.segment_bytes,
                config.snapshots.bytes_between_snapshots,
            ) = (1 << 20, u64::MAX);
            config.fetch_bytes = 1 << 20;
        }
    }
}

impl World {
    pub(crate) fn mishap(&mut self, mishap: Mishap) {
        let follower = (self.leader_now() + 1) % self.config.voters;
        match mishap {
            Mishap::ZeroPageInJavaLog => {
                self.write_pages(3);
                self.zero(follower, PAGE_BYTES..2 * PAGE_BYTES, true);
            }
            Mishap::ZeroPageAfterStart => self.zero_before_first_commit(follower),
            Mishap::GrownQuorum => self.damage_first_voter_of_grown_quorum(),
            Mishap::RestoreInPlace => self.restore_in_place_without_option(follower),
            Mishap::ClockAhead | Mishap::ClockAheadAmongFew => self.move_with_clock_ahead(),
            Mishap::GapOfRemovedLeader => self.move_removed_leader(),
            Mishap::FailoverDuringGap => self.kill_leader_during_gap(),
        }
        self.start_again(follower);
        self.clear_cuts();
        self.until_progress("after the mishap", 10);
    }

    fn until(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) {
        let is_done = self.run_until(self.now + 4 * WAIT_MS, is_done);
        liveness::in_time(what, is_done, String::new);
    }

    /// Until all logs have this size.
    fn write_pages(&mut self, pages: usize) {
        let usual = std::mem::replace(&mut self.config.propose_every, Span(10, 20));
        while self.hosts.iter().any(|host| {
            let first = segments(&host.disk.memory).into_iter().next();
            let content = first.and_then(|it| host.disk.memory.content(&it));
            content.unwrap_or_default().len() < pages * PAGE_BYTES
        }) {
            self.until_progress("until the log has its pages", 20);
        }
        self.config.propose_every = usual;
    }

    /// The node stays down.
    fn zero(&mut self, at: usize, bytes: std::ops::Range<usize>, is_of_java: bool) {
        self.keep_down(at);
        // Java marks the end of its log only when it stops cleanly.
        let memory = &self.hosts[at].disk.memory;
        for file in memory.names(&crate::disk::partition()) {
            if is_of_java && file.extension().is_some_and(|it| it == "snapshot") {
                memory.remove_all(&file);
            }
        }
        let rot = Rot {
            file: segments(memory).remove(0),
            change: Change::Zeros(bytes),
            is_of_java,
        };
        self.damage_with(at, Damage::Rot, Some(rot));
    }

    /// kraftd has started on Java's directory, but has not reached a leader.
    fn zero_before_first_commit(&mut self, at: usize) {
        self.write_pages(3);
        self.keep_down(at);
        self.isolate(at);
        let disk = &mut self.hosts[at].disk;
        disk.memory.write_back();
        disk.memory
            .remove_all(&crate::disk::partition().join("kraftd-commit"));
        self.start_again(at);
        self.wait(1_000);
        self.zero(at, PAGE_BYTES..2 * PAGE_BYTES, false);
    }

    /// The damage precedes the changes of the voters. The option is no reason to lead.
    fn damage_first_voter_of_grown_quorum(&mut self) {
        self.write_pages(3);
        for at in [1, 2] {
            while !self.hosts[0].voters.contains(&self.hosts[at].key) {
                self.change_voter(self.leader_now(), at);
                self.until_progress("with a new voter", 10);
            }
        }
        let page = PAGE_BYTES..2 * PAGE_BYTES;
        let mut cases = vec![(PAGE_BYTES..usize::MAX, true, true, false)];
        for choice in 0..8 {
            cases.push((page.clone(), choice & 1 > 0, choice & 2 > 0, choice & 4 > 0));
        }
        for (bytes, is_of_java, lists_others, has_option) in cases {
            self.until_progress("before the damage", 10);
            let host = &mut self.hosts[0];
            host.set_lists_others(lists_others);
            host.options.accept_lost_log = has_option;
            self.zero(0, bytes, is_of_java);
            self.isolate(0);
            // The second start has only the repaired log.
            for _ in 0..2 {
                self.start_again(0);
                let leads = |it: &Self| it.hosts[0].raft().is_some_and(|it| it.is_leader());
                cuts_admitted::waits_for_others(0, self.run_until(self.now + 7_000, leads));
                self.kill(0);
            }
            self.clear_cuts();
            self.until("the first voter recovers", |it| {
                it.hosts[0].is_up() && it.hosts[0].loss().is_none()
            });
        }
        self.hosts[0].set_lists_others(true);
    }

    fn restore_in_place_without_option(&mut self, at: usize) {
        let snapshot = self.hosts[at].disk.memory.fork();
        snapshot.cut_power(&mut self.file_faults.rng);
        self.until_progress("after the snapshot of the volume", 10);
        self.wait(1_000);
        self.kill(at);
        self.hosts[at].disk = self.hosts[at].disk.with(snapshot);
        self.invariants.votes.data_lost(at);
        (self.damaged, self.damaged_in) = (true, self.top_epoch);
        self.until("the follower notices the restore", |it| {
            it.hosts[at].loss() == Some(Loss::Copied)
        });
    }

    /// The model brokers must host the topic: some remedies need a report of the leader.
    fn create_partitions(&mut self) {
        let topic = CreatableTopic::default()
            .with_name(TopicName(format!("{SPARED}pieces").into()))
            .with_num_partitions(PARTITIONS)
            .with_replication_factor(1);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        let deadline = self.now + WAIT_MS;
        while self.invariants.images.newest().partitions().count() < PARTITIONS as usize {
            liveness::in_time("a topic is created", self.now < deadline, String::new);
            let request = request.clone().with_timeout_ms(60_000);
            self.administer(7, Request::CreateTopics(request));
            self.wait(500);
        }
        self.wait(1_000);
    }

    /// All voters move twice: the first time one clock is 40 years ahead.
    fn move_with_clock_ahead(&mut self) {
        self.create_partitions();
        let at = self.any_host();
        self.wall_clock.wrong = Some(at);
        for error in [40 * YEAR_MS, 0] {
            self.move_all();
            self.hosts[at].setup.wall_error_ms = error;
            self.until_progress("after the move", 10);
            self.until_recovered();
        }
    }

    /// Only the leader has its removal, so it leads again. Its successor has lost nothing, and so
    /// learns of the gap only from the log.
    fn move_removed_leader(&mut self) {
        self.create_partitions();
        let leader = self.leader_now();
        self.isolate(leader);
        self.change_voter(leader, leader);
        self.wait(50);
        self.damage(leader, Damage::Moved);
        self.clear_cuts();
        self.until_progress("after the move", 10);
    }

    /// The followers have recovered by then, so the next leader has a proof.
    fn kill_leader_during_gap(&mut self) {
        self.create_partitions();
        self.move_all();
        let unskipped =
            |it: &Self| gaps_complete::unskipped(it.invariants.images.newest(), Epoch::JUMP);
        let all = unskipped(self);
        self.until("a part of the gap is committed", |it| {
            unskipped(it) <= all / 2
        });
        let leads = |at: &usize| self.hosts[*at].raft().is_some_and(|it| it.is_leader());
        if let Some(leader) = (0..self.hosts.len()).find(leads) {
            self.isolate(leader);
            self.until_leader("a leader that ends the gap", Some(leader));
            self.until_progress("after the gap", 10);
            self.kill(leader);
        }
    }
}

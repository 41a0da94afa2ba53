//! Scripts that bring many requests to the invariants about decisions in a short time.

use kraftd_core::raft::{Raft, RoleName};

use super::event::Client;
use super::link::Caller;
use super::{Phase, World};
use crate::chance::{Chance, Span};
use crate::clients::reader::{self, Ballots};
use crate::studies::Study;

impl World {
    /// Runs a script without the numbered writes.
    pub(crate) fn study(&mut self, study: Study) {
        let writes = std::mem::replace(&mut self.config.propose_every, Span(600_000, 600_000));
        self.wait(1_000);
        match study {
            Study::Brokers(..) => self.drill_brokers(),
            Study::Ballots => self.drill_ballots(),
            Study::Download => self.drill_download(),
            _ => self.replay_paper(study),
        }
        self.config.propose_every = writes;
        self.phase = Phase::NoFaults;
        self.client(Client::Writer);
    }

    /// Some pauses leave time for periodic work, and new controllers take over.
    fn drill_brokers(&mut self) {
        for round in 1..=700 {
            self.send_random_request(8);
            let pause_ms = match self.rng.workload.below(120) {
                0 => 450,
                1..30 => 0,
                _ => 20,
            };
            self.wait(pause_ms);
            if round % 300 == 0 {
                self.config.down = Span(10, 10);
                self.kill(0);
                self.until_leader("a leader after a restart", None);
            }
        }
    }

    /// A voter knows the leader of an epoch in which it has not voted, and has lost that leader.
    fn request_unused_vote(&mut self) {
        let leader = self.leader_now();
        let voter = (leader + 1) % self.config.voters;
        let old = self.hosts[leader].disk.view.last().epoch;
        self.keep_down(voter);
        self.resign(leader);
        self.until_leader("a leader without the voter", None);
        self.start_again(voter);
        // Before it has a record of this epoch, which no candidate can have.
        self.reach("the leader", |it| {
            let is_follower = |it: &Raft| it.role_name() == RoleName::Follower && it.epoch() > old;
            it.hosts[voter].raft().is_some_and(is_follower)
        });
        self.isolate(voter);
        self.reach("an unused vote", |it| {
            let raft = it.hosts[voter].raft();
            raft.is_some_and(|it| it.role_name() == RoleName::Prospective && it.leader().is_some())
        });
        let epoch = self.hosts[voter].raft().expect("a running node").epoch();
        self.raft_request(Caller::Absent, voter, reader::vote_for_longer_log(epoch));
        self.clear_cuts();
    }

    fn drill_ballots(&mut self) {
        self.request_unused_vote();
        for round in 0..600 {
            let ballots = match round % 200 < 150 {
                true => Ballots::PreVotes,
                false => Ballots::Votes,
            };
            self.send_reader_request(ballots);
            self.wait(10);
            if round % 200 == 199 {
                self.until_leader("a leader after the ballots", None);
            }
        }
    }

    fn drill_download(&mut self) {
        let leader = self.leader_now();
        let follower = (leader + 1) % self.config.voters;
        let has_seen = |what| move |it: &Self| it.counts.contains_key(what);
        self.keep_down(follower);
        while self.hosts[leader].disk.start <= self.hosts[follower].disk.view.end() {
            self.write_to(leader);
            self.wait(50);
        }
        self.config.snapshot_damaged = Chance(1_000);
        self.start_again(follower);
        self.reach("damage", has_seen("fetched snapshot damaged"));
        self.config.snapshot_damaged = Chance(0);
        let disk = &mut self.hosts[follower].disk;
        disk.memory.set_free_bytes(Some(300));
        disk.is_full = true;
        self.reach("a full disk", has_seen("disk full for a snapshot"));
        self.hosts[follower].disk.free_space();
        self.reach("a new log", has_seen("log replaced by a snapshot"));
        self.kill(follower);
    }

    pub(super) fn send_reader_request(&mut self, ballots: Ballots) {
        let rng = &mut self.rng.hostile;
        let leader = self.hosts.iter().position(|host| host.is_active());
        let other = rng.below(self.hosts.len() as u64) as usize;
        let at = leader.filter(|_| rng.below(2) == 0).unwrap_or(other);
        let host = &self.hosts[at];
        if let Some(raft) = host.raft().filter(|_| host.paused.is_none()) {
            let request = reader::draw(rng, raft, &host.disk, ballots);
            self.raft_request(Caller::Absent, at, request);
        }
    }
}

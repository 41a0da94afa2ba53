//! Any set of voters has `kraftd.leadership=avoid` in its files, and an operator changes it.

use kraftd_core::image::ConfigResource;
use kraftd_core::keys::LEADERSHIP;
use kraftd_core::raft::RoleName;

use super::{Event, World};
use crate::clients::admin;
use crate::invariants::{leadership_avoided, liveness};

/// The pause after a few failed handovers fits into it.
const HANDOVER_MS: u64 = 150_000;

impl World {
    fn avoids(&self, at: usize) -> bool {
        self.hosts[at].raft().is_some_and(|it| it.avoids_leading())
    }

    /// The voters that could take over from `leader`.
    fn willing(&self, leader: usize) -> impl Iterator<Item = usize> {
        let voters = self.hosts[leader].raft().map_or(&[][..], |it| it.voters());
        (0..self.hosts.len()).filter(move |at| {
            let host = &self.hosts[*at];
            let is_voter = voters.iter().any(|it| it.key.names(host.key));
            is_voter && *at != leader && host.is_up() && !self.avoids(*at)
        })
    }

    fn until_handed_over(&mut self) {
        let is_done = |it: &Self| {
            let mut leaders = it.leaders();
            let reports_loss = |at: usize| {
                it.hosts[at]
                    .raft()
                    .is_some_and(|raft| !raft.proven_losses().is_empty())
            };
            leaders.any(|at| !it.avoids(at) || reports_loss(at) || it.willing(at).next().is_none())
        };
        if !is_done(self) {
            self.count("voter that avoids leading has to hand over");
        }
        // The pause in between lets all nodes apply the setting.
        for _ in 0..2 {
            let is_done = self.run_until(self.now + HANDOVER_MS, is_done);
            liveness::in_time("a willing voter leads", is_done, || self.state());
            self.until_progress("after a handover", 5);
        }
    }

    /// After the faults, the operator moves the leadership away, and the next leader crashes.
    pub(super) fn check_avoiders(&mut self) {
        if self.avoiders.is_empty() {
            return;
        }
        self.until_handed_over();
        let leader = self.leader_now();
        let resource = ConfigResource::broker(self.hosts[leader].key.id);
        let deadline = self.now + HANDOVER_MS;
        while !self.avoids(leader) {
            liveness::in_time("the setting applies", self.now < deadline, || self.state());
            let (version, request) = admin::change(&resource, [(LEADERSHIP, Some("avoid"))]);
            self.administer(version, request);
            self.until_progress("with a new setting", 5);
        }
        self.until_handed_over();
        self.crash_beside_avoiders();
        self.until_progress("after a crash beside voters that avoid leading", 5);
        self.until_recovered();
        self.until_handed_over();
    }

    fn crash_beside_avoiders(&mut self) {
        self.until_leader("a leader to crash", None);
        let (leader, start) = (self.leader_now(), self.now);
        let willing = Vec::from_iter(self.willing(leader));
        self.hosts[leader].stays_down = true;
        self.kill(leader);
        let candidate = |it: &Self| {
            let stands = |at: &usize| {
                let raft = it.hosts[*at].raft();
                raft.is_some_and(|it| it.role_name() == RoleName::Candidate)
            };
            (0..it.hosts.len()).find(stands)
        };
        self.run_until(self.now + 20_000, |it| candidate(it).is_some());
        if let Some(first) = candidate(self).filter(|at| self.avoids(*at)) {
            self.count("voter that avoids leading stands");
            let end = |at: usize| self.hosts[at].raft().map(|it| it.log_end());
            let could_win = willing.iter().any(|at| end(*at) >= end(first));
            let timers = self.hosts[first].setup.timers;
            leadership_avoided::stands(first, self.now - start, timers, could_win);
        }
        self.hosts[leader].stays_down = false;
        self.at(0, Event::Start(leader));
    }
}

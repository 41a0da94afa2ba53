//! How elections end, and after which time. A message takes one millisecond, a write another one.

use std::ops::RangeInclusive;

use kraftd_core::node::PeerAnswer;
use kraftd_core::raft::{PeerRequest, Request, Response};
use kraftd_core::types::Epoch;

use super::{Event, Phase, World};
use crate::chance::{Span, pick};
use crate::invariants::liveness;
use crate::scenarios::Failover;

impl World {
    pub(crate) fn failover(&mut self, failover: Failover) {
        let writes = std::mem::replace(&mut self.config.propose_every, Span(60_000, 60_000));
        let idle_ms = 1_000 + self.rng.faults.below(1_000);
        self.wait(idle_ms);
        let (leader, epoch) = self.active().expect("a leader");
        let voters = self.config.voters;
        let followers: Vec<usize> = (1..voters).map(|step| (leader + step) % voters).collect();
        match failover {
            Failover::Killed => {
                // The followers stand in turns of 25 ms. A dead one keeps its turn, and a kill at
                // the moment of an UpdateRaftVoter request would cost one more.
                self.wait(1_500);
                (0..(voters as u64 - 1) / 2).for_each(|dead| self.kill_leader(0..=30 + 25 * dead));
            }
            Failover::KilledWithoutPreVote => self.kill_leader(1_000..=10_000),
            Failover::SlowVotes => {
                let write_ms = pick(&mut self.rng.faults, &[30, 45, 60, 75, 90]);
                self.config.disk = Span(write_ms, write_ms);
                self.keep_down(leader);
                self.until_successor(epoch, 0..=12 * write_ms);
            }
            Failover::Stopping => {
                self.stop(leader);
                self.until_successor(epoch, 0..=20);
                self.until_stopped(leader);
            }
            Failover::StoppingAlone => {
                followers.iter().for_each(|at| self.keep_down(*at));
                self.stop(leader);
                self.until_stopped(leader);
            }
            Failover::EarlyPreVotes => self.delay_the_other_follower(leader, epoch),
            Failover::LateFetchResponse => self.delay_fetch_responses(leader, epoch),
            Failover::LongerLog => self.prefer_the_shorter_log(leader, epoch, &followers),
            Failover::Resigning => (0..4).for_each(|_| {
                let (leader, epoch) = self.active().expect("a leader");
                self.resign(leader);
                self.until_successor(epoch, 1_000..=5_000);
                self.wait(1_000);
            }),
            Failover::Minority => self.leave_a_minority(leader, epoch, &followers),
            Failover::UnstableConnections => self.close_connections(leader, epoch, &followers),
            Failover::Silent => {
                self.isolate(leader);
                self.until_successor(epoch, 300..=650);
                let resigns = |world: &Self| !world.hosts[leader].is_active();
                let in_time = self.run_until(self.now + 3_000, resigns);
                liveness::in_time("the silent leader resigns", in_time, String::new);
            }
            Failover::SilentWithoutPreVote => {
                self.isolate(leader);
                self.until_successor(epoch, 1_400..=4_100);
            }
            Failover::StaleLog => self.let_the_stale_log_stand(leader, epoch),
            Failover::DeafFollower => {
                self.invariants.stable.begin(epoch, leader);
                self.cuts[leader][followers[0]] = true;
                self.wait(20_000);
                self.clear_cuts();
                self.wait(4_000);
            }
        }
        self.invariants.stable.end();
        self.config.propose_every = writes;
        self.phase = Phase::NoFaults;
        self.client(super::event::Client::Writer);
    }

    fn active(&self) -> Option<(usize, Epoch)> {
        let leader = self.leader_now();
        let host = Some(&self.hosts[leader]).filter(|host| host.is_active())?;
        Some((leader, host.raft()?.epoch()))
    }

    /// Runs until a controller is active after `epoch`, which must take this many milliseconds.
    fn until_successor(&mut self, epoch: Epoch, ms: RangeInclusive<u64>) {
        let began = self.now;
        let is_led = |world: &Self| world.active().is_some_and(|(_, it)| it > epoch);
        let is_found = self.run_until(began + 20_000, is_led);
        let took = self.now - began;
        let state = || format!("it took {took} ms instead of {ms:?}");
        liveness::in_time("a successor", is_found && ms.contains(&took), state);
    }

    fn until_stopped(&mut self, at: usize) {
        let has_stopped = self.run_until(self.now + 100, |world| !world.hosts[at].is_up());
        liveness::in_time("the leader stops", has_stopped, String::new);
    }

    fn kill_leader(&mut self, ms: RangeInclusive<u64>) {
        let (leader, epoch) = self.active().expect("a leader");
        let is_fast = *ms.start() == 0;
        self.keep_down(leader);
        self.until_successor(epoch, ms);
        let next = self.active().map(|(_, it)| it);
        invariant!(
            !is_fast || next == Some(epoch.next()),
            "{next:?} follows {epoch}"
        );
        self.wait(1_000);
    }

    /// Delays the scheduled events that `is_wanted` selects.
    fn postpone(&mut self, ms: u64, is_wanted: impl Fn(&Event) -> bool) {
        let late = Vec::from_iter(self.events.extract_if(.., |_, event| is_wanted(event)));
        invariant!(!late.is_empty(), "the scenario has no message to delay");
        for ((at, sequence), event) in late {
            self.events.insert((at + ms, sequence), event);
        }
    }

    /// Stops the leader. Returns the first successor in its EndQuorumEpoch requests.
    fn stop_for_successor(&mut self, leader: usize) -> usize {
        let preferred = |world: &Self| {
            let end = world.events.values().find_map(end_of_epoch)?;
            Some(end.1 as usize - 1)
        };
        self.stop(leader);
        self.run_until(self.now + 20, |world| preferred(world).is_some());
        preferred(self).expect("a leader names its successors")
    }

    /// The first successor requests pre-votes before the other one knows that the leader resigned.
    fn delay_the_other_follower(&mut self, leader: usize, epoch: Epoch) {
        let late_ms = pick(&mut self.rng.faults, &[3, 10, 40]);
        let preferred = self.stop_for_successor(leader);
        self.postpone(late_ms, |it| {
            end_of_epoch(it).is_some_and(|it| it.0 != preferred)
        });
        self.until_successor(epoch, 0..=2 * late_ms + 30);
    }

    /// Response and EndQuorumEpoch use two connections, so their order may change.
    fn delay_fetch_responses(&mut self, leader: usize, epoch: Epoch) {
        let is_fetch = |event: &Event| match event {
            Event::Response(.., answer) => {
                matches!(**answer, Ok(PeerAnswer::Raft(Response::Fetch(_))))
            }
            _ => false,
        };
        self.run_until(self.now + 2_000, |world| {
            world.events.values().any(is_fetch)
        });
        self.postpone(2, is_fetch);
        self.stop(leader);
        self.until_successor(epoch, 0..=30);
    }

    /// The leader's last records reach only the second successor, but the leader does not know.
    fn prefer_the_shorter_log(&mut self, leader: usize, epoch: Epoch, followers: &[usize]) {
        let (shorter, longer) = (
            followers[0].min(followers[1]),
            followers[0].max(followers[1]),
        );
        let is_busy = |it: &Event| {
            matches!(
                it,
                Event::Request(_) | Event::Response(..) | Event::DiskDone(..)
            )
        };
        self.run_until(self.now + 1_000, |world| {
            !world.events.values().any(is_busy)
        });
        self.write_to(leader);
        self.events
            .retain(|_, it| !matches!(it, Event::Response(at, ..) if *at == shorter));
        let preferred = self.stop_for_successor(leader);
        self.until_successor(epoch, 0..=30);
        let successor = self.leader_now();
        invariant!(
            (preferred, successor) == (shorter, longer),
            "{successor} follows, and {preferred} was preferred"
        );
    }

    /// The old leader has more records than the successor has committed, and is the only candidate.
    fn let_the_stale_log_stand(&mut self, leader: usize, epoch: Epoch) {
        self.isolate(leader);
        (0..30).for_each(|_| self.write_to(leader));
        self.until_successor(epoch, 0..=2_000);
        self.keep_down(self.leader_now());
        self.clear_cuts();
        let is_other_candidate = |event: &Event| match event {
            Event::Request(sent) if sent.from != leader => {
                matches!(sent.request, PeerRequest::Raft(Request::Vote(_)))
            }
            _ => false,
        };
        let until = self.now + 10_000;
        while self.run_until(until, |world| world.events.values().any(is_other_candidate)) {
            self.events.retain(|_, event| !is_other_candidate(event));
        }
    }

    fn leave_a_minority(&mut self, leader: usize, epoch: Epoch, followers: &[usize]) {
        self.keep_down(leader);
        self.keep_down(followers[0]);
        self.wait(30_000);
        let last = self.hosts[followers[1]]
            .raft()
            .map(|it| (it.epoch(), it.is_leader()));
        invariant!(last == Some((epoch, false)), "a minority has {last:?}");
    }

    /// Those of one follower, then of all at once, as during a restart of a switch.
    fn close_connections(&mut self, leader: usize, epoch: Epoch, followers: &[usize]) {
        self.invariants.stable.begin(epoch, leader);
        for (from, rounds, pause_ms) in [(&followers[..1], 150, 17), (followers, 20, 631)] {
            for _ in 0..rounds {
                for link in self.open_links(|at, to| from.contains(&at) && to == leader) {
                    self.at(0, Event::Closed(link.0, link.1, link.2));
                }
                self.wait(pause_ms);
            }
            self.wait(1_000);
        }
    }
}

/// The receiver of an EndQuorumEpoch request, and the id of the first successor in it.
fn end_of_epoch(event: &Event) -> Option<(usize, i32)> {
    let Event::Request(sent) = event else {
        return None;
    };
    match &sent.request {
        PeerRequest::Raft(Request::EndQuorumEpoch(end)) => {
            Some((sent.to, end.preferred.first()?.id.0))
        }
        _ => None,
    }
}

//! Calls of a node, and the execution of its effects.

use std::hash::Hash as _;

use kraftd_core::node::{self, Effect};
use kraftd_core::raft::{PeerRequest, Request};
use kraftd_core::types::{Epoch, Instant, Now, Offset, Timestamp};

use super::link::{Call, Caller};
use super::long_work::Activity;
use super::{Event, World};
use crate::chance::Chance;
use crate::host::resolve;
use crate::invariants::liveness;
use crate::{describe, payloads, process::Process};

impl World {
    pub(super) fn input(&mut self, at: usize, event: node::Event) {
        if self.trace.has_text() && self.hosts[at].is_up() {
            self.log(at, format_args!("<- {}", describe::event(&event)));
        }
        std::mem::discriminant(&event).hash(&mut self.trace);
        self.watch_event(at, &event);
        if let node::Event::Request { request, .. } = &event {
            self.count_interrupting_request(at, request);
        }
        let gathers = self.config.gathers.hits(&mut self.rng.node);
        let mut begins_to_gather = None;
        self.call_node(at, |process, now, effects| {
            if !gathers && !process.is_gathering {
                return process.node.step(now, event, effects);
            }
            process.node.process_event(now, event, effects);
            if !std::mem::replace(&mut process.is_gathering, true) {
                begins_to_gather = Some(process.life);
            }
        });
        if let Some(life) = begins_to_gather {
            self.at(0, Event::Gathered(at, life));
        }
        self.watch_held_responses(at);
    }

    pub(super) fn gathered(&mut self, at: usize, life: u64) {
        if self.is_life(at, life) {
            self.call_node(at, |process, now, effects| {
                process.is_gathering = false;
                process.node.finish_events(now, effects);
            });
            self.watch_held_responses(at);
        }
    }

    pub(super) fn resign(&mut self, at: usize) {
        self.log(at, format_args!("resigns"));
        self.call_node(at, |process, now, effects| {
            process.node.resign(now, effects)
        });
    }

    /// The status that a running node publishes now.
    pub(super) fn status(&mut self, at: usize) -> node::Status {
        let mut status = None;
        self.call_node(at, |process, now, _| {
            status = Some(process.node.status(now))
        });
        status.expect("a process")
    }

    fn call_node(&mut self, at: usize, call: impl FnOnce(&mut Process, Now, &mut Vec<Effect>)) {
        let host = &mut self.hosts[at];
        let Some(process) = &mut host.process else {
            return;
        };
        let now = Now {
            instant: process.clock.local(self.now),
            wall: Timestamp(self.wall_ms + host.setup.wall_error_ms + self.now as i64),
        };
        let mut effects = Vec::new();
        let activity = Activity::of(process);
        call(process, now, &mut effects);
        self.count_quorum_interruptions(at, &activity);
        self.watch_call(at, now, &effects);
        for effect in effects {
            // A stop ends the process; the other effects are lost.
            if !self.hosts[at].is_up() {
                return;
            }
            if self.trace.has_text() {
                self.log(at, format_args!("-> {}", describe::effect(&effect)));
            }
            payloads::hash_effect(&effect, &mut self.trace);
            self.watch_effect(at, &effect, now);
            self.execute(at, effect);
        }
        self.watch_result(at, now);
        self.after(at);
        self.check_recovery(at);
        self.set_timer(at);
        self.drive_disk(at);
    }

    /// Timers fire late.
    fn set_timer(&mut self, at: usize) {
        let Some(process) = &mut self.hosts[at].process else {
            return;
        };
        let wanted = process.node.next_wakeup();
        if wanted == Instant::NEVER {
            process.wake = None;
        } else if process.wake.is_none_or(|(set, _)| set != wanted) {
            let due = process.clock.global(wanted).max(self.now);
            process.wake = Some((wanted, due + self.config.wake_late.draw(&mut self.rng.node)));
        }
    }

    /// Checks the invariants after a call.
    fn after(&mut self, at: usize) {
        let host = &self.hosts[at];
        let Some(process) = &host.process else {
            return;
        };
        let (raft, disk) = (process.node.raft(), &host.disk);
        let (epoch, role, commit) = (raft.epoch(), raft.role_name(), raft.high_watermark());
        role.as_str().hash(&mut self.trace);
        self.trace.note(
            self.now,
            at,
            &[
                epoch.0 as u64,
                raft.log_end().0 as u64,
                commit.map_or(u64::MAX, |commit| commit.0 as u64),
                process.node.next_wakeup().0,
                disk.durable.end().0 as u64,
            ],
        );
        // A node acts as the leader only after its state is durable.
        let leads = disk.state.as_ref().is_some_and(|state| {
            state.epoch == epoch && state.leader == Some(host.key.id) && raft.is_leader()
        });
        if leads && self.invariants.leaders.leads(epoch, at, process.life) {
            let is_unproven = raft.leads_unproven();
            self.invariants.committed.leads(at, epoch, &disk.view);
            self.invariants
                .losses
                .leads(at, epoch, &disk.view, is_unproven);
            *self.counts.entry("became leader").or_default() += 1;
            if is_unproven {
                self.invariants.gaps.leads_unproven(epoch);
                *self.counts.entry("leader without proof").or_default() += 1;
            }
        }
        self.invariants.stable.is(at, epoch, &role);
        self.invariants.commit.has(at, commit);
        let (ends, stored) = (
            (raft.log_start(), raft.log_end()),
            (disk.start, disk.view.end()),
        );
        invariant!(
            ends == stored,
            "{at}: the core has {ends:?}, but its disk has {stored:?}"
        );
        let voters = raft.voters().iter().map(|voter| &voter.key);
        if !voters.eq(&host.voters) || (self.damaged && raft.loss().is_some()) {
            self.note_voters(at);
        }
    }

    fn execute(&mut self, at: usize, effect: Effect) {
        let life = self.hosts[at].lives;
        match effect {
            Effect::Reply { ticket, answer } => self.reply(at, ticket, answer),
            Effect::Disk(command) => self.submit(at, command),
            Effect::LoadSnapshot(id) => {
                if let Some(process) = &mut self.hosts[at].process {
                    process.is_loading = true;
                }
                let takes = self.config.disk.draw(&mut self.rng.disk);
                self.at(takes, Event::Loaded(at, life, id));
            }
            Effect::Send { call, to, request } => {
                self.check_request(at, &request);
                self.send(at, call, &to, request);
            }
            Effect::Register { to, registration } => {
                let request =
                    kraftd_core::controller::Request::ControllerRegistration(*registration);
                match resolve(&to.host).filter(|to| *to < self.hosts.len()) {
                    Some(to) => self.call(Call::new(Caller::Controller(at, life), to, 0, request)),
                    None => self.at(1, Event::Reply(Caller::Controller(at, life), None)),
                }
            }
            Effect::Query(query) => self.query(at, query),
            Effect::Probe(probe) => self.probe(at, *probe),
            Effect::ProbeLiveness(probe) => self.probe_liveness(at, probe),
            Effect::Hangup(name) => self.hang_up(at, name, None),
            Effect::KeepOpen(peers) => self.keep_open(at, peers),
            Effect::Publish(published) => self.published(&published),
            Effect::Halt { reason, .. } => {
                let host = &self.hosts[at];
                let has_failed = host.process.iter().any(|it| it.has_failed);
                let is_excused = has_failed && host.disk.is_failing();
                liveness::halts(at, is_excused || host.disk.replaced.is_some(), &reason);
                self.count("halt after a fault of the disk");
                self.kill(at);
            }
            Effect::Stopped => {
                self.count("clean stop");
                self.drain_disk(at);
                self.died(at, "stops");
            }
        }
    }

    /// Everything that a request reveals must be durable.
    fn check_request(&mut self, at: usize, request: &PeerRequest) {
        let PeerRequest::Raft(request) = request else {
            return;
        };
        let epoch = match request {
            // A poll promises nothing; `elections_won.rs` limits its epoch.
            Request::Vote(vote) if vote.is_takeover_poll() => return,
            Request::Vote(vote) | Request::StatusQuery(vote) => vote.epoch,
            Request::BeginQuorumEpoch(begin) => begin.epoch,
            Request::EndQuorumEpoch(end) => end.epoch,
            Request::Fetch(fetch) => Epoch(fetch.current_leader_epoch),
            Request::FetchSnapshot(fetch) => Epoch(fetch.current_leader_epoch),
            Request::UpdateVoter(update) => Epoch(update.current_leader_epoch),
            Request::DescribeQuorum(_)
            | Request::DescribeLocalStatus
            | Request::AddVoter(_)
            | Request::RemoveVoter(_) => Epoch(0),
        };
        let host = &self.hosts[at];
        let state = host.disk.state.as_ref();
        self.invariants.votes.sends(at, epoch, state);
        match request {
            Request::Vote(vote) if vote.pre_vote => self.count("pre-vote requested"),
            Request::Vote(vote) => {
                let log = (vote.last_epoch, vote.last_offset);
                self.candidates.insert((epoch, host.key.id), log);
                self.invariants.votes.voted(at, epoch, host.key, state);
                self.count("vote requested");
            }
            // A fetch acknowledges all records below its offset, unless it must diverge.
            Request::Fetch(fetch) if fetch.fetch_offset < i64::MAX => invariant!(
                Offset(fetch.fetch_offset) <= host.disk.durable.end(),
                "{at} fetches from {}, but its disk ends at {}",
                fetch.fetch_offset,
                host.disk.durable.end()
            ),
            _ => {}
        }
    }

    /// Some changes are so short that random crashes rarely hit them.
    pub(super) fn maybe_crash(&mut self, at: usize, chance: Chance) {
        if self.config.faults.crash > 0 && chance.hits(&mut self.rng.faults) {
            self.at(0, Event::CrashOnce(at));
        }
    }
}

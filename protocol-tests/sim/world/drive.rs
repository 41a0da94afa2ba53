//! Calls of a core, and the execution of its outputs.

use std::hash::{Hash, Hasher};

use kraftd::raft::{Input, Loss, Output, PeerRequest, PeerResponse, Request};
use kraftd::types::{Epoch, Instant, Now, Offset, Timestamp};

use super::{Event, World};
use crate::config::Chance;
use crate::disk::Visible;
use crate::laws::committed_on_a_majority;
use crate::trace;

impl World {
    pub(super) fn input(&mut self, at: usize, input: Input) {
        let Some(node) = &mut self.hosts[at].node else {
            return;
        };
        if self.trace.has_text() {
            let what = trace::input(&input);
            let node = node.life;
            self.log(at, format_args!("#{node} <- {what}"));
        }
        let wall_ms = self.wall_ms + self.hosts[at].setup.wall_error_ms;
        let Some(node) = &mut self.hosts[at].node else {
            return;
        };
        std::mem::discriminant(&input).hash(&mut self.trace);
        let local = node.local(self.now);
        let now = Now {
            instant: Instant(local),
            wall: Timestamp(wall_ms + self.now as i64),
        };
        let mut outputs = Vec::new();
        node.raft.handle(now, input, &mut outputs);
        self.execute(at, outputs);
        self.after(at);
        self.check_recovery(at);
        self.drive_disk(at);
    }

    /// Checks the laws after a call.
    fn after(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let Some(node) = &mut host.node else {
            return;
        };
        let (epoch, role) = (node.raft.epoch(), node.raft.role_name());
        let commit = node.raft.high_watermark();
        self.trace.note(
            self.now,
            at,
            &[
                epoch.0 as u64,
                node.raft.log_end().0 as u64,
                commit.map_or(u64::MAX, |commit| commit.0 as u64),
                role.len() as u64,
                host.disk.durable().end().0 as u64,
            ],
        );
        // A node acts as the leader only after its state is durable.
        let durable = host.disk.durable_state();
        let leads = durable.is_some_and(|state| {
            state.epoch == epoch && state.leader == Some(host.key.id) && node.leads()
        });
        if leads && self.laws.leaders.leads(epoch, at, node.life) {
            let (view, is_unproven) = (host.disk.view(), node.raft.leads_unproven());
            self.laws.committed.leads(at, epoch, view);
            self.laws.losses.leads(at, epoch, view, is_unproven);
            if is_unproven {
                *self.counts.entry("leader without proof").or_default() += 1;
            }
        }
        self.laws.stable.is(at, epoch, role);
        self.laws.commit.has(at, commit);
        let ends = (node.raft.log_start(), node.raft.log_end());
        let disk = (host.disk.start, host.disk.view().end());
        law!(
            ends == disk,
            "{at}: the core has {ends:?}, but its disk has {disk:?}"
        );
    }

    pub(super) fn execute(&mut self, at: usize, outputs: Vec<Output>) {
        for output in outputs {
            // A stop ends the process; the other outputs are lost.
            let Some(life) = self.hosts[at].node.as_ref().map(|node| node.life) else {
                return;
            };
            if self.trace.has_text() {
                for line in trace::output(&output) {
                    self.log(at, format_args!("#{life} -> {line}"));
                }
            }
            std::mem::discriminant(&output).hash(&mut self.trace);
            self.execute_one(at, output);
        }
    }

    fn execute_one(&mut self, at: usize, output: Output) {
        match output {
            Output::Write { token, write, then } => {
                let host = &mut self.hosts[at];
                let Some(node) = &mut host.node else { return };
                node.carried.insert(token, then);
                let visible = host.disk.submit(token, write);
                self.check_write(at, visible);
            }
            Output::Reply { ticket, response } => self.reply(at, ticket, response),
            Output::ServeFetch {
                ticket,
                response,
                from,
                until,
                max_bytes,
            } => {
                let disk = &self.hosts[at].disk;
                law!(from >= disk.start, "{from} is no longer in the log");
                let records = disk.view().read(from, until, max_bytes);
                law!(!records.is_empty(), "t{} got no records", ticket.0);
                if let Some(request) = self.response_sent(at, ticket, response.hint.epoch) {
                    let batches = self.fetched(&records);
                    self.respond(&request, PeerResponse::Fetch { response, batches });
                }
            }
            Output::ServeSnapshot {
                ticket,
                response,
                position,
                max_bytes,
            } => self.serve_snapshot(at, ticket, response, (position, max_bytes)),
            Output::Send { call, to, request } => {
                self.check_request(at, &request);
                self.send(at, call, &to, request);
            }
            Output::Hangup(name) => self.hang_up(at, name, None),
            Output::KeepOpen(peers) => self.keep_open(at, peers),
            Output::WriteSnapshotPart {
                id,
                position,
                bytes,
                size,
            } => self.write_part(at, super::event::Part::new(id, position, bytes, size)),
            Output::QuorumChanged => self.note_voters(at),
            Output::Committed(offset) => self.committed(at, offset),
            Output::BecameLeader { epoch } => {
                self.count("became leader");
                if let Some(node) = &mut self.hosts[at].node {
                    node.leading = Some(epoch);
                }
            }
            Output::LostLeadership { .. } => {
                self.count("leadership lost");
                if let Some(node) = &mut self.hosts[at].node {
                    node.leading = None;
                    node.pending.clear();
                }
            }
            Output::MayStop => {
                self.count("clean stop");
                self.hosts[at].disk.close();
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
            Request::Vote(vote) | Request::Survey(vote) => vote.epoch,
            Request::BeginQuorumEpoch(begin) => begin.epoch,
            Request::EndQuorumEpoch(end) => end.epoch,
            Request::Fetch(fetch) => Epoch(fetch.current_leader_epoch),
            Request::FetchSnapshot(fetch) => Epoch(fetch.current_leader_epoch),
            Request::UpdateVoter(update) => Epoch(update.current_leader_epoch),
            Request::DescribeQuorum(_)
            | Request::DescribeOwnView
            | Request::AddVoter(_)
            | Request::RemoveVoter(_) => Epoch(0),
        };
        let host = &self.hosts[at];
        let disk = host.disk.durable_state();
        self.laws.votes.sends(at, epoch, disk);
        if let Request::Vote(vote) = request {
            self.count(if vote.pre_vote {
                "pre-vote requested"
            } else {
                "vote requested"
            });
            let host = &self.hosts[at];
            if !vote.pre_vote {
                let log = (vote.last_epoch, vote.last_offset);
                self.candidates.insert((epoch, host.key.id), log);
                let disk = host.disk.durable_state();
                self.laws.votes.voted(at, epoch, host.key, disk);
            }
        }
        if let Request::Fetch(fetch) = request
            && fetch.fetch_offset < i64::MAX
        {
            // A fetch acknowledges all records below its offset, unless it must diverge.
            let end = self.hosts[at].disk.durable().end();
            law!(
                Offset(fetch.fetch_offset) <= end,
                "{at} fetches from {}, but its disk ends at {end}",
                fetch.fetch_offset
            );
        }
    }

    fn check_write(&mut self, at: usize, visible: Visible) {
        match visible {
            Visible::Appended(batches) => {
                for (batch, chain) in batches {
                    self.laws.logs.appended(at, &batch, chain);
                }
            }
            Visible::Truncated(end) => {
                self.count("log truncated");
                self.maybe_crash(at);
                let node = self.hosts[at].node.as_ref();
                let commit = node.and_then(|node| node.raft.high_watermark());
                law!(
                    commit.is_none_or(|commit| commit <= end),
                    "{at} truncates its log to {end}, below its high watermark {commit:?}"
                );
            }
            Visible::Restarted => self.maybe_crash(at),
            Visible::Other => {}
        }
    }

    /// Some changes are so short that random crashes rarely hit them.
    pub(super) fn maybe_crash(&mut self, at: usize) {
        if self.config.faults.crash > 0 && Chance(200).hits(&mut self.rng.faults) {
            self.at(0, Event::CrashOnce(at));
        }
    }

    /// The state machine applies the records, and the client gets its replies.
    fn committed(&mut self, at: usize, offset: Offset) {
        let host = &mut self.hosts[at];
        let Some(node) = &mut host.node else { return };
        let view = host.disk.view();
        self.laws.commit.reported(at, offset, view.end());
        if self
            .laws
            .committed
            .reported(at, node.raft.epoch(), view, offset)
            && node.leads()
            && !self.damaged
        {
            let chain = view.chain_at(offset);
            let voters = node.raft.voters().to_vec();
            let disks = self.hosts.iter().map(|host| (host.key, &host.disk));
            committed_on_a_majority::holds(&voters, disks, offset, chain);
        }
        let host = &mut self.hosts[at];
        let Some(node) = &mut host.node else { return };
        let view = host.disk.view();
        let from = node.machine.end;
        law!(
            from >= view.base() || from >= offset,
            "{at} must apply from {from}, but its log begins at {}",
            view.base()
        );
        for (batch, _) in view.range(from, offset) {
            node.machine.apply(batch);
            self.laws.images.at(at, &node.machine);
        }
        law!(
            node.machine.end >= offset,
            "{at} must apply up to {offset}, but has {}",
            node.machine.end
        );
        host.disk.submit_commit(offset);
        self.acknowledge(at, offset);
        self.snapshot_if_due(at);
    }

    pub(super) fn disk_done(&mut self, at: usize, life: u64) {
        if !self.is_life(at, life) {
            return;
        }
        let loss = self.hosts[at].disk.loss();
        let tokens = self.hosts[at].disk.finish();
        if loss.is_some_and(|it| it != Loss::Empty) && self.hosts[at].disk.loss().is_none() {
            self.count("recovery complete");
        }
        let disk = self.hosts[at].disk.durable_state();
        self.laws.votes.durable(at, disk);
        self.trace.write_u64(tokens.len() as u64);
        for token in tokens {
            let Some(node) = &mut self.hosts[at].node else {
                return;
            };
            let carried = node.carried.remove(&token);
            let carried = carried.expect("a write for the completion");
            if self.config.then_first {
                self.execute(at, carried);
                self.input(at, Input::Written(token));
            } else {
                self.input(at, Input::Written(token));
                self.execute(at, carried);
            }
        }
        self.drive_disk(at);
    }

    pub(super) fn drive_disk(&mut self, at: usize) {
        let Some(life) = self.hosts[at].node.as_ref().map(|node| node.life) else {
            return;
        };
        if self.hosts[at].disk.begin() {
            let mut takes = self.config.disk.draw(&mut self.rng.disk);
            if self.config.stall.hits(&mut self.rng.disk) {
                takes += self.config.stall_ms.draw(&mut self.rng.disk);
                self.count("slow write");
            }
            self.at(takes, Event::DiskDone(at, life));
        }
    }
}

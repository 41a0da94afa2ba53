//! Leadership: append, commit, resign and shut down (KIP-595, KIP-853).

pub(super) mod claims;
pub(super) mod contact;
pub(super) mod identity;
pub(super) mod progress;
pub(super) mod serve;
pub(super) mod waiters;

use self::progress::majority_end;
use super::input::Proposal;
use super::log::writes::Completed;
use super::machine::{Raft, Shutdown, Step};
use super::messages::{ControlRecord, VoterNode};
use super::output::{Output, Write};
use super::roles::{Leader, Role};
use super::transition::Transition;
use super::voters::Source;
use crate::types::{Instant, Offset, ReplicaKey, Token};

/// How long a leader that shuts down waits for its successor, like Kafka.
const SHUTDOWN_TIMEOUT_MS: u64 = 5_000;

impl Raft {
    /// See [`super::Input::Written`].
    pub(super) fn written(&mut self, token: Token, step: &mut Step) {
        let now = step.now.instant;
        if self.is_writing_records(now) {
            self.restart_fetch_timeout(now);
        }
        match self.writes.complete(token, now) {
            Completed::Append(end) => {
                // A snapshot may have replaced the log meanwhile.
                self.log.durable_end = self.log.durable_end.max(end);
                self.advance_high_watermark(step);
            }
            Completed::QuorumState(began) => self.allow_for_write(now.since(began), now),
            Completed::Cut => {}
            Completed::Unexpected => {
                tracing::error!(token = token.0, "Ignored an unexpected completion (bug)");
            }
        }
    }

    pub(super) fn propose(&mut self, proposal: Proposal, step: &mut Step) {
        let Proposal {
            epoch,
            first,
            end,
            batches,
        } = proposal;
        if self.active_epoch() != Some(epoch) || first != self.log.end || end <= first {
            tracing::warn!(
                epoch = epoch.0,
                first = first.0,
                end = end.0,
                log_end = self.log.end.0,
                role = self.role.name(),
                "Dropped a proposal"
            );
            return;
        }
        let write = Write::Append {
            first,
            end,
            epoch,
            batches,
        };
        self.append(end, write, step);
        self.complete_fetches_of_voters(step);
    }

    /// Appends the first batch of the epoch. Its commit also commits the records of earlier epochs
    /// (KIP-595).
    pub(super) fn begin_epoch(&mut self, step: &mut Step) {
        let first = self.log.end;
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        leader.epoch_start = Some(first);
        let mut records = vec![ControlRecord::LeaderChange {
            leader: self.config.node.id,
            voters: self.voters.ids(),
            granting: leader.granted.clone(),
        }];
        if let Some(nodes) = self.voters_to_write() {
            records.push(ControlRecord::KraftVersion(self.voters.kraft_version()));
            records.push(ControlRecord::Voters(nodes));
        }
        self.log.epochs.begin(self.epoch, first);
        self.append_control(records, step);
        // An unproven leader keeps its mark until it has committed the gap that follows.
        let end = if self.leads_unproven() {
            self.log.end
        } else {
            first
        };
        self.recovery.leader_end = Some((self.epoch, end));
    }

    /// Appends a control batch. Voter changes in it are valid at once.
    pub(super) fn append_control(&mut self, records: Vec<ControlRecord>, step: &mut Step) {
        let first = self.log.end;
        let mut end = first;
        for record in &records {
            self.log.note_control(self.epoch, step.now.wall, record);
            self.voters.apply(end, record.clone());
            end = end.next();
        }
        let write = Write::AppendControl {
            first,
            epoch: self.epoch,
            timestamp: step.now.wall,
            records,
        };
        self.append(end, write, step);
        self.check_voters_changed(step);
    }

    /// The voter set, if a new epoch has to begin with one: other nodes cannot fetch the bootstrap
    /// snapshot, and this node's own entry may be outdated.
    fn voters_to_write(&self) -> Option<Vec<VoterNode>> {
        if self.voters.kraft_version() == 0 {
            return None;
        }
        let mut nodes = self.voters.nodes().to_vec();
        let own = self.config.node;
        let entry = nodes.iter_mut().find(|node| node.key == own);
        let outdated = entry.filter(|entry| !self.is_entry_current(entry));
        let is_needed = self.voters.source() == Source::Bootstrap || outdated.is_some();
        if let Some(entry) = outdated {
            *entry = self.own_entry();
        }
        is_needed.then_some(nodes)
    }

    /// Commits the records that are durable on a majority of the voters, once they include a record
    /// of this epoch (KIP-595).
    pub(super) fn advance_high_watermark(&mut self, step: &mut Step) {
        let own = self.voters.find(self.config.node).map(|node| node.key);
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let nodes = self.voters.nodes().iter();
        let ends = nodes.map(|node| match Some(node.key) == own {
            true => Some(self.log.durable_end),
            false => leader.progress.voter_end(node.key),
        });
        let end = majority_end(&ends.collect::<Vec<_>>());
        let is_in_epoch = leader.epoch_start.is_some_and(|start| end > Some(start));
        let Some(end) = end.filter(|_| is_in_epoch && end > self.high_watermark) else {
            return;
        };
        if end > self.log.durable_end
            && let Some(at) = self.writes.appended_at(end)
        {
            leader.others_commit_ms = step.now.instant.since(at);
        }
        let is_first = !std::mem::replace(&mut leader.announced, true);
        self.commit(end, step);
        if is_first {
            step.local.push(Output::BecameLeader { epoch: self.epoch });
        }
        self.complete_waiting_fetches(step);
        self.check_change_committed(step);
    }

    /// What this leader has committed in its own epoch, exclusive.
    pub(super) fn committed_in_epoch(&self) -> Option<Offset> {
        self.active_epoch().and(self.high_watermark)
    }

    pub(super) fn leave_leadership(&mut self, mut leader: Leader, step: &mut Step) {
        if leader.announced {
            step.local.push(Output::LostLeadership {
                epoch: self.epoch,
                leader: match &self.role {
                    Role::Follower(role) => Some(role.leader),
                    _ => None,
                },
            });
        }
        for waiter in leader.waiters.take_all() {
            self.reject_fetch(waiter, step);
        }
        self.abandon_change(leader.change, step);
    }

    /// Resigns in favour of the most caught up voters.
    pub(super) fn resign(&mut self, step: &mut Step, why: &'static str) {
        let Role::Leader(leader) = &self.role else {
            return;
        };
        let others = self.voters.others(self.config.node.id);
        let mut preferred: Vec<ReplicaKey> = others.map(|node| node.key).collect();
        preferred.sort_by_key(|key| std::cmp::Reverse(leader.progress.voter_end(*key)));
        self.transition(step, Transition::Resigned { preferred }, why);
    }

    /// Resigns without a successor, so that all voters wait before the next election. The next
    /// leader may fail for the same reason, and elections must not follow each other too fast.
    pub(super) fn resign_without_successor(&mut self, step: &mut Step) {
        if self.is_leader() {
            // An empty list would start all elections at once.
            let preferred = vec![self.config.node];
            let why = "the state machine cannot continue";
            self.transition(step, Transition::Resigned { preferred }, why);
        }
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.shutdown.is_some()
    }

    /// See [`super::Input::Shutdown`].
    pub(super) fn shut_down(&mut self, step: &mut Step) {
        self.quorum_changed = true;
        self.shutdown = Some(Shutdown {
            deadline: step.now.instant.plus_ms(SHUTDOWN_TIMEOUT_MS),
            was_leader: self.is_leader(),
            is_ready: false,
        });
        self.resign(step, "shutdown");
    }

    /// Lets the process stop once another node leads.
    pub(super) fn stop_if_ready(&mut self, step: &mut Step) {
        let has_successor = self.has_successor();
        if let Some(shutdown) = self.shutdown.as_mut().filter(|it| !it.is_ready)
            && (!shutdown.was_leader || step.now.instant >= shutdown.deadline || has_successor)
        {
            shutdown.is_ready = true;
            shutdown.deadline = Instant::NEVER;
            step.external.push(Output::MayStop);
        }
    }

    /// Whether another node leads, or no voter can be notified.
    fn has_successor(&self) -> bool {
        match &self.role {
            Role::Resigned(role) => {
                let others = self.other_voters();
                let mut ids = others.iter().map(|(node, _)| node.key.id);
                ids.all(|id| role.unreachable.contains(&id))
            }
            Role::Follower(_) => true,
            Role::Unattached(role) => role.leader.is_some(),
            Role::Prospective(_) | Role::Candidate(_) | Role::Leader(_) => false,
        }
    }
}

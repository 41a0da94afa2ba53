//! What the invariants know about losses, and no node does.
//!
//! Committed records are forfeited once no controller holds them, or only one that an option gave
//! up. A node that knows of their commit would reject the next leader for ever, so the operator
//! makes it forget.

use kraftd_core::node::PeerAnswer;
use kraftd_core::raft::{CallFault, PeerName, Response, RoleName};
use kraftd_core::types::{Offset, ReplicaKey};

use super::damage::Damage;
use super::link::State;
use super::{Event, World};
use crate::host::{Host, bootstrap, resolve, voters};
use crate::invariants::surveys_valid;

impl World {
    pub(super) fn host_of(&self, key: ReplicaKey) -> &Host<Event> {
        &self.hosts[key.id.0 as usize - 1]
    }

    /// The voter set or the mark of a node may have changed.
    pub(super) fn note_voters(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let configured = || (self.config.kraft_version == 0).then(|| voters(&self.config));
        let nodes = match host.raft() {
            Some(raft) => Some(raft.voters().to_vec()),
            None => host.disk.voters.clone(),
        };
        let nodes = nodes.or_else(configured).unwrap_or_default();
        host.voters = nodes.iter().map(|node| node.key).collect();
        if self.damaged && !self.has_sound_majority(None) {
            self.invariants.losses.excuse();
        }
    }

    /// Whether the sound voters, without this one, are a majority of every voter set.
    pub(super) fn has_sound_majority(&self, without: Option<usize>) -> bool {
        let without = without.map(|at| self.hosts[at].key);
        let is_sound = |key: &&ReplicaKey| {
            let host = self.host_of(**key);
            host.loss().is_none() && host.is_voter() && Some(host.key) != without
        };
        let mut sets = self.hosts.iter().map(|host| &host.voters);
        sets.all(|set| set.is_empty() || 2 * set.iter().filter(is_sound).count() > set.len())
    }

    /// The assumption of a jump: there was less than one election a second. Faults follow each
    /// other much faster here, so time passes before a marked node starts.
    pub(super) fn let_clock_pass_epochs(&mut self, at: usize) {
        if self.damaged && self.hosts[at].loss().is_some() {
            let lowest = self.top_epoch.next().time().0 - self.now as i64;
            self.wall_ms = self.wall_ms.max(lowest);
        }
    }

    pub(super) fn note_answer(&mut self, at: usize, outcome: &Result<PeerAnswer, CallFault>) {
        if let Ok(PeerAnswer::Raft(Response::Vote(response))) = outcome
            && let (Some(view), Some(process)) =
                (&response.local_status, &mut self.hosts[at].process)
        {
            let log = (view.last_epoch, Offset(view.log_end));
            process
                .surveys
                .answered(view.key.id.0 as usize - 1, log, self.now);
        }
    }

    /// Checks the invariants of recovery after a call.
    pub(super) fn check_recovery(&mut self, at: usize) {
        let Some(process) = &self.hosts[at].process else {
            return;
        };
        self.check_jump(at, process.node.raft().epoch());
        self.top_epoch = self.top_epoch.max(process.node.raft().epoch());
        let has_invented_claims = self.has_hostile_peers || self.invariants.holds.has_begun;
        if !process.node.raft().proven_losses().is_empty() && !has_invented_claims {
            self.invariants.losses.is_proven(at);
        }
        let split = process.node.raft().conflict();
        invariant!(
            split.is_none(),
            "{at} has {split:?}, but each loss was accepted"
        );
        let earlier_bar = process.surveys.bar;
        if process.node.raft().recovery_evidence() != process.surveys.survey.as_ref() {
            self.survey_changed(at);
        }
        let host = &mut self.hosts[at];
        let Some(process) = &mut host.process else {
            return;
        };
        let epoch = process.node.raft().epoch();
        if let Some(candidate) = process.node.raft().voted()
            && process.surveys.voted_in.replace(epoch) != Some(epoch)
        {
            let known = self.candidates.get(&(epoch, candidate.id)).copied();
            let own = (candidate.id == host.key.id).then(|| host.disk.view.position());
            if let Some(log) = own.or(known) {
                surveys_valid::voted(at, log, earlier_bar.min(process.surveys.bar));
            }
        }
    }

    fn survey_changed(&mut self, at: usize) {
        let servers = bootstrap(&self.config);
        let listed = (0..self.config.listed).filter(|other| *other != at);
        let others: Vec<_> = listed.filter(|it| !self.hosts[*it].setup.is_java).collect();
        let Some(process) = &mut self.hosts[at].process else {
            return;
        };
        let invariant = &mut process.surveys;
        (invariant.survey, invariant.bar, invariant.given_up) = (
            process.node.raft().recovery_evidence().cloned(),
            None,
            Vec::new(),
        );
        let Some(survey) = &invariant.survey else {
            return;
        };
        let gives_up = !survey.given_up.is_empty();
        let given_up = survey.given_up.iter().filter_map(|peer| match *peer {
            PeerName::Node(id) | PeerName::Moved(id) => Some(id.0 as usize - 1),
            PeerName::Bootstrap(index) => resolve(&servers[index].0),
        });
        invariant.given_up = given_up.collect();
        invariant.concluded(at, others.into_iter(), self.now);
        if gives_up {
            self.count("survey gives up a controller");
            self.invariants.losses.excuse();
            self.at(0, Event::Settle);
        }
        if self.damaged {
            self.invariants.losses.survey_is_valid(at);
        }
        self.count("survey is valid");
    }

    pub(super) fn settle(&mut self) {
        let processes = self.hosts.iter().filter_map(|host| host.process.as_ref());
        let given_up: Vec<usize> = processes
            .flat_map(|it| it.surveys.given_up.clone())
            .collect();
        // What it still commits with old votes and acknowledgements is given up with it.
        for at in given_up.iter().copied() {
            let role = self.hosts[at].raft().map(|raft| raft.role_name());
            if matches!(role, Some(RoleName::Leader | RoleName::Candidate)) {
                self.kill(at);
            }
        }
        self.examine_stopped();
        let holders = (0..self.config.listed).filter(|at| !given_up.contains(at));
        let ends = holders.map(|at| self.invariants.committed.held_by(&self.hosts[at].disk.view));
        let kept = ends.max().unwrap_or(Offset::ZERO);
        if kept < self.invariants.committed.end() {
            self.forfeit(kept);
        }
    }

    fn forfeit(&mut self, kept: Offset) {
        self.count("committed records lost with a majority");
        let line = format_args!("records from {kept} on are lost");
        self.trace.line(self.now, "world", line);
        let lost = self.invariants.committed.forfeit(kept);
        self.invariants.losses.forfeit(lost);
        self.invariants.images.forfeit(kept);
        self.invariants.numbers.forfeit(self.top_epoch);
        self.invariants.gaps.forfeit();
        self.wipe_brokers();
        for at in 0..self.hosts.len() {
            self.forget_after(at, kept);
        }
        // Responses of dead processes may report the old commit offset.
        for link in self.links.values_mut() {
            let process = link.to.and_then(|to| self.hosts[to].process.as_ref());
            if matches!(link.state, State::Open(life) if process.is_none_or(|it| it.life != life)) {
                link.state = State::Dead;
            }
        }
    }

    /// Neither the node nor its backups know any more that records after `kept` were committed.
    fn forget_after(&mut self, at: usize, kept: Offset) {
        let host = &self.hosts[at];
        let knows_more = host.process.as_ref().is_some_and(|process| {
            let raft = process.node.raft();
            let is_receiving = process.is_receiving || raft.download_progress().is_some();
            raft.high_watermark() > Some(kept) || is_receiving
        });
        if knows_more || host.disk.commit > kept || host.disk.has_snapshot_after(kept) {
            self.kill(at);
        }
        self.examine_stopped();
        let host = &mut self.hosts[at];
        host.backups.retain_mut(|backup| {
            let opened = backup.open(&backup.memory.fork(), true);
            backup.found(
                &opened.expect("a usable backup").recovered,
                &self.invariants.logs,
            );
            backup.forget_commit_after(kept);
            !backup.has_snapshot_after(kept)
        });
        host.disk.forget_commit_after(kept);
        if host.disk.has_snapshot_after(kept) {
            self.damage(at, Damage::Deleted);
        }
    }
}

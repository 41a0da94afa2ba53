//! Collects the answers for `survey.rs`.
//!
//! A round asks the voters of every reported voter set and the configured controllers: a copy may
//! be older than the last change of the voters. The next round begins after the last answer, so two
//! equal rounds show the state of all controllers at one instant.
//!
//! The request is a pre-vote with a tag. kraftd answers with its own view. Java ignores the tag,
//! and grants the pre-vote if it has no leader and no longer log. Its own requests for votes show
//! which log to try.

use super::loss::Position;
use super::probes::ROUND_MS;
use super::state::{OpenRound, Rounds};
use super::survey::{Answer, Obstacle, RecoveryEvidence, Round};
use crate::raft::calls::{Call, Probe};
use crate::raft::machine::Raft;
use crate::raft::messages::{CallFault, Request, VoteRequest, VoteResponse};
use crate::raft::output::{Peer, PeerName};
use crate::raft::role_name::RoleName;
use crate::raft::step::Step;
use crate::types::{ErrorCode, Instant, ReplicaKey};

/// An option gives up controllers that have not answered for this time.
const GIVE_UP_MS: u64 = 5_000;

/// A voter without a leader requests votes more often than once in this many election timeouts.
const HEARD_TIMEOUTS: u64 = 10;

/// Limits the memory for invented ids.
const HEARD_MAX: usize = 1_000;

impl Rounds {
    /// The next survey needs two new rounds.
    pub(super) fn discard(&mut self) {
        (self.open, self.last) = (None, None);
    }

    /// The candidate may be a voter that only Java's controllers know.
    pub(super) fn note(&mut self, request: &VoteRequest, now: Instant) {
        let id = request.candidate.id;
        if self.heard.len() < HEARD_MAX || self.heard.contains_key(&id) {
            let log = (request.last_epoch, request.last_offset);
            self.heard.insert(id, (log, now));
        }
    }

    /// Ends the wait for `peer`, if round `number` is still open.
    fn take(&mut self, number: u64, peer: PeerName) -> Option<(&mut OpenRound, Peer)> {
        let open = self.open.as_mut().filter(|_| number == self.number)?;
        let at = open.waiting.iter().position(|(it, _)| it.name == peer)?;
        let (peer, _) = open.waiting.remove(at);
        Some((open, peer))
    }

    pub(super) fn failed(&mut self, number: u64, name: PeerName, fault: CallFault) {
        let heard = match name {
            PeerName::Node(id) => self.heard.get(&id).map(|(log, _)| (id, *log)),
            PeerName::Moved(_) | PeerName::Bootstrap(_) => None,
        };
        if let Some((open, peer)) = self.take(number, name) {
            open.round.silent.insert(name, address(&peer));
            let heard = heard.filter(|_| fault == CallFault::Unsupported);
            open.round.unconfirmed.extend(heard);
        }
    }
}

fn address(peer: &Peer) -> String {
    format!("{}:{}", peer.host, peer.port)
}

impl Raft {
    /// Begins and ends rounds. Returns the result after two equal ones.
    pub(super) fn continue_survey(
        &mut self,
        step: &Step,
    ) -> Option<Result<RecoveryEvidence, Obstacle>> {
        let now = step.now.instant;
        if self.recovery.rounds.open.is_none() && self.recovery.rounds.next_at <= now {
            self.begin_round(now);
        }
        let is_over = |it: &mut OpenRound| it.waiting.is_empty() || it.deadline <= now;
        let OpenRound {
            mut round, waiting, ..
        } = self.recovery.rounds.open.take_if(is_over)?;
        let silent = waiting.iter().map(|(peer, _)| (peer.name, address(peer)));
        round.silent.extend(silent);
        let is_alone = round == Round::default();
        let own = self.own_view(self.config.peer_listener(), step);
        round.answers.push(own.into());
        round.answers.sort_by_key(|it| (it.key, it.stamp, it.log));
        round.answers.dedup();
        let obstacle = self.check_choice(&round);
        let (mut options, rounds) = (self.recovery.options, &mut self.recovery.rounds);
        options.accept_lost_log |= self.recovery.split.is_some();
        rounds.next_at = now.plus_ms(ROUND_MS);
        let last = rounds.last.take();
        if last.as_ref().is_none_or(|it| it.silent != round.silent) {
            rounds.silent_since = now;
        }
        let is_early = now.since(rounds.silent_since) < GIVE_UP_MS;
        let round = rounds.last.insert(round);
        let result = (is_alone || last.as_ref() == Some(round))
            .then(|| obstacle.map_or_else(|| round.judge(self.config.node, options), Err));
        result.filter(|it| !(is_early && it.as_ref().is_ok_and(|it| !it.given_up.is_empty())))
    }

    /// After the choice of a history, a survey needs that log, and no controller with another.
    fn check_choice(&self, round: &Round) -> Option<Obstacle> {
        let kept = self.conflict()?.kept?;
        let of_java = round.unconfirmed.keys().map(|id| PeerName::Node(*id));
        let others = round.undecided.iter().chain(round.granted.keys());
        if let Some(peer) = others.copied().chain(of_java).next() {
            return Some(Obstacle::OtherHistory(peer));
        }
        let has_log = |it: &Answer| it.log.1.0 > 0 && self.is_chosen(it.key.id, it.log.0);
        (!round.answers.iter().any(has_log)).then_some(Obstacle::ChosenMissing(kept))
    }

    fn begin_round(&mut self, now: Instant) {
        self.recovery.clocks.begin_round();
        let waiting = self.survey_targets();
        let age_max = HEARD_TIMEOUTS * self.config.election_timeout_ms;
        let rounds = &mut self.recovery.rounds;
        rounds.heard.retain(|_, (_, at)| now.since(*at) < age_max);
        let reported = rounds.last.iter().map(Round::longest_answer);
        let logs = rounds.heard.values().map(|(log, _)| *log).chain(reported);
        rounds.number += 1;
        rounds.open = Some(OpenRound {
            round: Round::default(),
            waiting,
            offered: logs.fold(self.log.position(), Position::max),
            deadline: now.plus_ms(self.config.request_timeout_ms),
        });
    }

    /// Each address once. A voter may have two: in the own voter set, and in a newer one.
    fn survey_targets(&self) -> Vec<(Peer, Option<ReplicaKey>)> {
        let voters = self.voters.peers(&self.config).into_iter();
        let mut all: Vec<_> = voters.map(|(node, peer)| (peer, Some(node.key))).collect();
        let last = self.recovery.rounds.last.iter();
        let mut answers: Vec<&Answer> = last.flat_map(|it| &it.answers).collect();
        answers.sort_by_key(|it| std::cmp::Reverse(it.log));
        let reported = answers.iter().flat_map(|it| &it.voters);
        let reported = reported.filter_map(|it| Some((it.key, it.endpoint.clone()?)));
        // Like Kafka, the static voters serve as bootstrap servers if there are none.
        let configured = self.config.static_voters.iter();
        let configured = configured.filter(|_| self.config.bootstrap.is_empty());
        let configured = configured.filter_map(|node| {
            let peer = self.peer_at(node.key.id, &node.endpoints)?;
            Some((node.key, (peer.host, peer.port)))
        });
        let is_asked = |all: &[(Peer, _)], host: &str, port| {
            all.iter().any(|(it, _)| it.host == host && it.port == port)
        };
        for (key, (host, port)) in reported.chain(configured) {
            let mut names = [PeerName::Node(key.id), PeerName::Moved(key.id)].into_iter();
            let name = names.find(|name| all.iter().all(|(it, _)| it.name != *name));
            let is_new = key.id != self.config.node.id && !is_asked(&all, &host, port);
            all.extend(
                name.filter(|_| is_new)
                    .map(|name| (Peer { name, host, port }, Some(key))),
            );
        }
        for peer in self.config.bootstrap_peers() {
            if !is_asked(&all, &peer.host, peer.port) {
                all.push((peer, None));
            }
        }
        all
    }

    pub(super) fn send_survey(&mut self, step: &mut Step) {
        let rounds = &self.recovery.rounds;
        let Some(open) = &rounds.open else {
            return;
        };
        let (probe, (last_epoch, last_offset)) = (Probe::Survey(rounds.number), open.offered);
        for (peer, voter) in open.waiting.clone() {
            let request = Request::StatusQuery(VoteRequest {
                cluster_id: self.config.request_cluster_id(),
                voter,
                candidate: VoteRequest::NO_CANDIDATE,
                epoch: self.epoch,
                last_epoch,
                last_offset,
                pre_vote: true,
            });
            self.send_probe(peer, probe, request, step);
        }
    }

    pub(super) fn survey_answered(
        &mut self,
        number: u64,
        call: Call,
        response: VoteResponse,
        step: &mut Step,
    ) {
        // An older epoch in the response is no failure here, and needs no backoff.
        if response.local_status.is_none() || response.hint.epoch >= self.epoch {
            self.accept_response(call, response.error, &response.hint, step);
        }
        let counts = response.error.code() != ErrorCode::BrokerNotAvailable
            && response
                .local_status
                .iter()
                .all(|it| self.shares_choice(it));
        let (own, rounds) = (self.log.stamp(), &mut self.recovery.rounds);
        match response.error.code() {
            // The request is repeated in the new epoch.
            ErrorCode::FencedLeaderEpoch => return,
            // Another node has the address.
            ErrorCode::InconsistentClusterId | ErrorCode::InvalidVoterKey => {
                return rounds.failed(number, call.peer, CallFault::Closed);
            }
            _ => {}
        }
        if let Some(view) = &response.local_status {
            rounds.heard.remove(&view.key.id);
        }
        let Some((open, _)) = rounds.take(number, call.peer) else {
            return;
        };
        match response.local_status {
            // A bootstrap server is another name of this node.
            Some(view) if (view.key, view.log_incarnation) == (self.config.node, own) => {}
            Some(view) if view.role != RoleName::Leader && counts => {
                let now = step.now.instant;
                self.recovery.clocks.note(view.key.id, view.wall, now);
                open.round.answers.push((*view).into());
            }
            None if response.granted => drop(open.round.granted.insert(call.peer, open.offered)),
            _ => drop(open.round.undecided.insert(call.peer)),
        }
    }
}

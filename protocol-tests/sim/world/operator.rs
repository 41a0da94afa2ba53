//! The operator adds and removes voters and upgrades kraft.version (KIP-853), and
//! helps after losses.

use kraftd_core::raft::{
    AddVoterRequest, ChangeVoterResponse, Loss, LossSeverity, RemoveVoterRequest, Request,
};
use kraftd_core::raft::{Raft, VoterNode};
use kraftd_core::types::features::KRAFT_VERSION;
use kraftd_core::types::{Epoch, ErrorCode, Offset, ReplicaKey};

use super::World;
use super::damage::Damage;
use super::link::Caller;
use crate::clients::admin;
use crate::cluster::CLUSTER;
use crate::config::Setup;
use crate::host::{bootstrap, endpoints, format};

/// Enough for a survey that gives up silent voters, and for several elections.
const HELP_MS: u64 = 25_000;

/// Enough for a wrong survey or election without the operator.
const FIRST_HELP_MS: u64 = 5_000;

impl World {
    pub(super) fn change_voters(&mut self) {
        let Some(leader) = self.running_leader() else {
            return;
        };
        if let Some(raft) = self.hosts[leader]
            .raft()
            .filter(|it| it.kraft_version() == 0)
        {
            self.count(match raft.check_kraft_version(1) {
                Ok(()) => "kraft.version upgraded",
                Err(_) => "kraft.version not upgraded",
            });
            return self.administer(2, admin::upgrade(KRAFT_VERSION, 1));
        }
        let at = self.any_host();
        self.change_voter(leader, at);
    }

    /// Asks the leader to remove this node from the voters, or to add it.
    pub(super) fn change_voter(&mut self, leader: usize, at: usize) {
        let voters = &self.hosts[leader].voters;
        let key = self.hosts[at].key;
        let cluster_id = Some(CLUSTER.to_owned());
        let request = match voters.iter().any(|voter| voter.id == key.id) {
            true => Request::RemoveVoter(RemoveVoterRequest {
                cluster_id,
                voter: key,
            }),
            false => Request::AddVoter(AddVoterRequest {
                cluster_id,
                timeout_ms: 2_000,
                voter: key,
                endpoints: endpoints(key.id),
                ack_when_committed: self.rng.faults.below(2) == 0,
            }),
        };
        self.raft_request(Caller::Absent, leader, request);
    }

    /// All nodes run. A leader must follow without an option if a majority has its log and all
    /// controllers answer; otherwise with `--accept-lost-log`.
    pub(super) fn help_if_needed(&mut self) {
        let before = self.acknowledged;
        let has_progress = |world: &Self| world.acknowledged >= before + 20;
        for round in 0..=self.hosts.len() + 3 {
            let wait_ms = if round == 0 { FIRST_HELP_MS } else { HELP_MS };
            if self.run_until(self.now + wait_ms, has_progress) || !self.is_any_recovering() {
                return;
            }
            if self.restore_first_voters() {
                self.count("operator names the voters again");
            } else if let Some(at) = self.non_voter_with_longest_log() {
                self.count("only a non-voter has the longest log");
                self.invariants.losses.excuse();
                self.damage(at, Damage::Deleted);
            } else if round > 0 && self.replace_java() {
                self.count("operator replaces Java's controllers");
            } else if self.needs_option() {
                self.count("operator accepts the loss of a majority");
                let all = 0..self.hosts.len();
                let marked: Vec<_> = all.filter(|at| self.hosts[*at].loss().is_some()).collect();
                for at in marked {
                    // In half of the runs, the operator first tries the variable for pods.
                    match round == 0 && before.is_multiple_of(2) {
                        true => self.hosts[at].options.accepted_log = self.longest_position(),
                        false => self.hosts[at].options.accept_lost_log = true,
                    }
                    self.kill(at);
                }
            }
        }
    }

    /// The value of `KRAFTD_ACCEPT_LOST_LOG` that a warning would name now.
    pub(super) fn longest_position(&self) -> Option<(Epoch, Offset)> {
        self.hosts.iter().map(|it| it.disk.view.position()).max()
    }

    /// If no controller knows that it is a voter, the first voters that have lost everything get
    /// the checkpoint of `format` back. This stands for `kraftd recover`.
    fn restore_first_voters(&mut self) -> bool {
        let voters = 0..self.config.voters;
        let empty: Vec<_> = voters
            .filter(|at| self.hosts[*at].voters.is_empty())
            .collect();
        if self.hosts.iter().any(|host| host.is_voter()) || self.config.kraft_version == 0 {
            return false;
        }
        for at in empty.iter().copied() {
            self.kill(at);
            let host = &mut self.hosts[at];
            format(&host.disk.memory, host.key, &self.config);
        }
        !empty.is_empty()
    }

    /// Without any damage, a voter that joins a new cluster late recovers, too. A formatted voter
    /// stays empty if no other voter answers its survey.
    fn is_any_recovering(&self) -> bool {
        let mut losses = self.hosts.iter().filter_map(|host| host.loss());
        losses.any(|loss| loss != Loss::Empty || self.damaged)
    }

    fn non_voter_with_longest_log(&self) -> Option<usize> {
        let listed = &self.hosts[..self.config.listed];
        // A repair can shorten a log to a time when its node was the only voter.
        let is_voter = |at: usize| {
            let reported = listed[at].raft().map(Raft::reported_voters);
            let is_named = |it: &[VoterNode]| it.iter().any(|it| it.key.id == listed[at].key.id);
            listed[at].is_voter() && reported.is_none_or(is_named)
        };
        let log = |at: &usize| (listed[*at].disk.view.position(), is_voter(*at));
        let longest = (0..listed.len()).max_by_key(log)?;
        let has_records = listed[longest].disk.view.end() > Offset::ZERO;
        (has_records && !is_voter(longest)).then_some(longest)
    }

    /// Java's controllers report no voter set, Kafka 3.9 answers no survey, and a non-voter may
    /// follow a dead leader for ever. A stand-in that joined late recovers, which Java never does.
    fn replace_java(&mut self) -> bool {
        let mut voters = self.hosts.iter().flat_map(|host| &host.voters);
        let is_dynamic = voters.any(|voter| !voter.directory.is_nil())
            || self.config.listed > self.config.voters;
        let hides = |at: &usize| {
            let Setup {
                is_java, pre_vote, ..
            } = self.hosts[*at].setup;
            is_java && (is_dynamic || !pre_vote || self.hosts[*at].loss().is_some())
        };
        let found: Vec<_> = (0..self.hosts.len()).filter(hides).collect();
        for at in found.iter().copied() {
            self.kill(at);
            let setup = &mut self.hosts[at].setup;
            (setup.is_java, setup.pre_vote) = (false, true);
        }
        !found.is_empty()
    }

    fn needs_option(&self) -> bool {
        let listed = &self.hosts[..self.config.listed];
        let is_lost = |key: &&ReplicaKey| {
            LossSeverity::from(self.host_of(**key).loss()) == LossSeverity::Lost
        };
        let mut sets = listed.iter().map(|host| &host.voters);
        sets.any(|set| 2 * set.iter().filter(is_lost).count() > set.len())
            || listed.iter().any(|host| !host.setup.pre_vote)
            || self.config.unknown_name && !bootstrap(&self.config).is_empty()
    }

    pub(super) fn voter_change_ended(&mut self, what: &str, response: &ChangeVoterResponse) {
        self.count(match (what, response.error) {
            ("add", ErrorCode::None) => "voter added",
            ("add", _) => "voter not added",
            (_, ErrorCode::None) => "voter removed",
            (_, _) => "voter not removed",
        });
    }
}

//! Decides from the responses of all controllers whether a recovering voter may vote, and for which
//! log.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::raft::loss::{LossSeverity, RecoveryOptions};
use crate::raft::messages::{LocalStatus, LogPosition, VoterView};
use crate::raft::output::PeerName;
use crate::types::conflict::HistoryConflict;
use crate::types::{Epoch, NodeId, Offset, ReplicaKey};

/// The part of a kraftd node's status that a recovery needs. If two reports of a node are equal,
/// its log has not changed between them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::raft) struct ControllerReport {
    pub(in crate::raft) key: ReplicaKey,
    /// Changes when the node restarts or deletes records.
    pub(super) log_incarnation: i64,
    loss_severity: LossSeverity,
    pub(in crate::raft) log: LogPosition,
    /// The voter set in the node's log.
    pub(super) voters: Vec<VoterView>,
}

impl From<LocalStatus> for ControllerReport {
    fn from(mut status: LocalStatus) -> Self {
        // The time of a voter's silence grows, and would make all rounds differ.
        for voter in &mut status.voters {
            voter.silent_ms = None;
        }

        Self {
            key: status.key,
            log_incarnation: status.log_incarnation,
            loss_severity: status.loss_severity,
            log: (status.last_epoch, Offset(status.log_end)),
            voters: status.voters,
        }
    }
}

impl ControllerReport {
    /// Whether the reported voter set contains `key`.
    fn has_voter(&self, key: ReplicaKey) -> bool {
        self.voters.iter().any(|voter| voter.key.names(key))
    }

    /// The epoch of the last record in the node's log.
    pub(super) const fn last_epoch(&self) -> Epoch {
        let (epoch, _) = self.log;
        epoch
    }

    fn has_records(&self) -> bool {
        let (_, end) = self.log;
        end > Offset::ZERO
    }
}

/// The results of one status query to each controller.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::raft) struct QueryRound {
    /// The reports of the kraftd nodes, including this one, sorted by key.
    pub(in crate::raft) reports: Vec<ControllerReport>,
    /// The Java controllers that have granted the query as a pre-vote, each with the offered log.
    /// They have no leader, and no longer log than that one.
    pub(in crate::raft) granted: BTreeMap<PeerName, LogPosition>,
    /// The voters without the pre-vote (Kafka 3.9), each with the log in its last Vote request.
    /// Nothing confirms that log, so they also count as silent. It still raises the vote floor.
    pub(in crate::raft) unconfirmed: BTreeMap<NodeId, LogPosition>,
    /// The controllers that run, but whose log is unknown: they lead, or refuse the query.
    pub(in crate::raft) undecided: BTreeSet<PeerName>,
    /// The controllers that have not responded, each with its address.
    pub(in crate::raft) silent: BTreeMap<PeerName, String>,
}

/// What two equal rounds of status queries allow a recovering voter to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryEvidence {
    /// The last epoch and the end of the longest log, which becomes the voter's vote floor.
    pub longest: (Epoch, Offset),
    /// The silent controllers that the operator's option has given up.
    pub given_up: Vec<PeerName>,
    /// The intact logs are no majority, so committed records may be missing from all logs.
    pub is_unproven: bool,
    /// The node with the longest log, if no voter has that log. No election can succeed then.
    pub non_voter: Option<NodeId>,
}

/// Why a recovering voter has to wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::raft) enum RecoveryBlocker {
    /// The voters without a loss are a majority, so they elect a leader without this node.
    HealthyMajority,
    /// No reported voter set contains this node.
    NotNeeded,
    /// This controller runs, but does not report its log.
    Undecided(PeerName),
    /// Some controllers do not respond, and may have the longest log.
    Silent {
        /// The names and addresses of these controllers.
        names: String,
        /// The option that gives them up; `None` if no majority would be left.
        option: Option<&'static str>,
        /// The value of [`RecoveryOptions::accepted_log`] that has the same effect as the option.
        accepted_log: Option<LogPosition>,
        /// Too few logs are known to be left. The option would waive that guard, too.
        lacks_majority_of_logs: bool,
    },
    /// A majority has lost records. With the value of [`RecoveryOptions::accepted_log`] that
    /// accepts this.
    LostMajority(Option<LogPosition>),
    /// Only this node has the longest log, and it is not a voter.
    NonVoter(NodeId),
    /// This controller has not carried out the operator's choice between conflicting logs.
    OtherHistory(PeerName),
    /// No controller reports the history that the operator has chosen, which is that of this voter.
    ChosenMissing(NodeId),
}

/// How far a round lets this node rely on a voter, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum VoterCondition {
    /// The voter has lost nothing, and its own log has it as a voter, so it takes part in
    /// elections.
    Healthy,
    /// The voter has all records that it has acknowledged.
    LogIntact,
    /// The voter has a log that was intact at some time, but may be outdated.
    LogOutdated,
    /// The voter has certainly lost records.
    RecordsLost,
    /// The voter has not responded.
    Silent,
}

/// Whether a majority of these voters is in the condition `worst`, or in a better one.
fn has_majority(voters: &[VoterCondition], worst: VoterCondition) -> bool {
    2 * count_at_least(voters, worst) > voters.len()
}

fn count_at_least(voters: &[VoterCondition], worst: VoterCondition) -> usize {
    voters.iter().filter(|voter| **voter <= worst).count()
}

/// The node id behind a peer; `None` for a bootstrap server.
const fn node_id(peer: PeerName) -> Option<NodeId> {
    match peer {
        PeerName::Node(id) | PeerName::Moved(id) => Some(id),
        PeerName::Bootstrap(_) => None,
    }
}

impl QueryRound {
    /// The longest log that a kraftd node has reported.
    pub(super) fn longest_reported_log(&self) -> LogPosition {
        let logs = self.reports.iter().map(|report| report.log);
        logs.max().unwrap_or_default()
    }

    /// After the operator's choice between conflicting logs, checks that a controller has the
    /// chosen history, and that none may have the other.
    pub(super) fn check_chosen_history(
        &self,
        conflict: Option<HistoryConflict>,
    ) -> Result<(), RecoveryBlocker> {
        let Some(
            conflict @ HistoryConflict {
                kept: Some(kept), ..
            },
        ) = conflict
        else {
            return Ok(());
        };

        // Only a report shows that a controller has carried the choice out.
        let without_pre_vote = self.unconfirmed.keys().map(|id| PeerName::Node(*id));
        let with_pre_vote = self.undecided.iter().chain(self.granted.keys());
        if let Some(peer) = with_pre_vote.copied().chain(without_pre_vote).next() {
            return Err(RecoveryBlocker::OtherHistory(peer));
        }

        let has_chosen_log = |report: &ControllerReport| {
            report.has_records() && conflict.is_chosen(report.key.id, report.last_epoch())
        };
        if !self.reports.iter().any(has_chosen_log) {
            return Err(RecoveryBlocker::ChosenMissing(kept));
        }
        Ok(())
    }

    /// Decides what the recovering voter `local_key` may do, if two rounds in a row had this
    /// result.
    pub(in crate::raft) fn derive_evidence(
        &self,
        local_key: ReplicaKey,
        options: RecoveryOptions,
    ) -> Result<RecoveryEvidence, RecoveryBlocker> {
        use VoterCondition::{Healthy, LogIntact, LogOutdated, RecordsLost};

        // Any of the reported voter sets may be the current one, so each condition is tested on
        // all.
        let voter_sets = self.voter_sets();

        // A voter with a loss votes only if the quorum cannot elect a leader without it.
        if !self
            .reports
            .iter()
            .any(|report| report.has_voter(local_key))
        {
            return Err(RecoveryBlocker::NotNeeded);
        }
        if voter_sets.iter().all(|set| has_majority(set, Healthy)) {
            return Err(RecoveryBlocker::HealthyMajority);
        }
        if let Some(peer) = self.undecided.first() {
            return Err(RecoveryBlocker::Undecided(*peer));
        }

        let other_logs = self.granted.values().chain(self.unconfirmed.values());
        let longest = other_logs
            .copied()
            .fold(self.longest_reported_log(), LogPosition::max);

        // The operator can accept a loss by naming the longest log. An empty log cannot be named,
        // because it looks the same after every loss.
        let accepted_log = Some(longest).filter(|(_, end)| *end > Offset::ZERO);
        let accepts_lost_log = options.accept_lost_log
            || (accepted_log.is_some() && accepted_log == options.accepted_log);

        // If a majority has no log, a committed record may be missing from all remaining logs.
        let has_majority_lost_records = voter_sets
            .iter()
            .any(|set| 2 * count_at_least(set, LogOutdated) < set.len());
        let is_loss_accepted = !has_majority_lost_records || accepts_lost_log;

        // A silent controller may have the longest log. Only an option gives it up, and only if a
        // majority responds.
        let silent = self.silent_controllers();
        let has_majority_responded = voter_sets.iter().any(|set| has_majority(set, RecordsLost));
        let has_option = options.accept_lost_vote || accepts_lost_log;
        let may_give_up = has_option && has_majority_responded && is_loss_accepted;
        if !silent.is_empty() && !may_give_up {
            let option = if has_majority_lost_records {
                "--accept-lost-log"
            } else {
                "--accept-lost-vote"
            };
            return Err(RecoveryBlocker::Silent {
                names: Vec::from_iter(silent.into_values()).join(", "),
                option: has_majority_responded.then_some(option),
                accepted_log,
                lacks_majority_of_logs: has_majority_lost_records,
            });
        }
        if !is_loss_accepted {
            return Err(RecoveryBlocker::LostMajority(accepted_log));
        }

        // A majority of intact logs contains every committed record. The current voter set may be
        // unknown, so the set of all controllers needs such a majority too.
        let is_proven = voter_sets.iter().all(|set| has_majority(set, LogIntact))
            && has_majority(&self.all_controllers(&silent), LogIntact);

        Ok(RecoveryEvidence {
            longest,
            is_unproven: !is_proven,
            given_up: silent.into_keys().collect(),
            non_voter: self.non_voter_with(longest),
        })
    }

    /// For each reported voter set, the conditions of its voters.
    fn voter_sets(&self) -> Vec<Vec<VoterCondition>> {
        let conditions = |report: &ControllerReport| {
            let voters = report.voters.iter();
            voters.map(|voter| self.condition_of(voter.key)).collect()
        };

        let reports = self.reports.iter();
        let with_voters = reports.filter(|report| !report.voters.is_empty());
        with_voters.map(conditions).collect()
    }

    /// A node that has reported the log `longest`, if no voter is known to have that log.
    fn non_voter_with(&self, longest: LogPosition) -> Option<NodeId> {
        let nodes_with_log = || self.reports.iter().filter(|report| report.log == longest);

        // A Java controller that has granted the pre-vote may have that log too.
        let may_be_on_voter =
            nodes_with_log().any(|report| report.has_voter(report.key)) || !self.granted.is_empty();
        if may_be_on_voter {
            return None;
        }
        nodes_with_log().next().map(|report| report.key.id)
    }

    /// The condition of a voter in this round. If two processes have its key, the worse one counts.
    fn condition_of(&self, voter: ReplicaKey) -> VoterCondition {
        let reports = self.reports.iter().filter(|report| voter.names(report.key));
        let conditions = reports.map(|report| match report.loss_severity {
            LossSeverity::None if report.has_voter(report.key) => VoterCondition::Healthy,
            LossSeverity::None | LossSeverity::Vote => VoterCondition::LogIntact,
            LossSeverity::Copy => VoterCondition::LogOutdated,
            LossSeverity::Lost => VoterCondition::RecordsLost,
        });
        if let Some(worst) = conditions.max() {
            return worst;
        }

        if self.has_report_of(voter.id) {
            // The node has another directory now.
            VoterCondition::RecordsLost
        } else if self.has_pre_vote_of(voter.id) {
            VoterCondition::Healthy
        } else if self.unconfirmed.contains_key(&voter.id) {
            VoterCondition::LogOutdated
        } else {
            VoterCondition::Silent
        }
    }

    fn has_report_of(&self, id: NodeId) -> bool {
        self.reports.iter().any(|report| report.key.id == id)
    }

    fn has_pre_vote_of(&self, id: NodeId) -> bool {
        self.granted.keys().any(|peer| node_id(*peer) == Some(id))
    }

    /// The controllers that have responded at none of their addresses, each with its description
    /// for the operator.
    fn silent_controllers(&self) -> BTreeMap<PeerName, String> {
        // A reported voter may have no address, so that it was never asked.
        let mut silent = BTreeMap::new();
        for voter in self.reports.iter().flat_map(|report| &report.voters) {
            let peer = PeerName::Node(voter.key.id);
            silent.insert(peer, peer.to_string());
        }
        for (peer, address) in &self.silent {
            let peer = node_id(*peer).map_or(*peer, PeerName::Node);
            silent.insert(peer, format!("{peer} at {address}"));
        }

        let has_responded = |id| self.has_report_of(id) || self.has_pre_vote_of(id);
        silent.retain(|peer, _| !node_id(*peer).is_some_and(has_responded));
        silent
    }

    /// The conditions of all controllers, whether they are voters or not.
    fn all_controllers(&self, silent: &BTreeMap<PeerName, String>) -> Vec<VoterCondition> {
        let reports = self.reports.iter();
        let reporting = reports.map(|report| self.condition_of(report.key));

        // The Java controller's response has no node id. So a bootstrap server may be another name
        // of a voter, and must not count as a further intact log.
        let granting = self.granted.keys().map(|peer| match node_id(*peer) {
            Some(_) => VoterCondition::Healthy,
            None => VoterCondition::LogOutdated,
        });

        let silent = silent.keys().map(|_| VoterCondition::Silent);
        reporting.chain(granting).chain(silent).collect()
    }
}

impl RecoveryEvidence {
    /// Tells the operator what this node now votes for, and what that can lose.
    pub(super) fn log(&self) {
        let (epoch, end) = self.longest;
        for peer in &self.given_up {
            tracing::warn!(
                "As requested, this node stops waiting for {peer}, which is not responding"
            );
        }
        tracing::info!(
            "This node votes for the longest log among the controllers, which ends at offset {end} \
             in epoch {epoch}"
        );
        if self.is_unproven {
            tracing::warn!(
                "Too few logs are intact to prove that no committed metadata is missing. If the \
                 next leader is a Java controller, that leader might reuse producer ids and \
                 leader epochs. In that case use `kraftd recover`, unless you know that nothing \
                 was lost"
            );
        }
    }
}

impl fmt::Display for RecoveryBlocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let advice = |option: &str, accepted_log: Option<LogPosition>| {
            let variable = accepted_log.map_or_else(String::new, |(epoch, end)| {
                format!(" or the environment variable KRAFTD_ACCEPT_LOST_LOG={epoch}-{end}")
            });
            format!("{option}{variable}, which loses the metadata that no running controller has")
        };

        match self {
            Self::HealthyMajority => f.write_str("they are a majority and elect a leader"),
            Self::NotNeeded => f.write_str("no responding controller lists this node as a voter"),
            Self::Undecided(peer) => write!(
                f,
                "{peer} is running, but does not report its log. That node is following a leader, \
                 or is rejecting this node's requests"
            ),
            Self::Silent {
                names,
                option,
                accepted_log,
                lacks_majority_of_logs,
            } => {
                write!(f, "no response from {names}")?;
                if *lacks_majority_of_logs {
                    f.write_str(
                        ", and fewer than half of the voters are known to have their log, so \
                         committed metadata can be missing from the logs that respond",
                    )?;
                }

                f.write_str(". Start all controllers")?;
                match option {
                    Some(option) => write!(
                        f,
                        ". If that is impossible, start the recovering controllers (those that log \
                         this warning) with {}",
                        advice(option, *accepted_log)
                    ),
                    None => {
                        f.write_str(". If a majority is lost permanently, use `kraftd recover`")
                    }
                }
            }
            Self::LostMajority(accepted_log) => write!(
                f,
                "all voters respond, but a majority has lost records. Restore the metadata \
                 directories of those voters, or start the recovering voters with {}",
                advice("--accept-lost-log", *accepted_log)
            ),
            Self::OtherHistory(peer) => write!(
                f,
                "{peer} may have a conflicting metadata log. Restart that node with the same \
                 --keep-history value as this node, or stop it"
            ),
            Self::ChosenMissing(id) => write!(
                f,
                "voter {id}, whose log was chosen with --keep-history, is not responding or has no \
                 log. Start that voter, or use `kraftd recover`"
            ),
            Self::NonVoter(id) => write!(
                f,
                "only node {id} has the longest log, but it is not a voter. Use `kraftd recover` \
                 with its log directory"
            ),
        }
    }
}

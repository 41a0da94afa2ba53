//! What the answers of all controllers allow a recovering voter to do.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::loss::{LossSeverity, Position, RecoveryOptions};
use crate::raft::messages::{LocalStatus, VoterView};
use crate::raft::output::PeerName;
use crate::types::{Epoch, NodeId, Offset, ReplicaKey};

/// The answer of a kraftd node. Equal answers show that nothing changed between them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::raft) struct Answer {
    pub(in crate::raft) key: ReplicaKey,
    pub(super) stamp: i64,
    pub(super) mark: LossSeverity,
    pub(in crate::raft) log: Position,
    pub(super) voters: Vec<VoterView>,
}

impl From<LocalStatus> for Answer {
    fn from(mut view: LocalStatus) -> Self {
        view.voters.iter_mut().for_each(|it| it.silent_ms = None);
        Self {
            key: view.key,
            stamp: view.log_incarnation,
            mark: view.loss_severity,
            log: (view.last_epoch, Offset(view.log_end)),
            voters: view.voters,
        }
    }
}

impl Answer {
    fn names(&self, key: ReplicaKey) -> bool {
        self.voters.iter().any(|voter| voter.key.names(key))
    }
}

/// The result of asking all controllers once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::raft) struct Round {
    /// Sorted by key; includes this node.
    pub(in crate::raft) answers: Vec<Answer>,
    /// Java's controllers and older releases that granted the pre-vote for this log: they have no
    /// leader, and no longer log.
    pub(in crate::raft) granted: BTreeMap<PeerName, Position>,
    /// Voters without the pre-vote (Kafka 3.9), with the log in their last request for a vote.
    /// Nothing confirms it, so only an option gives them up; their log still raises the bar.
    pub(in crate::raft) unconfirmed: BTreeMap<NodeId, Position>,
    /// Controllers that run, but whose log is unknown: they lead, or refuse the request.
    pub(in crate::raft) undecided: BTreeSet<PeerName>,
    /// Controllers without an answer, with their addresses.
    pub(in crate::raft) silent: BTreeMap<PeerName, String>,
}

/// A valid survey.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryEvidence {
    /// Last epoch and end of the longest log.
    pub longest: (Epoch, Offset),
    /// The controllers that an option gave up.
    pub given_up: Vec<PeerName>,
    /// The intact logs are no majority, so committed records may be missing from all logs.
    pub is_unproven: bool,
    /// Set if only this node, which is no voter, has the longest log.
    pub non_voter: Option<NodeId>,
}

/// Why a recovery has to wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::raft) enum Obstacle {
    /// The sound voters are a majority: they elect a leader by themselves.
    SoundMajority,
    /// No reported voter set has this node.
    NotNeeded,
    Undecided(PeerName),
    Silent {
        names: String,
        /// The option that gives them up; `None` if no majority would be left.
        option: Option<&'static str>,
        /// The value of [`RecoveryOptions::accepted_log`] that replaces the option.
        named: Option<Position>,
    },
    LostMajority(Option<Position>),
    NonVoter(NodeId),
    /// This controller runs without the choice of a history that this node has.
    OtherHistory(PeerName),
    ChosenMissing(NodeId),
}

/// How a voter counts, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    /// It has no mark, and its own log names it as a voter.
    Sound,
    Intact,
    Copy,
    Lost,
    Silent,
}

const fn id_of(peer: PeerName) -> Option<NodeId> {
    match peer {
        PeerName::Node(id) | PeerName::Moved(id) => Some(id),
        PeerName::Bootstrap(_) => None,
    }
}

impl Round {
    /// The longest log that a kraftd node reported.
    pub(super) fn longest_answer(&self) -> Position {
        let logs = self.answers.iter().map(|it| it.log);
        logs.max().unwrap_or_default()
    }

    /// The rule for the node `own`, if two rounds in a row were equal.
    pub(in crate::raft) fn judge(
        &self,
        own: ReplicaKey,
        options: RecoveryOptions,
    ) -> Result<RecoveryEvidence, Obstacle> {
        use Standing::{Copy, Intact, Lost, Sound};
        let sets = self.answers.iter().filter(|it| !it.voters.is_empty());
        let standings = |set: &Answer| set.voters.iter().map(|it| self.standing(it.key)).collect();
        let sets: Vec<Vec<Standing>> = sets.map(standings).collect();
        let is_majority =
            |set: &[Standing], worst| 2 * set.iter().filter(|it| **it <= worst).count() > set.len();
        if !self.answers.iter().any(|it| it.names(own)) {
            return Err(Obstacle::NotNeeded);
        }
        if sets.iter().all(|set| is_majority(set, Sound)) {
            return Err(Obstacle::SoundMajority);
        }
        if let Some(peer) = self.undecided.first() {
            return Err(Obstacle::Undecided(*peer));
        }
        let is_majority_lost = sets.iter().any(|set| {
            let with_log = set.iter().filter(|it| **it <= Copy).count();
            2 * with_log < set.len()
        });
        let silent = self.missing();
        let has_majority = sets.iter().any(|set| is_majority(set, Lost));
        let others = self.granted.values().chain(self.unconfirmed.values());
        let longest = others.copied().fold(self.longest_answer(), Position::max);
        // An empty log looks the same after every loss.
        let named = Some(longest).filter(|(_, end)| *end > Offset::ZERO);
        let accepts_log =
            options.accept_lost_log || (named.is_some() && named == options.accepted_log);
        let is_accepted = !is_majority_lost || accepts_log;
        let has_option = options.accept_lost_vote || accepts_log;
        let may_give_up = has_option && has_majority && is_accepted;
        if !silent.is_empty() && !may_give_up {
            let option = match is_majority_lost {
                true => "--accept-lost-log",
                false => "--accept-lost-vote",
            };
            return Err(Obstacle::Silent {
                names: Vec::from_iter(silent.into_values()).join(", "),
                option: has_majority.then_some(option),
                named,
            });
        }
        if !is_accepted {
            return Err(Obstacle::LostMajority(named));
        }
        let holders = || self.answers.iter().filter(|it| it.log == longest);
        let is_on_voter = holders().any(|it| it.names(it.key)) || !self.granted.is_empty();
        let mut all = sets.into_iter().chain([self.all_controllers(&silent)]);
        Ok(RecoveryEvidence {
            longest,
            is_unproven: !all.all(|set| is_majority(&set, Intact)),
            given_up: silent.into_keys().collect(),
            non_voter: holders()
                .next()
                .filter(|_| !is_on_voter)
                .map(|it| it.key.id),
        })
    }

    /// Of two processes with one key, the worse one counts.
    fn standing(&self, voter: ReplicaKey) -> Standing {
        let answers = self.answers.iter().filter(|it| voter.names(it.key));
        let standings = answers.map(|it| match it.mark {
            LossSeverity::None if it.names(it.key) => Standing::Sound,
            LossSeverity::None | LossSeverity::Vote => Standing::Intact,
            LossSeverity::Copy => Standing::Copy,
            LossSeverity::Lost => Standing::Lost,
        });
        match standings.max() {
            Some(standing) => standing,
            // The node has another directory now.
            None if self.answers.iter().any(|it| it.key.id == voter.id) => Standing::Lost,
            None if self.granted.keys().any(|it| id_of(*it) == Some(voter.id)) => Standing::Sound,
            None if self.unconfirmed.contains_key(&voter.id) => Standing::Copy,
            None => Standing::Silent,
        }
    }

    /// The controllers that answered at none of their addresses, each with its description.
    fn missing(&self) -> BTreeMap<PeerName, String> {
        let has_answered = |id| {
            let mut granted = self.granted.keys();
            self.answers.iter().any(|it| it.key.id == id)
                || granted.any(|it| id_of(*it) == Some(id))
        };
        let voters = self.answers.iter().flat_map(|it| &it.voters);
        let voters = voters.map(|it| PeerName::Node(it.key.id));
        let mut missing: BTreeMap<_, _> = voters.map(|it| (it, it.to_string())).collect();
        for (peer, address) in &self.silent {
            let peer = id_of(*peer).map_or(*peer, PeerName::Node);
            missing.insert(peer, format!("{peer} at {address}"));
        }
        missing.retain(|peer, _| !id_of(*peer).is_some_and(has_answered));
        missing
    }

    /// Voters or not. Java's answer has no id, so a bootstrap server may be
    /// another name of a voter, and proves nothing.
    fn all_controllers(&self, missing: &BTreeMap<PeerName, String>) -> Vec<Standing> {
        let answers = self.answers.iter().map(|it| self.standing(it.key));
        let granted = self.granted.keys().map(|peer| match id_of(*peer) {
            Some(_) => Standing::Sound,
            None => Standing::Copy,
        });
        let missing = missing.keys().map(|_| Standing::Silent);
        answers.chain(granted).chain(missing).collect()
    }
}

impl RecoveryEvidence {
    pub(super) fn log(&self) {
        let (epoch, end) = self.longest;
        for peer in &self.given_up {
            tracing::warn!("As requested, this node gives up {peer}, which does not answer");
        }
        tracing::info!(
            "This node votes for the longest log of the controllers, which ends at offset {end} in \
             epoch {epoch}"
        );
        if self.is_unproven {
            tracing::warn!(
                "Too few logs are intact to prove that no committed metadata is missing. If the \
                 next leader is Java's controller or an older kraftd, it can give out producer ids \
                 and leader epochs twice: in that case use `kraftd recover`, unless nothing is lost"
            );
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let advice = |option: &str, named: Option<Position>| {
            let variable = named.map_or_else(String::new, |(epoch, end)| {
                format!(" or the environment variable KRAFTD_ACCEPT_LOST_LOG={epoch}-{end}")
            });
            format!("{option}{variable}, which loses the metadata that no running controller has")
        };
        match self {
            Self::SoundMajority => f.write_str("they are a majority and elect a leader"),
            Self::NotNeeded => f.write_str("no controller that answers has this node as a voter"),
            Self::Undecided(peer) => write!(
                f,
                "{peer} runs, but does not report its log. It follows a leader, rejects this \
                 node's requests, or recovers with an older kraftd, which then needs an upgrade"
            ),
            Self::Silent {
                names,
                option,
                named,
            } => {
                write!(f, "no answer from {names}. Start all controllers")?;
                match option {
                    Some(option) => write!(
                        f,
                        ". If that is impossible, start the recovering ones with {}",
                        advice(option, *named)
                    ),
                    None => f.write_str(". If a majority is lost for good, use `kraftd recover`"),
                }
            }
            Self::LostMajority(named) => write!(
                f,
                "all answer, but a majority has lost records. Restore them, or start the \
                 recovering voters with {}",
                advice("--accept-lost-log", *named)
            ),
            Self::OtherHistory(peer) => write!(
                f,
                "{peer} may have another history. Restart it with the same --keep-history, or \
                 stop it"
            ),
            Self::ChosenMissing(id) => write!(
                f,
                "voter {id}, whose history was chosen, does not answer or has no log. Start it, or \
                 use `kraftd recover`"
            ),
            Self::NonVoter(id) => write!(
                f,
                "only node {id} has the longest log, but is no voter. Use `kraftd recover` with \
                 its log directory"
            ),
        }
    }
}

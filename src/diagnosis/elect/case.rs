//! The choice for one partition, from the answers of its replicas.

use std::sync::Arc;

use kraftd_core::controller::partitions::election::Election;
use kraftd_core::controller::partitions::replica::ReplicaPhase;
use kraftd_core::controller::partitions::rules::Rules;
use kraftd_core::image::FoundPartition;
use kraftd_core::types::damage::{Damage, damage};
use kraftd_core::types::holes::has_hole;
use kraftd_core::types::log_end::{LogEnd, NoLogEnd};
use kraftd_core::types::proof::prove;
use kraftd_core::types::{NodeId, Uuid};

use super::guards::Guard;
use super::reorder::Reorder;
use crate::facts::listed::PartitionName;
use crate::facts::subject::Subject;
use crate::remedies::candidates::{change, elected, guess, is_compared, is_new};

/// What an active broker has answered for one replica, or why it has not answered at all.
pub type Answer = Result<Result<LogEnd, NoLogEnd>, Arc<str>>;

/// The flags of the same names.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    pub allows_unanswered: bool,
    pub allows_empty: bool,
    pub drops_unregistered: bool,
    pub accepts_recommended: bool,
    pub broker: Option<i32>,
}

#[derive(Clone, Debug)]
pub(super) struct Replica {
    pub broker: i32,
    pub phase: ReplicaPhase,
    pub can_lead: bool,
    /// The broker has registered with this replica's directory, and has no open port yet.
    pub is_starting: bool,
    /// The broker runs with this replica, but is fenced.
    pub is_cut_off: bool,
    /// The replica was in sync to the end.
    pub is_complete: bool,
    /// Lower for a replica that stayed in the ISR longer; equal if the history does not show that.
    pub isr_rank: u32,
    /// See [`is_new`].
    pub is_new: bool,
    /// `None` if the broker is not active.
    pub answer: Option<Answer>,
}

impl Replica {
    pub(super) fn log(&self) -> Option<&LogEnd> {
        self.answer.as_ref()?.as_ref().ok()?.as_ref().ok()
    }

    /// Whether a running broker may have a log that it has not reported.
    fn is_silent(&self) -> bool {
        match self.answer {
            None => self.is_starting || self.is_cut_off,
            Some(Ok(Ok(_))) => false,
            Some(Ok(Err(NoLogEnd::Unavailable))) => self.can_lead,
            Some(_) => true,
        }
    }
}

/// Why a partition gets no election; most name a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    NoReplica,
    Unanswered(i32),
    /// Each choice can lose messages that another one keeps.
    Undecided,
    /// The same, but one choice is recommended.
    Unproven,
    /// This replica replaces the one that the operator has named.
    Replaced(i32),
    /// The best replica is empty, perhaps on a new disk, and another one has not answered.
    Empty(i32),
    /// The best log is in a directory that the metadata does not have.
    OnNewDisk(i32),
    /// Kafka elects this worse replica in any order.
    Preferred(i32),
    /// The same, but the controller may overrule that choice.
    Comparing(i32),
    Demoted(i32),
    /// Controllers refuse each list with this broker.
    Unregistered(i32),
    /// The same, because all its log directories are cordoned.
    Cordoned(i32),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// This broker leads, but its log lacks messages of the choice.
    Worse(i32),
    Refused(String),
    /// The answers no longer count, because the partition or one of its brokers has changed.
    Changed,
    Skipped(Obstacle),
    Planned,
    Led(i32),
}

/// One partition without a leader.
#[derive(Clone, Debug)]
pub struct Case {
    pub partition: PartitionName,
    pub(super) topic_id: Uuid,
    pub(super) replicas: Vec<Replica>,
    /// A guess if that replica has not answered.
    pub choice: Option<i32>,
    /// Only if no replica has a proof.
    pub recommended: Option<i32>,
    /// The topic has had one since all replicas of this partition were last in sync.
    pub(super) follows_doubtful_election: bool,
    pub(super) reorder: Option<Reorder>,
    /// All obstacles that a flag waives, whether the flag is given or not.
    pub(super) guards: Vec<Guard>,
    pub outcome: Outcome,
}

impl Case {
    /// `answer` has those of all active brokers.
    pub fn new(
        subject: &Subject<'_>,
        found: FoundPartition<'_>,
        options: Options,
        answer: impl Fn(i32) -> Option<Answer>,
    ) -> Self {
        let (topic, index, it) = (found.topic, found.index, found.state);
        let rules = Rules::new(subject.policy());
        let (timeline, key) = (subject.timeline, (topic.id(), index.0));
        // A replica that the history never shows in the ISR has left before all others.
        let isr_rank = |broker| match it.isr().contains(&broker) {
            true => Some(0),
            false => timeline.last_in_sync(key)?.rank(broker),
        };
        let shrunk = timeline.isr_below_since(key, it.replicas().len());
        let unclean = timeline.last_lossy_election(topic.id());
        let replicas = it.replicas().iter().map(|&broker| Replica {
            broker,
            phase: ReplicaPhase::of(rules.image, it, broker),
            can_lead: rules.image.may_lead(it, broker),
            is_starting: subject.is_starting(broker) && rules.image.has_online_replica(it, broker),
            is_cut_off: subject.facts.cut_off(rules.image, broker).is_some()
                && rules.image.has_online_replica(it, broker),
            is_complete: it.isr().contains(&broker) || it.elr().contains(&broker),
            isr_rank: isr_rank(broker).unwrap_or(u32::MAX),
            is_new: is_new(rules.image, found, broker),
            answer: answer(broker),
        });
        let mut case = Self {
            partition: PartitionName::of(topic, index),
            topic_id: topic.id(),
            replicas: replicas.collect(),
            choice: None,
            recommended: None,
            follows_doubtful_election: unclean.is_some_and(|time| {
                shrunk.is_none_or(|since| !since.is_exact || since.time <= time)
            }),
            reorder: None,
            guards: Vec::new(),
            outcome: Outcome::Skipped(Obstacle::NoReplica),
        };

        case.guards = case.find_guards(subject, found, options.broker);
        case.decide(subject, found, options);
        case
    }

    /// Finds the guards on the way to an election, by waiving one after the other. `broker` is the
    /// value of `--broker`. Overwrites the decision.
    fn find_guards(
        &mut self,
        subject: &Subject<'_>,
        found: FoundPartition<'_>,
        broker: Option<i32>,
    ) -> Vec<Guard> {
        let silent = self.replicas.iter().filter(|replica| replica.is_silent());
        let mut guards = Vec::from_iter(silent.map(|replica| Guard::Unanswered(replica.broker)));
        let mut options = Options {
            allows_unanswered: true,
            ..Options::default()
        };

        // Each round sets one more option, or is the last.
        loop {
            self.decide(subject, found, options);
            let Outcome::Skipped(obstacle) = self.outcome else {
                return guards;
            };

            match obstacle {
                // No flag leads to an election.
                Obstacle::NoReplica => return Vec::new(),
                Obstacle::Unproven if broker.is_none() && !options.accepts_recommended => {
                    guards.push(Guard::Unproven);
                    options.accepts_recommended = true;
                }
                Obstacle::Undecided | Obstacle::Unproven if !guards.contains(&Guard::Undecided) => {
                    guards.push(Guard::Undecided);
                    options.broker = broker;
                }
                Obstacle::Empty(id) if !options.allows_empty => {
                    guards.push(Guard::Empty(id));
                    options.allows_empty = true;
                }
                Obstacle::Unregistered(_) if !options.drops_unregistered => {
                    let replicas = found.state.replicas().iter();
                    let unregistered =
                        replicas.filter(|id| subject.image().broker(NodeId(**id)).is_none());
                    guards.extend(unregistered.map(|id| Guard::Unregistered(*id)));
                    options.drops_unregistered = true;
                }
                _ => return guards,
            }
        }
    }

    /// Sets the choice, the recommendation, the order and the outcome for these options.
    fn decide(&mut self, subject: &Subject<'_>, found: FoundPartition<'_>, options: Options) {
        let rules = Rules::new(subject.policy());
        let chosen = self.choose(subject, rules, found, options);
        self.choice = chosen.ok();

        let arranged = chosen.and_then(|choice| {
            self.check(is_new(rules.image, found, choice), choice, options)?;
            arrange(rules, found, choice, options)
        });
        (self.outcome, self.reorder) = match arranged {
            Ok(reorder) => (Outcome::Planned, reorder),
            Err(Obstacle::Preferred(id)) if is_compared(subject, found) => {
                (Outcome::Skipped(Obstacle::Comparing(id)), None)
            }
            Err(Obstacle::Undecided) if self.recommended.is_some() => {
                (Outcome::Skipped(Obstacle::Unproven), None)
            }
            Err(obstacle) => (Outcome::Skipped(obstacle), None),
        };
    }

    pub(super) fn log_of(&self, broker: i32) -> Option<&LogEnd> {
        self.replicas.iter().find(|it| it.broker == broker)?.log()
    }

    /// What the election of `leader` does to the log of `other`, if both have answered and no proof
    /// justifies that. Without the answer to a question, the whole log is in doubt.
    pub(super) fn damage(&self, leader: i32, other: i32) -> Option<Damage> {
        let (own, log) = self.log_of(leader).zip(self.log_of(other))?;
        let whole = Damage::of_whole_log(log);
        (leader != other).then(|| damage(own, log).unwrap_or(Some(whole)))?
    }

    /// Whether a controller that compares the logs would elect `rival` instead of `choice`.
    fn replaces(&self, rival: i32, choice: i32) -> bool {
        let logs = self.log_of(rival).zip(self.log_of(choice));
        logs.is_some_and(|(rival, choice)| {
            matches!(prove(rival, choice, true), Ok(Some(_))) && has_hole(rival, choice) != Ok(true)
        })
    }

    /// The controller's own choice wins a tie, so that the list can stay as it is.
    fn choose(
        &mut self,
        subject: &Subject<'_>,
        rules: Rules<'_>,
        found: FoundPartition<'_>,
        options: Options,
    ) -> Result<i32, Obstacle> {
        let first = elected(change(rules, found), Election::Unclean).ok_or(Obstacle::NoReplica)?;
        let running = self.replicas.iter().filter(|replica| replica.can_lead);
        let mut running = Vec::from_iter(running.map(|replica| replica.broker));
        running.sort_by_key(|id| (*id != first, rules.rank(*id)));
        let (known, silent): (Vec<i32>, Vec<i32>) =
            running.iter().partition(|id| self.log_of(**id).is_some());
        self.recommended = self
            .recommend(&known)
            .filter(|_| self.silence(options).is_none());
        let is_best = |id: &i32| known.iter().all(|other| self.damage(*id, *other).is_none());
        let named = self.named(options).filter(|id| known.contains(id));
        match known.iter().copied().find(is_best).or(named) {
            Some(best) if self.log_of(best).is_some_and(|log| log.end > 0) => Ok(best),
            None if !known.is_empty() => Err(self.silence(options).unwrap_or(Obstacle::Undecided)),
            empty => {
                let guessed = guess(subject, found, silent.into_iter());
                guessed.or(empty).ok_or(Obstacle::NoReplica)
            }
        }
    }

    /// The broker that the operator accepts without a proof.
    fn named(&self, options: Options) -> Option<i32> {
        let accepted = self.recommended.filter(|_| options.accepts_recommended);
        options.broker.or(accepted)
    }

    fn silence(&self, options: Options) -> Option<Obstacle> {
        let silent = self.replicas.iter().find(|replica| replica.is_silent());
        let silent = silent.filter(|_| !options.allows_unanswered)?;
        Some(Obstacle::Unanswered(silent.broker))
    }

    /// Whether the election could erase a better log that an operator can still save.
    fn check(&self, is_new: bool, choice: i32, options: Options) -> Result<(), Obstacle> {
        let replicas = || self.replicas.iter();
        if let Some(better) = replicas().find(|replica| self.replaces(replica.broker, choice)) {
            return Err(match better.can_lead {
                true => Obstacle::Replaced(better.broker),
                false => Obstacle::OnNewDisk(better.broker),
            });
        }
        let is_harmed = |replica: &Replica| self.damage(choice, replica.broker).is_some();
        if self.named(options) != Some(choice) && replicas().any(is_harmed) {
            return Err(Obstacle::Undecided);
        }
        let answers = replicas().filter(|it| it.log().is_some()).count();
        // Two old replicas without messages confirm each other.
        let is_empty = (is_new || answers == 1)
            && answers < self.replicas.len()
            && self.log_of(choice).is_some_and(|it| it.end == 0);
        match self.silence(options) {
            Some(obstacle) => Err(obstacle),
            None if is_empty && !options.allows_empty => Err(Obstacle::Empty(choice)),
            None => Ok(()),
        }
    }
}

/// Whether an unclean election with this list gives `choice`. Java ignores a demotion, and either
/// controller may be the active one by then.
pub(super) fn wins(
    rules: Rules<'_>,
    found: FoundPartition<'_>,
    list: &[i32],
    choice: i32,
) -> Result<(), Obstacle> {
    let winner = |rules| {
        elected(
            change(rules, found).replicas(list.to_vec()),
            Election::Unclean,
        )
    };
    match winner(rules.as_java()).ok_or(Obstacle::NoReplica)? {
        other if other != choice => Err(Obstacle::Preferred(other)),
        _ if winner(rules) != Some(choice) => Err(Obstacle::Demoted(choice)),
        _ => Ok(()),
    }
}

/// The order in which `choice` wins; `None` for the present one.
fn arrange(
    rules: Rules<'_>,
    found: FoundPartition<'_>,
    choice: i32,
    options: Options,
) -> Result<Option<Reorder>, Obstacle> {
    let (topic, index, it) = (found.topic, found.index, found.state);
    if wins(rules, found, it.replicas(), choice).is_ok() {
        return Ok(None);
    }
    let is_unregistered = |id: &i32| rules.image.broker(NodeId(*id)).is_none();
    let mut removing = it.replicas().to_vec();
    removing.retain(|id| {
        it.removing().contains(id) || (options.drops_unregistered && is_unregistered(id))
    });
    removing.sort_unstable();
    let unchanged = Reorder {
        partition: PartitionName::of(topic, index),
        topic_id: topic.id(),
        original: it.replicas().to_vec(),
        temporary: Vec::new(),
        removing,
    };
    let reorder = unchanged.with_first(choice);
    wins(rules, found, &reorder.temporary, choice)?;
    let refusal = |id: i32| match rules.image.broker(NodeId(id)) {
        None => Some(Obstacle::Unregistered(id)),
        Some(broker) => (!broker.has_uncordoned_dir()).then_some(Obstacle::Cordoned(id)),
    };
    match reorder.forward().into_iter().find_map(refusal) {
        Some(obstacle) => Err(obstacle),
        None => Ok(Some(reorder)),
    }
}

//! Chooses the leader for one offline partition, from what its replicas report about their logs.

use std::sync::Arc;

use kraftd_core::controller::partitions::election::Election;
use kraftd_core::controller::partitions::replica::ReplicaPhase;
use kraftd_core::controller::partitions::rules::ElectionRules;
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
use crate::remedies::candidates::{
    elected_leader, guess_best_replica, hypothetical_change, is_being_compared, is_new_replica,
};

/// What an active broker has answered for one replica, or why it has not answered at all.
pub type LogQueryResult = Result<Result<LogEnd, NoLogEnd>, Arc<str>>;

/// The flags of `kraftd elect` that affect the choice.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// `--allow-unanswered`: elect even if a running broker has not reported its log.
    pub allows_unanswered: bool,
    /// `--allow-empty`: elect even if the best replica is empty.
    pub allows_empty: bool,
    /// `--drop-unregistered`: remove the replicas of unregistered brokers to allow a reorder.
    pub drops_unregistered: bool,
    /// `--accept-recommended`: elect the recommended replica if none is provably the best.
    pub accepts_recommended: bool,
    /// `--broker`: the broker to elect if no replica is provably the best.
    pub broker: Option<i32>,
}

/// What is known about one replica of an offline partition.
#[derive(Clone, Debug)]
pub(super) struct Replica {
    pub broker: i32,
    pub phase: ReplicaPhase,
    pub can_lead: bool,
    /// The broker has registered with this replica's directory, and has no open port yet.
    pub is_starting: bool,
    /// The broker runs with this replica, but is fenced.
    pub is_cut_off: bool,
    /// The replica was in sync until the partition went offline: it is in the ISR or the ELR.
    pub was_in_sync: bool,
    /// The rank is lower for a replica that stayed in the ISR longer. Two ranks are equal if the
    /// metadata log does not show which replica left first.
    pub isr_rank: u32,
    /// A reassignment adds the replica, or no leader has filled its directory yet.
    pub is_new: bool,
    /// What the broker has reported about its log. `None` if the broker is not active.
    pub answer: Option<LogQueryResult>,
}

impl Replica {
    /// The replica's log, if the broker has reported it.
    pub(super) fn log(&self) -> Option<&LogEnd> {
        self.answer.as_ref()?.as_ref().ok()?.as_ref().ok()
    }

    /// Whether a running broker may have a log that it has not reported.
    fn has_unreported_log(&self) -> bool {
        match self.answer {
            None => self.is_starting || self.is_cut_off,
            Some(Ok(Ok(_))) => false,
            Some(Ok(Err(NoLogEnd::Unavailable))) => self.can_lead,
            Some(_) => true,
        }
    }
}

/// Why a partition gets no election. The number in a variant is a broker id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// No replica is able to lead.
    NoReplica,
    /// This broker runs and may have the best log, but has not reported it.
    Unanswered(i32),
    /// Whichever replica is elected, messages that another one has can be lost.
    Undecided,
    /// No replica is provably the best, but one is recommended.
    OnlyRecommended,
    /// This broker's log is provably better than that of the broker that the operator has named.
    BetterLogOn(i32),
    /// The best replica is empty, perhaps on a new disk, and another one has not answered.
    Empty(i32),
    /// This broker has the best log, but in a directory that the metadata does not assign to it.
    OnNewDisk(i32),
    /// Kafka would elect this broker, which has a worse log, whatever the order of the replicas.
    LastLeaderWins(i32),
    /// Kafka would elect this broker with a worse log, but the controller is comparing the logs and
    /// may overrule that.
    Comparing(i32),
    /// This broker has the best log, but is demoted or listed as sick, so another one would win.
    Demoted(i32),
    /// The replicas need a reorder, but the controller refuses a list with this unregistered
    /// broker.
    Unregistered(i32),
    /// The replicas need a reorder, but the controller refuses a list with this broker, because all
    /// its log directories are cordoned.
    Cordoned(i32),
}

/// What has become of an offline partition. Reports list the outcomes in this order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// This broker was elected, although its log lacks messages that the chosen replica has.
    WorseElected(i32),
    /// The controller has refused the reorder or the election, for this reason.
    Refused(String),
    /// The partition or one of its brokers has changed since the replicas reported their logs.
    Changed,
    Skipped(Obstacle),
    /// The election is possible, and has not been executed yet.
    Planned,
    /// This broker leads the partition.
    Online(i32),
}

/// One offline partition: its replicas, the leader chosen for it, and the outcome.
#[derive(Clone, Debug)]
pub struct PartitionElection {
    pub partition: PartitionName,
    pub(super) topic_id: Uuid,
    pub(super) replicas: Vec<Replica>,
    /// The broker to elect. It is only a guess if that broker has not reported its log.
    pub choice: Option<i32>,
    /// The broker that probably has the best log. It is set only if none is provably the best.
    pub recommended: Option<i32>,
    /// Whether the topic has had an election that may have lost messages, since all replicas of
    /// this partition were last in sync.
    pub(super) follows_lossy_election: bool,
    /// The change of the replica order that the election needs, if it needs one.
    pub(super) reorder: Option<Reorder>,
    /// All obstacles that a flag waives, whether the flag is given or not.
    pub(super) guards: Vec<Guard>,
    pub outcome: Outcome,
}

impl PartitionElection {
    /// Plans the election of `partition`. `answer` returns the answer of each active broker.
    pub fn new(
        subject: &Subject<'_>,
        partition: FoundPartition<'_>,
        options: Options,
        answer: impl Fn(i32) -> Option<LogQueryResult>,
    ) -> Self {
        let topic = partition.topic;
        let state = partition.state;
        let rules = ElectionRules::new(subject.safeguard_policy());
        let timeline = subject.timeline;
        let timeline_key = (topic.id(), partition.index.0);

        // A replica that the history never shows in the ISR has left before all others.
        let isr_rank = |broker| {
            if state.isr().contains(&broker) {
                return 0;
            }
            let isr_order = timeline.last_in_sync(timeline_key);
            isr_order
                .and_then(|order| order.rank(broker))
                .unwrap_or(u32::MAX)
        };
        let replicas = state.replicas().iter().map(|&broker| Replica {
            broker,
            phase: ReplicaPhase::of(rules.image, state, broker),
            can_lead: rules.image.may_lead(state, broker),
            is_starting: subject.is_starting(broker)
                && rules.image.has_online_replica(state, broker),
            is_cut_off: subject
                .facts
                .controller_list_if_cut_off(rules.image, broker)
                .is_some()
                && rules.image.has_online_replica(state, broker),
            was_in_sync: state.isr().contains(&broker) || state.elr().contains(&broker),
            isr_rank: isr_rank(broker),
            is_new: is_new_replica(rules.image, partition, broker),
            answer: answer(broker),
        });

        // A lossy election is harmless only if the ISR is known to have been complete after it.
        let isr_shrunk_since = timeline.isr_below_since(timeline_key, state.replicas().len());
        let last_lossy_election = timeline.last_lossy_election(topic.id());
        let follows_lossy_election = last_lossy_election.is_some_and(|election_time| {
            isr_shrunk_since.is_none_or(|since| !since.is_exact || since.time <= election_time)
        });

        let mut case = Self {
            partition: PartitionName::of(topic, partition.index),
            topic_id: topic.id(),
            replicas: replicas.collect(),
            choice: None,
            recommended: None,
            follows_lossy_election,
            reorder: None,
            guards: Vec::new(),
            outcome: Outcome::Skipped(Obstacle::NoReplica),
        };

        case.guards = case.find_guards(subject, partition, options.broker);
        case.decide(subject, partition, options);
        case
    }

    /// Finds all guards on the way to an election, by waiving one after the other. `broker` is the
    /// value of `--broker`. This overwrites the decision, so the caller must decide again.
    fn find_guards(
        &mut self,
        subject: &Subject<'_>,
        partition: FoundPartition<'_>,
        broker: Option<i32>,
    ) -> Vec<Guard> {
        let unanswered = self
            .replicas
            .iter()
            .filter(|replica| replica.has_unreported_log());
        let mut guards =
            Vec::from_iter(unanswered.map(|replica| Guard::Unanswered(replica.broker)));
        let mut options = Options {
            allows_unanswered: true,
            ..Options::default()
        };

        // Each round waives one more obstacle, or ends the search.
        loop {
            self.decide(subject, partition, options);
            let Outcome::Skipped(obstacle) = self.outcome else {
                return guards;
            };

            match obstacle {
                // Without a replica, no flag can lead to an election, so no guard matters.
                Obstacle::NoReplica => return Vec::new(),
                Obstacle::OnlyRecommended if broker.is_none() && !options.accepts_recommended => {
                    guards.push(Guard::OnlyRecommended);
                    options.accepts_recommended = true;
                }
                Obstacle::Undecided | Obstacle::OnlyRecommended
                    if !guards.contains(&Guard::Undecided) =>
                {
                    guards.push(Guard::Undecided);
                    options.broker = broker;
                }
                Obstacle::Empty(id) if !options.allows_empty => {
                    guards.push(Guard::Empty(id));
                    options.allows_empty = true;
                }
                Obstacle::Unregistered(_) if !options.drops_unregistered => {
                    let replicas = partition.state.replicas().iter();
                    let unregistered =
                        replicas.filter(|id| subject.image().broker(NodeId(**id)).is_none());
                    guards.extend(unregistered.map(|id| Guard::Unregistered(*id)));
                    options.drops_unregistered = true;
                }
                _ => return guards,
            }
        }
    }

    /// Sets the choice, the recommendation, the reorder and the outcome for these options.
    fn decide(&mut self, subject: &Subject<'_>, partition: FoundPartition<'_>, options: Options) {
        let rules = ElectionRules::new(subject.safeguard_policy());
        let chosen = self.choose(subject, rules, partition, options);
        self.choice = chosen.ok();

        let plan = chosen.and_then(|choice| {
            self.check_choice(
                is_new_replica(rules.image, partition, choice),
                choice,
                options,
            )?;
            plan_reorder(rules, partition, choice, options)
        });
        (self.outcome, self.reorder) = match plan {
            Ok(reorder) => (Outcome::Planned, reorder),
            Err(Obstacle::LastLeaderWins(id)) if is_being_compared(subject, partition) => {
                (Outcome::Skipped(Obstacle::Comparing(id)), None)
            }
            Err(Obstacle::Undecided) if self.recommended.is_some() => {
                (Outcome::Skipped(Obstacle::OnlyRecommended), None)
            }
            Err(obstacle) => (Outcome::Skipped(obstacle), None),
        };
    }

    pub(super) fn log_of(&self, broker: i32) -> Option<&LogEnd> {
        self.replicas
            .iter()
            .find(|replica| replica.broker == broker)?
            .log()
    }

    /// What the election of `leader` does to the log of `other`. `None` if the election is provably
    /// harmless, or if one of the two has not reported its log.
    pub(super) fn damage(&self, leader: i32, other: i32) -> Option<Damage> {
        let leader_log = self.log_of(leader)?;
        let other_log = self.log_of(other)?;
        if leader == other {
            return None;
        }

        // If a fact for the comparison is missing, any message of the other log may be lost.
        let worst_case = Damage::of_whole_log(other_log);
        damage(leader_log, other_log).unwrap_or(Some(worst_case))
    }

    /// Whether a controller that compares the logs would elect `rival` instead of `choice`.
    fn would_overrule(&self, rival: i32, choice: i32) -> bool {
        let logs = self.log_of(rival).zip(self.log_of(choice));
        logs.is_some_and(|(rival, choice)| {
            matches!(prove(rival, choice, true), Ok(Some(_))) && has_hole(rival, choice) != Ok(true)
        })
    }

    /// Picks the broker to elect, and sets the recommendation.
    fn choose(
        &mut self,
        subject: &Subject<'_>,
        rules: ElectionRules<'_>,
        partition: FoundPartition<'_>,
        options: Options,
    ) -> Result<i32, Obstacle> {
        let kafka_choice = elected_leader(hypothetical_change(rules, partition), Election::Unclean)
            .ok_or(Obstacle::NoReplica)?;

        // The replica that Kafka would elect wins a tie, so that the order can stay as it is.
        let running = self.replicas.iter().filter(|replica| replica.can_lead);
        let mut running = Vec::from_iter(running.map(|replica| replica.broker));
        running.sort_by_key(|id| (*id != kafka_choice, rules.rank(*id)));
        let (answered, unanswered): (Vec<i32>, Vec<i32>) =
            running.iter().partition(|id| self.log_of(**id).is_some());

        // A broker that has not answered may have a better log than any recommendation.
        let missing_answer = self.missing_answer(options);
        self.recommended = if missing_answer.is_none() {
            self.recommend(&answered)
        } else {
            None
        };

        // The operator's choice counts only if no replica is provably the best.
        let harms_no_other = |id: &i32| {
            answered
                .iter()
                .all(|other| self.damage(*id, *other).is_none())
        };
        let proven_best = answered.iter().copied().find(harms_no_other);
        let accepted = self
            .accepted_broker(options)
            .filter(|id| answered.contains(id));
        match proven_best.or(accepted) {
            Some(best) if self.log_of(best).is_some_and(|log| log.end > 0) => Ok(best),
            None if !answered.is_empty() => Err(missing_answer.unwrap_or(Obstacle::Undecided)),
            // The best known log is empty, or none is known. A replica that has not answered cannot
            // have fewer messages, so it comes first.
            empty_best => {
                let guessed = guess_best_replica(subject, partition, unanswered.into_iter());
                guessed.or(empty_best).ok_or(Obstacle::NoReplica)
            }
        }
    }

    /// The broker that the operator accepts as the leader without a proof.
    fn accepted_broker(&self, options: Options) -> Option<i32> {
        if options.accepts_recommended {
            options.broker.or(self.recommended)
        } else {
            options.broker
        }
    }

    /// The obstacle for the first running broker that has not reported its log, unless a flag
    /// waives it.
    fn missing_answer(&self, options: Options) -> Option<Obstacle> {
        if options.allows_unanswered {
            return None;
        }
        let replica = self
            .replicas
            .iter()
            .find(|replica| replica.has_unreported_log())?;
        Some(Obstacle::Unanswered(replica.broker))
    }

    /// Rejects `choice` if its election could erase a better log that an operator can still save.
    fn check_choice(
        &self,
        is_new_replica: bool,
        choice: i32,
        options: Options,
    ) -> Result<(), Obstacle> {
        let replicas = || self.replicas.iter();
        if let Some(better) = replicas().find(|replica| self.would_overrule(replica.broker, choice))
        {
            return Err(if better.can_lead {
                Obstacle::BetterLogOn(better.broker)
            } else {
                Obstacle::OnNewDisk(better.broker)
            });
        }

        let is_harmed = |replica: &Replica| self.damage(choice, replica.broker).is_some();
        if self.accepted_broker(options) != Some(choice) && replicas().any(is_harmed) {
            return Err(Obstacle::Undecided);
        }

        // An empty log may be the result of a lost disk, while a missing replica has the messages.
        // But an old empty replica is credible if a second replica has answered too.
        let answer_count = replicas().filter(|replica| replica.log().is_some()).count();
        let is_suspiciously_empty = (is_new_replica || answer_count == 1)
            && answer_count < self.replicas.len()
            && self.log_of(choice).is_some_and(|log| log.end == 0);
        match self.missing_answer(options) {
            Some(obstacle) => Err(obstacle),
            None if is_suspiciously_empty && !options.allows_empty => Err(Obstacle::Empty(choice)),
            None => Ok(()),
        }
    }
}

/// Checks that an unclean election with the replicas in this order elects `choice`. That must hold
/// by the rules of both kraftd and the Java controller, which ignores a demotion, because either
/// may be the active controller by then.
pub(super) fn check_wins(
    rules: ElectionRules<'_>,
    partition: FoundPartition<'_>,
    replica_order: &[i32],
    choice: i32,
) -> Result<(), Obstacle> {
    let winner = |rules| {
        elected_leader(
            hypothetical_change(rules, partition).replicas(replica_order.to_vec()),
            Election::Unclean,
        )
    };
    match winner(rules.without_rankings()).ok_or(Obstacle::NoReplica)? {
        other if other != choice => Err(Obstacle::LastLeaderWins(other)),
        _ if winner(rules) != Some(choice) => Err(Obstacle::Demoted(choice)),
        _ => Ok(()),
    }
}

/// Finds a replica order in which `choice` wins. Returns `None` if it wins in the present order.
fn plan_reorder(
    rules: ElectionRules<'_>,
    partition: FoundPartition<'_>,
    choice: i32,
    options: Options,
) -> Result<Option<Reorder>, Obstacle> {
    let state = partition.state;
    if check_wins(rules, partition, state.replicas(), choice).is_ok() {
        return Ok(None);
    }

    let is_unregistered = |id: &i32| rules.image.broker(NodeId(*id)).is_none();
    let mut removing = state.replicas().to_vec();
    removing.retain(|id| {
        state.removing().contains(id) || (options.drops_unregistered && is_unregistered(id))
    });
    removing.sort_unstable();
    let unchanged = Reorder {
        partition: PartitionName::of(partition.topic, partition.index),
        topic_id: partition.topic.id(),
        original: state.replicas().to_vec(),
        temporary: Vec::new(),
        removing,
    };
    let reorder = unchanged.with_first(choice);
    check_wins(rules, partition, &reorder.temporary, choice)?;

    // The reorder is a reassignment, so the controller validates each broker in its target.
    let refusal = |id: i32| match rules.image.broker(NodeId(id)) {
        None => Some(Obstacle::Unregistered(id)),
        Some(broker) => (!broker.has_uncordoned_dir()).then_some(Obstacle::Cordoned(id)),
    };
    match reorder.temporary_target().into_iter().find_map(refusal) {
        Some(obstacle) => Err(obstacle),
        None => Ok(Some(reorder)),
    }
}

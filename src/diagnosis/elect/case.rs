//! Chooses the leader for one offline partition, from what its replicas report about their logs.

use std::sync::Arc;

use kraftd_core::controller::partitions::election::Election;
use kraftd_core::controller::partitions::replica::ReplicaPhase;
use kraftd_core::controller::partitions::rules::ElectionRules;
use kraftd_core::image::FoundPartition;
use kraftd_core::types::damage::{Damage, damage};
use kraftd_core::types::holes::find_veto;
use kraftd_core::types::log_end::{LogEnd, NoLogEnd};
use kraftd_core::types::proof::is_more_complete;
use kraftd_core::types::{NodeId, NoteKind, Uuid};

use super::guards::OverridableObstacle;
use super::reorder::Reorder;
use crate::facts::listed::PartitionName;
use crate::facts::subject::Subject;
use crate::remedies::candidates::{
    elected_leader, guess_best_replica, hypothetical_change, is_being_compared, is_new_replica,
};

/// The result of asking an active broker about the log of one replica. The outer error says why the
/// broker has not responded; the inner error says why its response has no log.
pub type LogQueryResult = Result<Result<LogEnd, NoLogEnd>, Arc<str>>;

/// The flags of `kraftd elect` that affect which leader is chosen.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// `--allow-unanswered`: elect even if a running broker has not reported its log.
    pub allows_unanswered: bool,
    /// `--allow-empty`: elect even if the best replica is empty.
    pub allows_empty: bool,
    /// `--drop-unregistered`: remove the replicas on unregistered brokers, so that the controller
    /// accepts a new replica order.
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
    /// The broker has registered with this replica's log directory, but does not accept connections
    /// yet.
    pub is_starting: bool,
    /// The broker is running and has this replica online, but is fenced because it cannot reach the
    /// controller.
    pub is_cut_off: bool,
    /// The replica was in sync until the partition went offline: it is in the ISR or the ELR.
    pub was_in_sync: bool,
    /// The rank is lower for a replica that stayed in the ISR longer. Two ranks are equal if the
    /// metadata log does not show which replica left first.
    pub isr_rank: u32,
    /// The replica may be empty: a reassignment adds it, or it has not copied a leader's log into
    /// its new directory yet.
    pub is_new: bool,
    /// What the broker has reported about its log. `None` if the broker is not active.
    pub query_result: Option<LogQueryResult>,
}

impl Replica {
    /// The replica's log, if the broker has reported it.
    pub(super) fn log(&self) -> Option<&LogEnd> {
        self.query_result.as_ref()?.as_ref().ok()?.as_ref().ok()
    }

    /// Whether a running broker may have a log that it has not reported.
    fn has_unreported_log(&self) -> bool {
        match self.query_result {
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
    /// No replica is provably the best: whichever is elected, another replica may lose messages.
    Undecided,
    /// No replica is provably the best, but one is recommended.
    OnlyRecommended,
    /// This broker's log is provably better than that of the broker that the operator has named.
    BetterLogOn(i32),
    /// The best replica, on this broker, is empty, perhaps because its disk is new. Another replica
    /// has not reported its log.
    Empty(i32),
    /// This broker has the best log, but in a directory that the metadata does not assign to it.
    OnNewDisk(i32),
    /// Kafka would elect this broker, which has a worse log, whatever the order of the replicas.
    LastLeaderWins(i32),
    /// Kafka would elect this broker with a worse log, but the controller is comparing the logs and
    /// may overrule that.
    Comparing(i32),
    /// This broker has the best log, but is demoted or listed as sick, so the controller would
    /// elect another broker.
    Demoted(i32),
    /// The replica order must change, but the controller refuses an assignment with this
    /// unregistered broker.
    Unregistered(i32),
    /// The replica order must change, but the controller refuses an assignment with this broker,
    /// because all its log directories are cordoned.
    Cordoned(i32),
}

/// The result of `kraftd elect` for one offline partition. Reports list the outcomes in this order.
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
    /// The broker to elect. If that broker has not reported its log, it is only a guess from the
    /// metadata.
    pub chosen_broker: Option<i32>,
    /// The broker that probably has the best log. It is set only if no log is provably the best.
    pub recommended_broker: Option<i32>,
    /// Whether the topic has had an election that may have lost messages, since all replicas of
    /// this partition were last in sync.
    pub(super) follows_lossy_election: bool,
    /// The change of the replica order that the election needs, if it needs one.
    pub(super) reorder: Option<Reorder>,
    /// The obstacles to this election that a flag such as `--allow-empty` can override, whether or
    /// not the user has passed that flag.
    pub(super) overridable_obstacles: Vec<OverridableObstacle>,
    pub outcome: Outcome,
}

impl PartitionElection {
    /// Plans the election of `partition`. `query_result_of` returns what a broker has reported
    /// about its log, or `None` if the broker is not active.
    pub fn new(
        subject: &Subject<'_>,
        partition: FoundPartition<'_>,
        options: Options,
        query_result_of: impl Fn(i32) -> Option<LogQueryResult>,
    ) -> Self {
        let topic = partition.topic;
        let state = partition.state;
        let rules = ElectionRules::new(subject.protection_policy());
        let timeline = subject.timeline;
        let timeline_key = (topic.id(), partition.index.0);

        // A replica that was never in the ISR within the known history ranks as if it had left
        // first.
        let isr_rank = |broker| {
            if state.isr().contains(&broker) {
                return 0;
            }
            let isr_order = timeline.isr_exit_order(timeline_key);
            isr_order
                .and_then(|order| order.rank(broker))
                .unwrap_or(u32::MAX)
        };
        let replicas = state.replicas().iter().map(|&broker| Replica {
            broker,
            phase: ReplicaPhase::of(rules.image, state, broker),
            can_lead: rules.image.may_lead(state, broker),
            is_starting: subject.is_starting(NodeId(broker))
                && rules.image.has_online_replica(state, broker),
            is_cut_off: subject
                .facts
                .controller_list_if_cut_off(rules.image, NodeId(broker))
                .is_some()
                && rules.image.has_online_replica(state, broker),
            was_in_sync: state.isr().contains(&broker) || state.elr().contains(&broker),
            isr_rank: isr_rank(broker),
            is_new: is_new_replica(rules.image, partition, broker),
            query_result: query_result_of(broker),
        });

        // An earlier election that may have lost messages is irrelevant only if all replicas are
        // known to have been in sync after it.
        let isr_shrunk_since = timeline.isr_below_since(timeline_key, state.replicas().len());
        let last_lossy_election = timeline.last_lossy_election(topic.id());
        let follows_lossy_election = last_lossy_election.is_some_and(|election_time| {
            isr_shrunk_since.is_none_or(|since| !since.is_exact || since.time <= election_time)
        });

        let mut election = Self {
            partition: PartitionName::of(topic, partition.index),
            topic_id: topic.id(),
            replicas: replicas.collect(),
            chosen_broker: None,
            recommended_broker: None,
            follows_lossy_election,
            reorder: None,
            overridable_obstacles: Vec::new(),
            outcome: Outcome::Skipped(Obstacle::NoReplica),
        };

        election.overridable_obstacles =
            election.find_overridable_obstacles(subject, partition, options.broker);
        election.decide(subject, partition, options);
        election
    }

    /// Finds all obstacles to the election that a flag can override, by planning it again with one
    /// more flag each time. `broker` is the value of `--broker`. This overwrites the choice and the
    /// outcome, so the caller must call `decide` afterwards.
    fn find_overridable_obstacles(
        &mut self,
        subject: &Subject<'_>,
        partition: FoundPartition<'_>,
        broker: Option<i32>,
    ) -> Vec<OverridableObstacle> {
        let unanswered_replicas = self
            .replicas
            .iter()
            .filter(|replica| replica.has_unreported_log());
        let mut guards = Vec::from_iter(
            unanswered_replicas.map(|replica| OverridableObstacle::Unanswered(replica.broker)),
        );
        let mut options = Options {
            allows_unanswered: true,
            ..Options::default()
        };

        // Each iteration sets the flag that overrides the current obstacle, or returns.
        loop {
            self.decide(subject, partition, options);
            let Outcome::Skipped(obstacle) = self.outcome else {
                return guards;
            };

            match obstacle {
                // If no replica can lead, no flag makes an election possible, so there is nothing
                // to warn of.
                Obstacle::NoReplica => return Vec::new(),
                Obstacle::OnlyRecommended if broker.is_none() && !options.accepts_recommended => {
                    guards.push(OverridableObstacle::OnlyRecommended);
                    options.accepts_recommended = true;
                }
                Obstacle::Undecided | Obstacle::OnlyRecommended
                    if !guards.contains(&OverridableObstacle::Undecided) =>
                {
                    guards.push(OverridableObstacle::Undecided);
                    options.broker = broker;
                }
                Obstacle::Empty(id) if !options.allows_empty => {
                    guards.push(OverridableObstacle::Empty(id));
                    options.allows_empty = true;
                }
                Obstacle::Unregistered(_) if !options.drops_unregistered => {
                    let replicas = partition.state.replicas().iter();
                    let unregistered_ids =
                        replicas.filter(|id| subject.image().broker(NodeId(**id)).is_none());
                    guards
                        .extend(unregistered_ids.map(|id| OverridableObstacle::Unregistered(*id)));
                    options.drops_unregistered = true;
                }
                _ => return guards,
            }
        }
    }

    /// Plans the election with these options. Sets the fields `choice`, `recommended_broker`,
    /// `reorder` and `outcome`.
    fn decide(&mut self, subject: &Subject<'_>, partition: FoundPartition<'_>, options: Options) {
        let rules = ElectionRules::new(subject.protection_policy());
        let choice_result = self.choose_leader(subject, rules, partition, options);
        self.chosen_broker = choice_result.ok();

        let plan = choice_result.and_then(|choice| {
            self.check_choice(
                is_new_replica(rules.image, partition, choice),
                choice,
                options,
            )?;
            let reorder = plan_reorder(rules, partition, choice, options)?;
            self.check_running_comparison(subject, partition, choice)?;
            Ok(reorder)
        });
        (self.outcome, self.reorder) = match plan {
            Ok(reorder) => (Outcome::Planned, reorder),
            Err(Obstacle::LastLeaderWins(id)) if is_being_compared(subject, partition) => {
                (Outcome::Skipped(Obstacle::Comparing(id)), None)
            }
            Err(Obstacle::Undecided) if self.recommended_broker.is_some() => {
                (Outcome::Skipped(Obstacle::OnlyRecommended), None)
            }
            Err(obstacle) => (Outcome::Skipped(obstacle), None),
        };
    }

    /// Rejects the election of `choice` while the controller compares the logs with a worse replica
    /// as its default. It keeps that default, whatever the order of the replicas becomes.
    fn check_running_comparison(
        &self,
        subject: &Subject<'_>,
        partition: FoundPartition<'_>,
        choice: i32,
    ) -> Result<(), Obstacle> {
        let mut defaults = subject.notes(NoteKind::Comparing).map(|note| note.broker.0);
        let worse_default = defaults.find(|id| self.damage(*id, choice).is_some());
        match worse_default {
            Some(id) if is_being_compared(subject, partition) => Err(Obstacle::Comparing(id)),
            _ => Ok(()),
        }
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
        let whole_log_damage = Damage::of_whole_log(other_log);
        damage(leader_log, other_log).unwrap_or(Some(whole_log_damage))
    }

    /// Whether a kraftd controller, after comparing the logs, would elect the broker `rival`
    /// instead of the broker `choice`.
    fn would_overrule(&self, rival: i32, choice: i32) -> bool {
        let logs = self.log_of(rival).zip(self.log_of(choice));
        logs.is_some_and(|(rival_log, choice_log)| {
            is_more_complete(rival_log, choice_log) == Ok(true)
                && find_veto(rival_log, choice_log) == Ok(None)
        })
    }

    /// Picks the broker to elect, and sets the field `recommended_broker`.
    fn choose_leader(
        &mut self,
        subject: &Subject<'_>,
        rules: ElectionRules<'_>,
        partition: FoundPartition<'_>,
        options: Options,
    ) -> Result<i32, Obstacle> {
        let kafka_leader = elected_leader(hypothetical_change(rules, partition), Election::Unclean)
            .ok_or(Obstacle::NoReplica)?;

        // The replica that Kafka would elect wins a tie, so that the replica order need not change.
        let running_replicas = self.replicas.iter().filter(|replica| replica.can_lead);
        let mut running_ids = Vec::from_iter(running_replicas.map(|replica| replica.broker));
        running_ids.sort_by_key(|id| (*id != kafka_leader, rules.rank(*id)));
        let (answered_ids, unanswered_ids): (Vec<i32>, Vec<i32>) = running_ids
            .iter()
            .partition(|id| self.log_of(**id).is_some());

        // Recommend nothing while a running broker has not answered, because it may have a better
        // log.
        let missing_answer = self.unanswered_obstacle(options);
        self.recommended_broker = if missing_answer.is_none() {
            self.recommend(&answered_ids)
        } else {
            None
        };

        // The broker that the operator has named or accepted is used only if no replica is provably
        // the best.
        let harms_no_other = |id: &i32| {
            answered_ids
                .iter()
                .all(|other| self.damage(*id, *other).is_none())
        };
        let proven_best_id = answered_ids.iter().copied().find(harms_no_other);
        let accepted_id = self
            .accepted_broker(options)
            .filter(|id| answered_ids.contains(id));
        match proven_best_id.or(accepted_id) {
            Some(best_id) if self.log_of(best_id).is_some_and(|log| log.end > 0) => Ok(best_id),
            None if !answered_ids.is_empty() => Err(missing_answer.unwrap_or(Obstacle::Undecided)),
            // The best reported log is empty, or no log was reported. Prefer a replica that has not
            // answered: it cannot have fewer messages than an empty log.
            empty_replica_id => {
                let guessed_id = guess_best_replica(subject, partition, unanswered_ids.into_iter());
                guessed_id.or(empty_replica_id).ok_or(Obstacle::NoReplica)
            }
        }
    }

    /// The broker that the operator accepts as the leader even if its log is not provably the best:
    /// the value of `--broker`, or else the recommended broker with `--accept-recommended`.
    fn accepted_broker(&self, options: Options) -> Option<i32> {
        if options.accepts_recommended {
            options.broker.or(self.recommended_broker)
        } else {
            options.broker
        }
    }

    /// Returns [`Obstacle::Unanswered`] for the first running broker that has not reported its log.
    /// `None` if there is no such broker, or with `--allow-unanswered`.
    fn unanswered_obstacle(&self, options: Options) -> Option<Obstacle> {
        if options.allows_unanswered {
            return None;
        }
        let replica = self
            .replicas
            .iter()
            .find(|replica| replica.has_unreported_log())?;
        Some(Obstacle::Unanswered(replica.broker))
    }

    /// Rejects the broker `choice` if electing it could erase a better log that an operator can
    /// still save.
    fn check_choice(
        &self,
        is_new_replica: bool,
        choice: i32,
        options: Options,
    ) -> Result<(), Obstacle> {
        let replicas = || self.replicas.iter();
        if let Some(better_replica) =
            replicas().find(|replica| self.would_overrule(replica.broker, choice))
        {
            return Err(if better_replica.can_lead {
                Obstacle::BetterLogOn(better_replica.broker)
            } else {
                Obstacle::OnNewDisk(better_replica.broker)
            });
        }

        let is_harmed = |replica: &Replica| self.damage(choice, replica.broker).is_some();
        if self.accepted_broker(options) != Some(choice) && replicas().any(is_harmed) {
            return Err(Obstacle::Undecided);
        }

        // An empty log is suspicious if some replica has not answered: the chosen broker may have
        // lost its disk, while that replica has the messages. But the empty log is trusted if its
        // replica is not new and a second replica has answered too.
        let answer_count = replicas().filter(|replica| replica.log().is_some()).count();
        let is_suspiciously_empty = (is_new_replica || answer_count == 1)
            && answer_count < self.replicas.len()
            && self.log_of(choice).is_some_and(|log| log.end == 0);
        match self.unanswered_obstacle(options) {
            Some(obstacle) => Err(obstacle),
            None if is_suspiciously_empty && !options.allows_empty => Err(Obstacle::Empty(choice)),
            None => Ok(()),
        }
    }
}

/// Checks that an unclean election with the replicas in this order elects `choice`. Either kraftd
/// or the Java controller may be active by then, so the check uses the rules of both. The
/// difference is that the Java controller ignores the demotion of a broker.
pub(super) fn check_order_elects(
    rules: ElectionRules<'_>,
    partition: FoundPartition<'_>,
    replica_order: &[i32],
    choice: i32,
) -> Result<(), Obstacle> {
    let winner_under = |rules| {
        elected_leader(
            hypothetical_change(rules, partition).replicas(replica_order.to_vec()),
            Election::Unclean,
        )
    };
    match winner_under(rules.without_rankings()).ok_or(Obstacle::NoReplica)? {
        other if other != choice => Err(Obstacle::LastLeaderWins(other)),
        _ if winner_under(rules) != Some(choice) => Err(Obstacle::Demoted(choice)),
        _ => Ok(()),
    }
}

/// Finds a replica order in which an unclean election elects `choice`. Returns `None` if the
/// present order already does.
fn plan_reorder(
    rules: ElectionRules<'_>,
    partition: FoundPartition<'_>,
    choice: i32,
    options: Options,
) -> Result<Option<Reorder>, Obstacle> {
    let state = partition.state;
    if check_order_elects(rules, partition, state.replicas(), choice).is_ok() {
        return Ok(None);
    }

    let is_unregistered = |id: &i32| rules.image.broker(NodeId(*id)).is_none();
    let mut removing_ids = state.replicas().to_vec();
    removing_ids.retain(|id| {
        state.removing().contains(id) || (options.drops_unregistered && is_unregistered(id))
    });
    removing_ids.sort_unstable();
    let base_reorder = Reorder {
        partition: PartitionName::of(partition.topic, partition.index),
        topic_id: partition.topic.id(),
        original_order: state.replicas().to_vec(),
        temporary_order: Vec::new(),
        removing_replicas: removing_ids,
    };
    let reorder = base_reorder.with_first_replica(choice);
    check_order_elects(rules, partition, &reorder.temporary_order, choice)?;

    // The order is changed by a reassignment, and the controller refuses a reassignment to an
    // unregistered or cordoned broker.
    let obstacle_for = |id: i32| match rules.image.broker(NodeId(id)) {
        None => Some(Obstacle::Unregistered(id)),
        Some(broker) => (!broker.has_uncordoned_dir()).then_some(Obstacle::Cordoned(id)),
    };
    match reorder
        .temporary_target()
        .into_iter()
        .find_map(obstacle_for)
    {
        Some(obstacle) => Err(obstacle),
        None => Ok(Some(reorder)),
    }
}

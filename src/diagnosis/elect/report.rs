//! The text and the JSON of `kraftd elect`.

use std::collections::BTreeMap;
use std::ops::Range;

use kraftd_core::controller::partitions::replica::ReplicaPhase;
use kraftd_core::image::BrokerPhase;
use kraftd_core::keys::{DEMOTED, SICK_BROKERS, TRUSTED_DISKS};
use kraftd_core::types::damage::Damage;
use kraftd_core::types::format::{EXAMPLES_MAX, count, examples, form, number};
use kraftd_core::types::holes::Veto;
use kraftd_core::types::log_end::{LogEnd, NoLogEnd};
use serde_json::{Value, json};

use super::case::{Obstacle, Outcome, PartitionElection, Replica};
use super::guards::OverridableObstacle;
use super::steps::RestoreResult;
use crate::applications::CoordinatorTopic;
use crate::json_stream::Json;

/// The result of one run of `kraftd elect`.
pub struct Report {
    pub elections: Vec<PartitionElection>,
    pub restore_result: RestoreResult,
    /// Whether the command ran with `--execute`.
    pub is_executed: bool,
    /// The value of `--topic`.
    pub topic: Option<String>,
    /// The value of `--partition`.
    pub partition: Option<i32>,
    /// The path of the file that keeps the original replica orders.
    pub restore_file: String,
}

impl Obstacle {
    const fn json_value(self) -> &'static str {
        match self {
            Self::NoReplica => "no-replica",
            Self::Unanswered(_) => "unanswered",
            Self::Undecided | Self::OnlyRecommended => "undecided",
            Self::BetterLogOn(_) => "replaced",
            Self::Cordoned(_) => "cordoned",
            Self::Empty(_) => "empty",
            Self::OnNewDisk(_) => "held",
            Self::LastLeaderWins(_) => "last-leader",
            Self::Comparing(_) => "comparing",
            Self::Demoted(_) => "demoted",
            Self::Unregistered(_) => "unregistered",
        }
    }

    /// Explains the obstacle, and says what the operator can do about it.
    fn sentence(self) -> String {
        match self {
            Self::NoReplica => "No replica can lead. `kraftd status` shows the fixes.".to_owned(),
            Self::Unanswered(id) => format!(
                "Broker {id} may have the best log, but has not responded. Fix the cause shown for \
                 that broker, such as a missing ACL, and try again. Use --bootstrap-server and \
                 --broker-config for another listener and other credentials. As a last resort, \
                 --allow-unanswered elects without its response."
            ),
            Self::Undecided => "No replica is known to have all messages of the others, so you \
                 must choose. Compare what each election would do, and name the broker to elect \
                 with --broker. --topic and --partition limit that choice."
                .to_owned(),
            Self::OnlyRecommended => {
                "No log is provably the best, so a plain unclean election can \
                 choose a worse replica. To elect the recommended replicas, run this command \
                 with `--execute --accept-recommended`."
                    .to_owned()
            }
            Self::BetterLogOn(id) => format!(
                "Broker {id} has messages that the broker given with --broker lacks, and a kraftd \
                 controller would elect broker {id} instead. Pass --broker {id}, or stop that \
                 broker first."
            ),
            Self::Cordoned(id) => format!(
                "The replica order must change, but the controller refuses an assignment with the \
                 cordoned broker {id}. Stop the running brokers that precede the best replica in \
                 that order, then try again."
            ),
            Self::Empty(id) => format!(
                "The replica on broker {id} is empty. Start a broker with another replica, or pass \
                 --allow-empty."
            ),
            Self::OnNewDisk(id) => format!(
                "Broker {id} has the best log, but in a new directory, which may be an incomplete \
                 copy. Start the brokers with the other replicas, then try again. If one cannot \
                 return, set {TRUSTED_DISKS}={id} as a cluster-wide dynamic config. Do that only \
                 if you copied the files of all partitions: an empty replica of broker {id} could \
                 then become leader too, and erase the replicas that do not respond."
            ),
            Self::LastLeaderWins(id) => format!(
                "Reordering the replicas cannot help: Kafka would still elect broker {id}, \
                 because it was the last leader. Stop broker {id}, then try again."
            ),
            Self::Comparing(id) => format!(
                "The controller is comparing the logs. If it cannot query the best replica, it \
                 will elect broker {id}, which has a worse log. To be safe, stop broker {id} now, \
                 then try again."
            ),
            Self::Demoted(id) => {
                format!(
                    "Broker {id} has the best log. Remove it from {DEMOTED} and {SICK_BROKERS}, \
                     then try again."
                )
            }
            Self::Unregistered(id) => format!(
                "The replica order must change, but the controller refuses an assignment with the \
                 unregistered broker {id}. --drop-unregistered removes that replica, unless a \
                 reassignment removes the best one. Or stop the brokers that precede the best \
                 replica."
            ),
        }
    }
}

impl Outcome {
    const fn json_value(&self) -> &'static str {
        match self {
            Self::WorseElected(_) => "worse",
            Self::Refused(_) => "refused",
            Self::Changed => "changed",
            Self::Skipped(obstacle) => obstacle.json_value(),
            Self::Planned => "planned",
            Self::Online(_) => "online",
        }
    }

    const fn leader(&self) -> Option<i32> {
        match self {
            Self::WorseElected(id) | Self::Online(id) => Some(*id),
            _ => None,
        }
    }

    /// The message that says what has gone wrong, or `None` if the election is planned or has
    /// succeeded.
    fn problem(&self) -> Option<String> {
        Some(match self {
            Self::WorseElected(id) => format!(
                "The controller has elected broker {id}, whose log is not the best. The other \
                 replicas delete the messages that it lacks."
            ),
            Self::Refused(why) => format!("The controller has refused: {why}"),
            Self::Changed => "The partition or a broker has changed meanwhile. Try again.".into(),
            Self::Skipped(obstacle) => obstacle.sentence(),
            Self::Planned | Self::Online(_) => return None,
        })
    }
}

impl Replica {
    /// Describes the replica's log, or says why it is unknown.
    fn sentence(&self) -> String {
        let state_text = match (&self.query_result, self.phase) {
            (Some(Ok(Ok(log))), _) if self.can_lead => format!("has a log that {log}"),
            (Some(Ok(Ok(log))), _) => format!("cannot lead; the log in its new directory {log}"),
            (Some(Ok(Err(NoLogEnd::Denied))), _) => {
                "has denied the query: the principal needs READ on the topic".into()
            }
            (Some(Ok(Err(NoLogEnd::Throttled))), _) => {
                "has throttled the query: the principal needs a higher quota for \
                 consumer_byte_rate or request_percentage"
                    .into()
            }
            (Some(Ok(_)), _) if self.can_lead => {
                "has not loaded the replica, or has outdated metadata".into()
            }
            (Some(Ok(_)), _) => "has the replica in an offline log directory".into(),
            (Some(Err(why)), _) => format!("has not responded: {}", why.trim_end_matches('.')),
            (None, _) if self.is_starting => "is starting".into(),
            (None, _) if self.is_cut_off => "is running, but cannot reach the controller".into(),
            (None, ReplicaPhase::Down(BrokerPhase::Unregistered)) => "is not registered".into(),
            (None, ReplicaPhase::Down(BrokerPhase::ShuttingDown)) => "is shutting down".into(),
            (None, _) => "is fenced".into(),
        };

        let isr_remark = if self.was_in_sync {
            " It was in sync until the partition went offline."
        } else {
            ""
        };
        format!("Broker {} {state_text}.{isr_remark}", self.broker)
    }
}

/// What electing the broker `leader` does to the log of the broker `other`.
struct ElectionCost {
    leader: i32,
    other_broker: i32,
    damage: Damage,
}

impl ElectionCost {
    fn sentence(&self) -> String {
        let Self {
            leader,
            other_broker: other,
            damage,
        } = self;
        let truncation_text = if damage.is_compared {
            "erases the newest"
        } else {
            "may erase any of the"
        };
        let effects = [
            (&damage.dropped, truncation_text, "has"),
            (&damage.trimmed, "erases the oldest", "has"),
            (&damage.revived, "brings back the", "has deleted"),
        ];
        let effects = effects.into_iter().filter(|(range, ..)| !range.is_empty());
        let effects = Vec::from_iter(effects.map(|(range, effect, verb)| {
            let first_offset = range.start;
            let last_offset = range.end - 1;
            let offsets = if first_offset == last_offset {
                format!("offset {first_offset}")
            } else {
                format!("offsets {first_offset} to {last_offset}")
            };
            format!("{effect} messages that broker {other} {verb}, at {offsets}")
        }));

        let effects = match (effects.is_empty(), damage.is_compared) {
            (true, true) => format!("makes broker {other} reuse offsets"),
            (true, false) => format!("has no known cost for broker {other}"),
            (false, _) => effects.join(", and "),
        };

        let caveat = match (damage.is_compared, damage.dropped.is_empty()) {
            (true, _) => "",
            _ if damage.veto == Some(Veto::Hole) => {
                " The log of the elected replica has a gap where the other log has messages."
            }
            _ if damage.veto == Some(Veto::Denied) => {
                " The log of the elected replica cannot be checked for a hole: the principal needs \
                 DESCRIBE on the cluster."
            }
            _ if damage.veto == Some(Veto::Failed) => {
                " The log of the elected replica cannot be checked for a hole: a query has failed."
            }
            (false, true) => {
                " The two logs cannot be compared: their epochs agree, but compaction or \
                 retention can hide a difference."
            }
            (false, false) => " The two logs cannot be compared: no common epoch was found.",
        };
        format!("Electing broker {leader} {effects}.{caveat}")
    }

    fn json(&self) -> Value {
        let range_json =
            |range: &Range<i64>| (!range.is_empty()).then_some([range.start, range.end]);
        json!({
            "leader": self.leader,
            "broker": self.other_broker,
            "dropped": range_json(&self.damage.dropped),
            "trimmed": range_json(&self.damage.trimmed),
            "revived": range_json(&self.damage.revived),
            "compared": self.damage.is_compared,
            "text": self.sentence(),
        })
    }
}

impl PartitionElection {
    /// Whether the chosen broker is only a guess from the metadata, because it has not reported its
    /// log.
    fn is_guess(&self) -> bool {
        self.chosen_broker
            .is_some_and(|id| self.log_of(id).is_none())
    }

    fn coordinator_topic(&self) -> Option<CoordinatorTopic> {
        CoordinatorTopic::from_name(&self.partition.topic)
    }

    /// The first line about the partition: who leads or would be elected.
    fn headline(&self) -> String {
        let mut parts = vec![match (&self.outcome, self.chosen_broker) {
            (Outcome::Online(id) | Outcome::WorseElected(id), _) => format!("broker {id} leads"),
            (Outcome::Planned, Some(id)) => format!("elect broker {id}"),
            _ => "no election".to_owned(),
        }];
        if let Some(id) = self.chosen_broker
            && self.is_guess()
        {
            parts.push(format!("broker {id} is only a guess from the metadata"));
        }
        parts.extend(
            self.recommended_broker
                .map(|id| format!("broker {id} is recommended, but not provably the best")),
        );
        format!("{}: {}.", self.partition, parts.join("; "))
    }

    /// The text that says which replica stayed in the ISR longest, and why it may still lack
    /// messages.
    fn isr_sentence(&self) -> String {
        let Some(last_in_sync) = self.longest_in_sync() else {
            return "The metadata log does not show which of the responding replicas stayed in sync \
                    longest: they left the ISR together, or before that log begins."
                .to_owned();
        };

        let newer_replica = self.replicas.iter().find(|other| {
            let logs = other.log().zip(last_in_sync.log());
            logs.is_some_and(|(other_log, last_in_sync_log)| {
                other_log.seems_newer_than(last_in_sync_log)
            })
        });
        let warning = match newer_replica.map(|replica| replica.broker) {
            _ if last_in_sync.is_new || !last_in_sync.can_lead => {
                " But its replica is in a new directory, and may lack messages.".to_owned()
            }
            Some(id) => {
                format!(" But it may have lost the end of its log: broker {id} has a newer log.")
            }
            None if self.follows_lossy_election => {
                " But it may lack older messages: the topic has had an election that may have lost \
                 some."
                    .to_owned()
            }
            None => String::new(),
        };
        let id = last_in_sync.broker;
        format!("Of the replicas that responded, broker {id} stayed in sync longest.{warning}")
    }

    /// Text that helps the operator to choose a leader, given the `costs` of the possible
    /// elections.
    fn hints(&self, costs: &[ElectionCost]) -> Vec<String> {
        let isr_hint = (!costs.is_empty()).then(|| self.isr_sentence());
        let recommendation_hint = self.recommended_broker.map(|id| {
            let mut damages = self
                .replicas
                .iter()
                .filter_map(|other| self.damage(id, other.broker));
            let truncation_remark = if damages.all(|damage| damage.dropped.is_empty()) {
                ""
            } else {
                " Electing it truncates messages that were probably never acknowledged with \
                 acks=all: the leader of a newer epoch did not have them either."
            };
            format!("The log of broker {id} has the latest epoch.{truncation_remark}")
        });
        isr_hint.into_iter().chain(recommendation_hint).collect()
    }

    /// What electing a leader would do to the other replicas' logs, leaving out the provably
    /// harmless cases. If the operator still has to choose, the list covers every possible leader;
    /// otherwise it covers only the chosen leader.
    fn costs(&self) -> Vec<ElectionCost> {
        let needs_operator_choice = matches!(
            self.outcome,
            Outcome::Skipped(
                Obstacle::Undecided | Obstacle::OnlyRecommended | Obstacle::BetterLogOn(_)
            )
        );
        let leaders = self.replicas.iter().filter(|replica| {
            replica.can_lead
                && (needs_operator_choice || self.chosen_broker == Some(replica.broker))
        });
        let costs = leaders.flat_map(|leader| {
            self.replicas.iter().filter_map(|other| {
                Some(ElectionCost {
                    leader: leader.broker,
                    other_broker: other.broker,
                    damage: self.damage(leader.broker, other.broker)?,
                })
            })
        });
        costs.collect()
    }

    /// The brokers whose original logs are unknown, but will have to follow the log of the new
    /// leader after the election.
    fn brokers_losing_unknown_logs(&self) -> impl Iterator<Item = i32> {
        let leader = match self.outcome {
            Outcome::Planned => self.chosen_broker,
            Outcome::Skipped(Obstacle::OnlyRecommended) => self.recommended_broker,
            _ => self.outcome.leader(),
        };
        self.replicas
            .iter()
            .filter(|replica| replica.log().is_none() || !replica.can_lead)
            .map(|replica| replica.broker)
            .filter(move |id| leader.is_some_and(|leader| leader != *id))
    }

    fn json(&self) -> Value {
        let replicas = self.replicas.iter().map(|replica| {
            json!({
                "broker": replica.broker,
                "canLead": replica.can_lead,
                "startOffset": replica.log().map(|log| log.start),
                "endOffset": replica.log().map(|log| log.end),
                "lastEpoch": replica.log().and_then(LogEnd::last_epoch),
                "text": replica.sentence(),
            })
        });

        let costs = self.costs();
        let mut hints = self.hints(&costs);
        hints.extend(
            self.overridable_obstacles
                .iter()
                .map(|guard| guard.sentence()),
        );
        hints.extend(
            self.coordinator_topic()
                .map(CoordinatorTopic::election_warning),
        );

        json!({
            "partition": self.partition.to_string(),
            "replicas": Value::from_iter(replicas),
            "choice": self.chosen_broker,
            "guess": self.is_guess(),
            "costs": Value::from_iter(costs.iter().map(ElectionCost::json)),
            "longestInSync": self.longest_in_sync().map(|replica| replica.broker),
            "recommended": self.recommended_broker,
            "hints": hints,
            "unseen": Value::from_iter(self.brokers_losing_unknown_logs()),
            "outcome": self.outcome.json_value(),
            "problem": self.outcome.problem(),
            "leader": self.outcome.leader(),
        })
    }
}

impl Report {
    /// Whether every partition has a leader whose log is no worse than the chosen replica's, and
    /// every replica order is restored.
    pub fn is_done(&self) -> bool {
        let mut outcomes = self.elections.iter().map(|election| &election.outcome);
        self.restore_result.pending_reorders.is_empty()
            && outcomes.all(|outcome| matches!(outcome, Outcome::Online(_)))
    }

    fn count_outcomes(&self, predicate: fn(&Outcome) -> bool) -> usize {
        self.elections
            .iter()
            .filter(|election| predicate(&election.outcome))
            .count()
    }

    fn summary(&self) -> String {
        let offline_text = count(self.elections.len(), "offline partition");
        let online_count = self.count_outcomes(|outcome| outcome.leader().is_some());
        let planned_count = number(self.count_outcomes(|outcome| *outcome == Outcome::Planned));

        match (self.elections.len(), &self.topic) {
            (0, None) => "Every partition has a leader.".to_owned(),
            (0, Some(topic)) => match self.partition {
                Some(index) => format!("{topic}-{index} has a leader."),
                None => format!("Every partition of {topic} has a leader."),
            },
            _ if self.is_executed => {
                let verb = form(
                    if online_count == 0 {
                        self.elections.len()
                    } else {
                        online_count
                    },
                    "has",
                    "have",
                );
                format!(
                    "{} of {offline_text} {verb} a leader now.",
                    number(online_count)
                )
            }
            _ => format!("{planned_count} of {offline_text} can get a leader with --execute."),
        }
    }

    /// The report as text: the summary, the details of the partitions, and then the warnings.
    pub fn lines(&self, lists_all: bool) -> Vec<String> {
        let mut lines = vec![self.summary()];

        // The partitions with a problem come first, because only the first few are shown without
        // `--all`.
        let mut elections = Vec::from_iter(&self.elections);
        elections.sort_by_key(|election| election.outcome >= Outcome::Planned);
        let shown_max = if lists_all { usize::MAX } else { EXAMPLES_MAX };
        for election in elections.iter().take(shown_max) {
            lines.push(election.headline());
            let replicas = election.replicas.iter();
            lines.extend(replicas.map(|replica| format!("  {}", replica.sentence())));
            let costs = election.costs();
            let sentences = costs
                .iter()
                .map(ElectionCost::sentence)
                .chain(election.hints(&costs));
            lines.extend(sentences.map(|sentence| format!("  {sentence}")));
        }
        if elections.len() > shown_max {
            lines.push(format!("These are the first {shown_max}; --all lists all."));
        }

        // The rest of the report covers all partitions, also those that are not shown above.
        let mut partitions_by_outcome = BTreeMap::<_, Vec<_>>::new();
        let mut unknown_log_counts = BTreeMap::new();
        for election in elections {
            partitions_by_outcome
                .entry(&election.outcome)
                .or_default()
                .push(&election.partition);
            for id in election.brokers_losing_unknown_logs() {
                *unknown_log_counts.entry(id).or_insert(0) += 1;
            }
        }
        lines.extend(unknown_log_counts.into_iter().map(|(id, partition_count)| {
            format!(
                "The old logs of broker {id} are unknown for {}. After the election, messages \
                 that only those logs have are lost, even if their brokers return.",
                count(partition_count, "partition")
            )
        }));
        lines.extend(
            partitions_by_outcome
                .into_iter()
                .filter_map(|(outcome, names)| {
                    let problem = outcome.problem()?;
                    Some(format!("{}: {problem}", examples(&names, names.len())))
                }),
        );

        lines.extend(self.warning_lines(
            |election| election.overridable_obstacles.iter().copied(),
            OverridableObstacle::sentence,
        ));
        lines.extend(self.warning_lines(
            PartitionElection::coordinator_topic,
            CoordinatorTopic::election_warning,
        ));
        lines.extend(self.restore_lines());
        lines
    }

    /// One warning for each risk that `risks_of` finds in any election, such as an obstacle that a
    /// flag can override. The warnings also cover the partitions whose details are not shown.
    fn warning_lines<'a, Risk: Ord, Risks: IntoIterator<Item = Risk>>(
        &'a self,
        risks_of: impl Fn(&'a PartitionElection) -> Risks,
        describe: fn(Risk) -> String,
    ) -> Vec<String> {
        let mut partitions_by_risk = BTreeMap::<_, Vec<_>>::new();
        for election in &self.elections {
            for risk in risks_of(election) {
                let partitions = partitions_by_risk.entry(risk).or_default();
                partitions.push(&election.partition);
            }
        }

        let lines = partitions_by_risk.into_iter().map(|(risk, names)| {
            let names = examples(&names, names.len());
            format!("Warning for {names}: {}", describe(risk))
        });
        lines.collect()
    }

    /// Says which replica orders were restored, and which were not.
    fn restore_lines(&self) -> Vec<String> {
        let restore_result = &self.restore_result;
        let mut lines = Vec::new();
        let format_list_count = |number| count(number, "replica list");
        if restore_result.restored_count > 0 {
            lines.push(format!(
                "Restored the order of {}.",
                format_list_count(restore_result.restored_count)
            ));
        }
        if !restore_result.changed_by_others.is_empty() {
            let names = examples(
                &restore_result.changed_by_others,
                restore_result.changed_by_others.len(),
            );
            lines.push(format!(
                "Not restored, because another client has changed the replicas: {names}."
            ));
        }

        if !restore_result.pending_reorders.is_empty() {
            lines.push(format!(
                "{} has the original order of {}. Restore it with --execute, or delete the file \
                 to keep the present order.",
                self.restore_file,
                format_list_count(restore_result.pending_reorders.len())
            ));
        }
        lines.extend(
            restore_result
                .refusal
                .iter()
                .map(|why| format!("  The controller has refused: {why}")),
        );
        lines
    }

    pub fn json(&self) -> Json<'_> {
        let restore_result = &self.restore_result;
        let pending_partitions = restore_result
            .pending_reorders
            .iter()
            .map(|reorder| reorder.partition.to_string());
        let unstreamed_fields = json!({
            "summary": self.summary(),
            "executed": self.is_executed,
            "partitions": null,
            "restored": restore_result.restored_count,
            "changedByOthers": Value::from_iter(
                restore_result.changed_by_others.iter().map(ToString::to_string)
            ),
            "unrestored": Value::from_iter(pending_partitions),
            "refusal": restore_result.refusal,
        });
        Json::with_streamed_values(
            unstreamed_fields,
            [(
                "partitions",
                Json::array(self.elections.iter().map(PartitionElection::json)),
            )],
        )
    }
}

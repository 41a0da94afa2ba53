//! The text and the JSON of `kraftd elect`.

use std::collections::BTreeMap;
use std::ops::Range;

use kraftd_core::controller::partitions::replica::ReplicaPhase;
use kraftd_core::image::BrokerPhase;
use kraftd_core::keys::{DEMOTED, SICK_BROKERS, TRUSTED_DISKS};
use kraftd_core::types::damage::Damage;
use kraftd_core::types::format::{EXAMPLES_MAX, count, examples, form, number};
use kraftd_core::types::log_end::{LogEnd, NoLogEnd};
use serde_json::{Value, json};

use super::case::{Case, Obstacle, Outcome, Replica};
use super::steps::Restored;
use crate::applications::CoordinatorTopic;
use crate::json_stream::Json;

pub struct Report {
    pub cases: Vec<Case>,
    pub restored: Restored,
    pub is_executed: bool,
    pub topic: Option<String>,
    pub partition: Option<i32>,
    /// Of the saved lists.
    pub file: String,
}

impl Obstacle {
    const fn key(self) -> &'static str {
        match self {
            Self::NoReplica => "no-replica",
            Self::Unanswered(_) => "unanswered",
            Self::Undecided | Self::Unproven => "undecided",
            Self::Replaced(_) => "replaced",
            Self::Cordoned(_) => "cordoned",
            Self::Empty(_) => "empty",
            Self::OnNewDisk(_) => "held",
            Self::Preferred(_) => "last-leader",
            Self::Comparing(_) => "comparing",
            Self::Demoted(_) => "demoted",
            Self::Unregistered(_) => "unregistered",
        }
    }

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
            Self::Unproven => "No log is provably the best, so a plain unclean election can \
                 choose a worse replica. To elect the recommended replicas, run this command \
                 with `--execute --accept-recommended`."
                .to_owned(),
            Self::Replaced(id) => format!(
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
            Self::Preferred(id) => format!(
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
    const fn key(&self) -> &'static str {
        match self {
            Self::Worse(_) => "worse",
            Self::Refused(_) => "refused",
            Self::Changed => "changed",
            Self::Skipped(obstacle) => obstacle.key(),
            Self::Planned => "planned",
            Self::Led(_) => "online",
        }
    }

    const fn leader(&self) -> Option<i32> {
        match self {
            Self::Worse(id) | Self::Led(id) => Some(*id),
            _ => None,
        }
    }

    fn problem(&self) -> Option<String> {
        Some(match self {
            Self::Worse(id) => format!(
                "The controller has elected broker {id}, whose log is not the best. The other \
                 replicas delete the messages that it lacks."
            ),
            Self::Refused(why) => format!("The controller has refused: {why}"),
            Self::Changed => "The partition or a broker has changed meanwhile. Try again.".into(),
            Self::Skipped(obstacle) => obstacle.sentence(),
            Self::Planned | Self::Led(_) => return None,
        })
    }
}

impl Replica {
    fn sentence(&self) -> String {
        let state = match (&self.answer, self.phase) {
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
        let claim = match self.is_complete {
            true => " It was in sync until the partition went offline.",
            false => "",
        };
        format!("Broker {} {state}.{claim}", self.broker)
    }
}

/// What the election of one broker does to the log of another one.
struct Cost {
    leader: i32,
    other: i32,
    damage: Damage,
}

impl Cost {
    fn sentence(&self) -> String {
        let (leader, other, damage) = (self.leader, self.other, &self.damage);
        let drops = match damage.is_compared {
            true => "erases the newest",
            false => "may erase any of the",
        };
        let effects = [
            (&damage.dropped, drops, "has"),
            (&damage.trimmed, "erases the oldest", "has"),
            (&damage.revived, "brings back the", "has deleted"),
        ];
        let effects = effects.into_iter().filter(|(range, ..)| !range.is_empty());
        let effects = Vec::from_iter(effects.map(|(range, effect, verb)| {
            let (first, last) = (range.start, range.end - 1);
            let offsets = match first == last {
                true => format!("offset {first}"),
                false => format!("offsets {first} to {last}"),
            };
            format!("{effect} messages that broker {other} {verb}, at {offsets}")
        }));
        let effects = match (effects.is_empty(), damage.is_compared) {
            (true, true) => format!("makes broker {other} reuse offsets"),
            (true, false) => format!("has no known cost for broker {other}"),
            (false, _) => effects.join(", and "),
        };
        let doubt = match (damage.is_compared, damage.dropped.is_empty()) {
            (true, _) => "",
            _ if damage.has_hole => " The log of the elected replica would have a hole.",
            (false, true) => {
                " The two logs cannot be compared: their epochs agree, but compaction or \
                 retention can hide a difference."
            }
            (false, false) => " The two logs cannot be compared: no common epoch was found.",
        };
        format!("Electing broker {leader} {effects}.{doubt}")
    }

    fn json(&self) -> Value {
        let range = |range: &Range<i64>| (!range.is_empty()).then_some([range.start, range.end]);
        json!({
            "leader": self.leader,
            "broker": self.other,
            "dropped": range(&self.damage.dropped),
            "trimmed": range(&self.damage.trimmed),
            "revived": range(&self.damage.revived),
            "compared": self.damage.is_compared,
            "text": self.sentence(),
        })
    }
}

impl Case {
    fn is_guess(&self) -> bool {
        self.choice.is_some_and(|id| self.log_of(id).is_none())
    }

    fn coordinator_topic(&self) -> Option<CoordinatorTopic> {
        CoordinatorTopic::named(&self.partition.topic)
    }

    fn headline(&self) -> String {
        let mut parts = vec![match (&self.outcome, self.choice) {
            (Outcome::Led(id) | Outcome::Worse(id), _) => format!("broker {id} leads"),
            (Outcome::Planned, Some(id)) => format!("elect broker {id}"),
            _ => "no election".to_owned(),
        }];
        let guess = self.choice.filter(|_| self.is_guess());
        parts.extend(guess.map(|id| format!("broker {id} is only a guess from the metadata")));
        parts.extend(
            self.recommended
                .map(|id| format!("broker {id} is recommended, but not provably the best")),
        );
        format!("{}: {}.", self.partition, parts.join("; "))
    }

    fn isr_sentence(&self) -> String {
        let Some(longest) = self.longest_in_sync() else {
            return "The metadata log does not show which of the responding replicas stayed in sync \
                    longest: they left the ISR together, or before that log begins."
                .to_owned();
        };
        let newer = self.replicas.iter().find(|other| {
            let logs = other.log().zip(longest.log());
            logs.is_some_and(|(other, own)| other.seems_newer_than(own))
        });
        let warning = match newer.map(|replica| replica.broker) {
            _ if longest.is_new || !longest.can_lead => {
                " But its replica is in a new directory, and may lack messages.".to_owned()
            }
            Some(id) => {
                format!(" But it may have lost the end of its log: broker {id} has a newer log.")
            }
            None if self.follows_doubtful_election => {
                " But it may lack older messages: the topic has had an election that may have lost \
                 some."
                    .to_owned()
            }
            None => String::new(),
        };
        let id = longest.broker;
        format!("Of the replicas that responded, broker {id} stayed in sync longest.{warning}")
    }

    /// What helps to weigh the `costs`.
    fn hints(&self, costs: &[Cost]) -> Vec<String> {
        let isr = (!costs.is_empty()).then(|| self.isr_sentence());
        let reason = self.recommended.map(|id| {
            let mut damages = self
                .replicas
                .iter()
                .filter_map(|other| self.damage(id, other.broker));
            let erased = match damages.all(|damage| damage.dropped.is_empty()) {
                true => "",
                false => {
                    " Electing it truncates messages that were probably never acknowledged with \
                     acks=all: the leader of a newer epoch did not have them either."
                }
            };
            format!("The log of broker {id} has the latest epoch.{erased}")
        });
        isr.into_iter().chain(reason).collect()
    }

    /// For each possible leader, what its election does to the other logs without a proof.
    fn costs(&self) -> Vec<Cost> {
        let is_open = matches!(
            self.outcome,
            Outcome::Skipped(Obstacle::Undecided | Obstacle::Unproven | Obstacle::Replaced(_))
        );
        let leaders = self
            .replicas
            .iter()
            .filter(|replica| replica.can_lead && (is_open || self.choice == Some(replica.broker)));
        let costs = leaders.flat_map(|leader| {
            self.replicas.iter().filter_map(|other| {
                Some(Cost {
                    leader: leader.broker,
                    other: other.broker,
                    damage: self.damage(leader.broker, other.broker)?,
                })
            })
        });
        costs.collect()
    }

    /// The replicas that the election overwrites unseen.
    fn unseen(&self) -> impl Iterator<Item = i32> {
        let planned = self.choice.filter(|_| self.outcome == Outcome::Planned);
        let is_offered = self.outcome == Outcome::Skipped(Obstacle::Unproven);
        let offered = self.recommended.filter(|_| is_offered);
        let leader = self.outcome.leader().or(planned).or(offered);
        let unseen = self
            .replicas
            .iter()
            .filter(|it| it.log().is_none() || !it.can_lead);
        let unseen = unseen.map(|it| it.broker);
        unseen.filter(move |id| leader.is_some_and(|it| it != *id))
    }

    fn json(&self) -> Value {
        let replicas = self.replicas.iter().map(|replica| {
            json!({
                "broker": replica.broker,
                "canLead": replica.can_lead,
                "startOffset": replica.log().map(|it| it.start),
                "endOffset": replica.log().map(|it| it.end),
                "lastEpoch": replica.log().and_then(LogEnd::last_epoch),
                "text": replica.sentence(),
            })
        });
        let costs = self.costs();
        let mut hints = self.hints(&costs);
        hints.extend(self.guards.iter().map(|guard| guard.sentence()));
        hints.extend(
            self.coordinator_topic()
                .map(CoordinatorTopic::election_risk),
        );
        json!({
            "partition": self.partition.to_string(),
            "replicas": Value::from_iter(replicas),
            "choice": self.choice,
            "guess": self.is_guess(),
            "costs": Value::from_iter(costs.iter().map(Cost::json)),
            "longestInSync": self.longest_in_sync().map(|replica| replica.broker),
            "recommended": self.recommended,
            "hints": hints,
            "unseen": Value::from_iter(self.unseen()),
            "outcome": self.outcome.key(),
            "problem": self.outcome.problem(),
            "leader": self.outcome.leader(),
        })
    }
}

impl Report {
    /// Whether nothing is left to do.
    pub fn is_done(&self) -> bool {
        let mut outcomes = self.cases.iter().map(|it| &it.outcome);
        self.restored.pending.is_empty() && outcomes.all(|it| matches!(it, Outcome::Led(_)))
    }

    fn count_of(&self, fits: fn(&Outcome) -> bool) -> usize {
        self.cases.iter().filter(|it| fits(&it.outcome)).count()
    }

    fn summary(&self) -> String {
        let all = count(self.cases.len(), "offline partition");
        let led = self.count_of(|it| it.leader().is_some());
        let planned = number(self.count_of(|it| *it == Outcome::Planned));
        match (self.cases.len(), &self.topic) {
            (0, None) => "Every partition has a leader.".to_owned(),
            (0, Some(topic)) => match self.partition {
                Some(index) => format!("{topic}-{index} has a leader."),
                None => format!("Every partition of {topic} has a leader."),
            },
            _ if self.is_executed => {
                let verb = form(if led == 0 { self.cases.len() } else { led }, "has", "have");
                format!("{} of {all} {verb} a leader now.", number(led))
            }
            _ => format!("{planned} of {all} can get a leader with --execute."),
        }
    }

    pub fn lines(&self, lists_all: bool) -> Vec<String> {
        let mut lines = vec![self.summary()];
        let mut cases = Vec::from_iter(&self.cases);
        cases.sort_by_key(|it| it.outcome >= Outcome::Planned);
        let shown = if lists_all { usize::MAX } else { EXAMPLES_MAX };
        for case in cases.iter().take(shown) {
            lines.push(case.headline());
            let replicas = case.replicas.iter();
            lines.extend(replicas.map(|it| format!("  {}", it.sentence())));
            let costs = case.costs();
            let sentences = costs.iter().map(Cost::sentence).chain(case.hints(&costs));
            lines.extend(sentences.map(|sentence| format!("  {sentence}")));
        }
        if cases.len() > shown {
            lines.push(format!("These are the first {shown}; --all lists all."));
        }
        let (mut groups, mut unseen) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
        for case in cases {
            groups
                .entry(&case.outcome)
                .or_default()
                .push(&case.partition);
            for id in case.unseen() {
                *unseen.entry(id).or_insert(0) += 1;
            }
        }
        lines.extend(unseen.into_iter().map(|(id, partitions)| {
            format!(
                "The old logs of broker {id} are unknown for {}. After the election, messages \
                 that only those logs have are lost, even if their brokers return.",
                count(partitions, "partition")
            )
        }));
        lines.extend(groups.into_iter().filter_map(|(outcome, names)| {
            let problem = outcome.problem()?;
            Some(format!("{}: {problem}", examples(&names, names.len())))
        }));
        lines.extend(self.guard_lines());
        lines.extend(self.application_lines());
        lines.extend(self.list_lines());
        lines
    }

    /// A warning for each guard. It counts all partitions, also those that are not listed.
    fn guard_lines(&self) -> Vec<String> {
        let mut partitions = BTreeMap::<_, Vec<_>>::new();
        for case in &self.cases {
            for guard in &case.guards {
                partitions.entry(*guard).or_default().push(&case.partition);
            }
        }

        let lines = partitions.into_iter().map(|(guard, names)| {
            let names = examples(&names, names.len());
            format!("Warning for {names}: {}", guard.sentence())
        });
        lines.collect()
    }

    /// A warning for each topic of the coordinators, also if none of its partitions is listed.
    fn application_lines(&self) -> Vec<String> {
        let mut partitions = BTreeMap::<_, Vec<_>>::new();
        for case in &self.cases {
            if let Some(topic) = case.coordinator_topic() {
                partitions.entry(topic).or_default().push(&case.partition);
            }
        }

        let lines = partitions.into_iter().map(|(topic, names)| {
            let names = examples(&names, names.len());
            format!("Warning for {names}: {}", topic.election_risk())
        });
        lines.collect()
    }

    fn list_lines(&self) -> Vec<String> {
        let (it, mut lines) = (&self.restored, Vec::new());
        let lists = |number| count(number, "replica list");
        if it.count > 0 {
            lines.push(format!("Restored the order of {}.", lists(it.count)));
        }
        if !it.foreign.is_empty() {
            let names = examples(&it.foreign, it.foreign.len());
            lines.push(format!(
                "Not restored, because another client has changed the replicas: {names}."
            ));
        }
        if !it.pending.is_empty() {
            lines.push(format!(
                "{} has the original order of {}. Restore it with --execute, or delete the file \
                 to keep the present order.",
                self.file,
                lists(it.pending.len())
            ));
        }
        lines.extend(
            it.refusal
                .iter()
                .map(|why| format!("  The controller has refused: {why}")),
        );
        lines
    }

    pub fn json(&self) -> Json<'_> {
        let restored = &self.restored;
        let pending = restored
            .pending
            .iter()
            .map(|list| list.partition.to_string());
        let short = json!({
            "summary": self.summary(),
            "executed": self.is_executed,
            "partitions": null,
            "restored": restored.count,
            "changedByOthers": Value::from_iter(restored.foreign.iter().map(ToString::to_string)),
            "unrestored": Value::from_iter(pending),
            "refusal": restored.refusal,
        });
        Json::with(
            short,
            [("partitions", Json::array(self.cases.iter().map(Case::json)))],
        )
    }
}

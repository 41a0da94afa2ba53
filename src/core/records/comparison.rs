//! How the comparison of the replicas before an election has ended: a tagged field of the
//! NoOpRecord before the election. Java's nodes and tools ignore the field.

use std::fmt;

use serde_json::{Value, json};

use super::metadata::Record;
use super::rescue::Rescue;
use super::tagged::{self, nullable, small};
use crate::types::Uuid;
use crate::types::holes::Veto;
use crate::types::ids::{base64url, parse_base64url};

const VERSION: u64 = 1;

/// What a comparison has shown of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaResult {
    /// The replica has answered, and has shown no more than the leader has.
    Answered,
    /// The replica's log is longer or newer than the leader's, but has no proof.
    Unproven,
    /// The brokers have not answered all questions about the replica's log.
    Unfinished,
    /// The broker runs, and has not answered.
    Silent,
    /// The broker is not active, or the replica's directory is offline.
    Down,
    /// The election has not waited for the broker, because no other log was known to compare with.
    Skipped,
}

impl ReplicaResult {
    const ALL: [Self; 6] = [
        Self::Answered,
        Self::Unproven,
        Self::Unfinished,
        Self::Silent,
        Self::Down,
        Self::Skipped,
    ];

    const fn name(self) -> &'static str {
        match self {
            Self::Answered => "answered",
            Self::Unproven => "unproven",
            Self::Unfinished => "unfinished",
            Self::Silent => "silent",
            Self::Down => "down",
            Self::Skipped => "skipped",
        }
    }

    const fn doubt(self) -> Option<Doubt> {
        match self {
            Self::Answered | Self::Skipped => None,
            Self::Unproven => Some(Doubt::NoProof),
            Self::Unfinished | Self::Silent => Some(Doubt::NoAnswer),
            Self::Down => Some(Doubt::Down),
        }
    }
}

/// Why an election may have erased messages that another replica had; the gravest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Doubt {
    NoProof,
    Denied,
    NoAnswer,
    Down,
}

impl Doubt {
    pub const ALL: [Self; 4] = [Self::NoProof, Self::Denied, Self::NoAnswer, Self::Down];

    #[must_use]
    pub const fn clause(self) -> &'static str {
        match self {
            Self::NoProof => {
                "another replica's log was longer or newer, but could not be proven more complete"
            }
            Self::Denied => "a broker denied the controller a query about its log",
            Self::NoAnswer => "a running broker did not respond",
            Self::Down => "a replica was down or still starting",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compared {
    pub broker: i32,
    /// The end of the replica's log, if the broker has reported it.
    pub end: Option<i64>,
    pub result: ReplicaResult,
    /// The check that has kept the replica from leading, if one has.
    pub veto: Option<Veto>,
}

impl Compared {
    fn doubt(self) -> Option<Doubt> {
        if self.veto == Some(Veto::Denied) {
            Some(Doubt::Denied)
        } else {
            self.result.doubt()
        }
    }
}

/// The comparison of the replicas' logs before an election. Its `Display` has a clause for each
/// replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Comparison {
    pub topic_id: Uuid,
    pub partition: i32,
    pub leader: i32,
    /// The compared replicas. The one that Kafka would elect comes first.
    pub replicas: Vec<Compared>,
}

impl Comparison {
    /// Reads the comparison in a record. `None` for other records, and for a field that this
    /// release cannot read.
    #[must_use]
    pub fn of(record: &Record) -> Option<Self> {
        let fields = tagged::read(record, tagged::COMPARISON, VERSION)?;
        let replicas = fields["replicas"].as_array()?.iter().map(|replica| {
            let mut results = ReplicaResult::ALL.into_iter();
            let mut vetoes = Veto::ALL.into_iter();
            Some(Compared {
                broker: small(&replica["broker"])?,
                end: nullable(replica.get("endOffset")?, Value::as_i64)?,
                result: results.find(|known| replica["result"] == known.name())?,
                veto: vetoes.find(|known| replica["veto"] == known.name()),
            })
        });
        Some(Self {
            topic_id: parse_base64url(fields["topicId"].as_str()?)?,
            partition: small(&fields["partition"])?,
            leader: small(&fields["leader"])?,
            replicas: replicas.collect::<Option<_>>()?,
        })
    }

    /// The record that goes before that of the election. A rescue shares the record.
    #[must_use]
    pub fn record(&self, rescue: Option<&Rescue>) -> Record {
        let rescue = rescue.map(|rescue| (tagged::RESCUE, rescue.json()));
        let comparison = (tagged::COMPARISON, self.json());
        tagged::record(rescue.into_iter().chain([comparison]))
    }

    /// Whether this is the election that the comparison announces.
    #[must_use]
    pub fn announces(&self, topic_id: Uuid, partition: i32, leader: i32) -> bool {
        (self.topic_id, self.partition, self.leader) == (topic_id, partition, leader)
    }

    /// The gravest doubt about the election; `None` if all replicas have answered, and none had
    /// more than the leader.
    #[must_use]
    pub fn doubt(&self) -> Option<Doubt> {
        let replicas = self.replicas.iter().copied();
        replicas.filter_map(Compared::doubt).min()
    }

    /// How the comparison has ended, as a clause.
    #[must_use]
    pub fn outcome(&self) -> &'static str {
        self.doubt().map_or(
            "all replicas responded, and none had more data",
            Doubt::clause,
        )
    }

    /// The content of the tagged field.
    #[must_use]
    pub fn json(&self) -> Value {
        let replicas = self.replicas.iter().map(|replica| {
            let result = replica.result.name();
            let mut fields =
                json!({"broker": replica.broker, "endOffset": replica.end, "result": result});
            if let Some(veto) = replica.veto {
                fields["veto"] = veto.name().into();
            }
            fields
        });
        json!({
            "version": VERSION,
            "topicId": base64url(self.topic_id),
            "partition": self.partition,
            "leader": self.leader,
            "replicas": Value::from_iter(replicas),
        })
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let clauses = self.replicas.iter().map(|replica| {
            let is_leader = replica.broker == self.leader;
            let what = match (replica.end, replica.result) {
                (Some(end), _) if is_leader => {
                    format!("was elected with its log end at {end}")
                }
                (None, ReplicaResult::Skipped) if is_leader => "was elected".into(),
                (None, ReplicaResult::Skipped) => "was not compared".into(),
                (None, _) if is_leader => "was elected without having responded".into(),
                (None, ReplicaResult::Down) => "was down or still starting".into(),
                (None, _) if replica.veto == Some(Veto::Denied) => "was not compared".into(),
                (None, _) => "did not respond".into(),
                (Some(end), _) if let Some(veto) = replica.veto => {
                    format!("ended at {end} but {}", describe_veto(veto))
                }
                (Some(end), ReplicaResult::Unproven) => {
                    format!("ended at {end} but was not proven more complete")
                }
                (Some(end), ReplicaResult::Unfinished) => {
                    format!("ended at {end} but was not fully compared")
                }
                (Some(end), ReplicaResult::Down) => format!("ended at {end} and then stopped"),
                (Some(end), _) => format!("ended at {end}"),
            };
            format!("broker {} {what}", replica.broker)
        });

        f.write_str(&Vec::from_iter(clauses).join(", "))
    }
}

/// What a veto means for the replica, as a predicate.
const fn describe_veto(veto: Veto) -> &'static str {
    match veto {
        Veto::Hole => "lacked earlier messages",
        Veto::Denied => "could not be checked for lack of a permission",
        Veto::Failed => "could not be checked because a query failed",
    }
}

#[cfg(test)]
mod tests {
    use super::ReplicaResult::*;
    use super::*;

    /// Broker 1 leads partition 0. The standings are those of the brokers from 1 on.
    fn sample(results: &[ReplicaResult]) -> Comparison {
        let replicas = (1..).zip(results).map(|(broker, &result)| Compared {
            broker,
            end: (!matches!(result, Silent | Down | Skipped)).then_some(50 * i64::from(broker)),
            result,
            veto: (result == Unfinished && broker == 3).then_some(Veto::Denied),
        });
        Comparison {
            topic_id: Uuid::from_u128(7),
            partition: 0,
            leader: 1,
            replicas: replicas.collect(),
        }
    }

    #[test]
    fn worst_result_gives_the_doubt() {
        for (results, doubt) in [
            ([Answered, Answered, Answered], None),
            ([Answered, Silent, Unproven], Some(Doubt::NoProof)),
            ([Answered, Unfinished, Down], Some(Doubt::NoAnswer)),
            ([Answered, Silent, Unfinished], Some(Doubt::Denied)),
            ([Silent, Skipped, Down], Some(Doubt::NoAnswer)),
            ([Skipped, Down, Down], Some(Doubt::Down)),
        ] {
            assert_eq!(sample(&results).doubt(), doubt, "{results:?}");
        }
    }

    #[test]
    fn field_is_read_completely_or_not_at_all() {
        let (comparison, rescue) = (
            sample(&ReplicaResult::ALL),
            super::super::rescue::tests::sample(),
        );
        let record = comparison.record(Some(&rescue));
        assert_eq!(Comparison::of(&record).as_ref(), Some(&comparison));
        assert_eq!(Rescue::of(&record), Some(rescue));
        for (old, new) in [
            ("\"version\":1", "\"version\":2"),
            ("silent", "asleep"),
            ("endOffset", "end"),
            (":50", ":\"50\""),
        ] {
            let text = comparison.json().to_string().replace(old, new);
            let record = tagged::record([(tagged::COMPARISON, text.parse().unwrap())]);
            assert_eq!(Comparison::of(&record), None, "{new}");
        }
    }
}

//! Why another replica than Kafka's choice leads: a tagged field of the NoOpRecord before the
//! election, in the same batch. Java's nodes and tools ignore the field.

use serde_json::{Value, json};

use super::metadata::Record;
use super::tagged::{self, nullable, small};
use crate::types::Uuid;
use crate::types::ids::{base64url, parse_base64url};
use crate::types::log_end::{Details, EpochEnd, LogEnd};
use crate::types::proof::{Proof, is_more_complete, seems_outdated_by_reported_epochs};

const VERSION: u64 = 1;

/// A replica with what it has answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub broker: i32,
    pub log: LogEnd,
}

/// An election that has overruled Kafka's choice, with all evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rescue {
    pub topic_id: Uuid,
    pub partition: i32,
    pub proof: Proof,
    /// The election of Kafka's choice would have counted as unclean.
    pub is_unclean: bool,
    pub leader: Candidate,
    pub choice: Candidate,
}

impl Rescue {
    /// Reads the tagged field that records the election of a more complete replica than Kafka would
    /// elect. `None` if `record` has no such field, or one that this release cannot read.
    #[must_use]
    pub fn of(record: &Record) -> Option<Self> {
        let fields = tagged::read(record, tagged::RESCUE, VERSION)?;
        let mut proofs = Proof::ALL.into_iter();
        Some(Self {
            topic_id: parse_base64url(fields["topicId"].as_str()?)?,
            partition: small(&fields["partition"])?,
            proof: proofs.find(|proof| fields["proof"] == proof.name())?,
            is_unclean: fields["unclean"].as_bool()?,
            leader: Candidate::parse(&fields["leader"])?,
            choice: Candidate::parse(&fields["choice"])?,
        })
    }

    /// The record without a comparison, as kraftd 0.4.0 wrote it.
    #[must_use]
    pub fn record(&self) -> Record {
        tagged::record([(tagged::RESCUE, self.json())])
    }

    /// Whether this is the election that the rescue announces.
    #[must_use]
    pub fn announces(&self, topic_id: Uuid, partition: i32, leader: i32) -> bool {
        (self.topic_id, self.partition, self.leader.broker) == (topic_id, partition, leader)
    }

    /// Whether the evidence gives the proof.
    #[must_use]
    pub fn is_proven(&self) -> bool {
        let leader = &self.leader.log;
        let choice = &self.choice.log;
        match self.proof {
            Proof::Contains => is_more_complete(leader, choice) == Ok(true),
            Proof::Outdated => {
                self.is_unclean && seems_outdated_by_reported_epochs(leader, choice) == Ok(true)
            }
        }
    }

    /// Describes the ends of both logs, for a message.
    #[must_use]
    pub fn ends(&self) -> String {
        let leader = &self.leader;
        let choice = &self.choice;
        format!(
            "the log of broker {} {}, and the log of broker {}, which Kafka would elect, {}",
            leader.broker, leader.log, choice.broker, choice.log
        )
    }

    /// The content of the tagged field.
    #[must_use]
    pub fn json(&self) -> Value {
        json!({
            "version": VERSION,
            "topicId": base64url(self.topic_id),
            "partition": self.partition,
            "proof": self.proof.name(),
            "unclean": self.is_unclean,
            "leader": self.leader.json(),
            "choice": self.choice.json(),
        })
    }
}

impl Candidate {
    fn json(&self) -> Value {
        let details = self.log.details.clone().unwrap_or_default();
        let ends = details.epoch_ends.iter();
        let ends = ends.map(|answer| json!([answer.requested, answer.epoch, answer.end]));
        json!({
            "broker": self.broker,
            "startOffset": self.log.start,
            "endOffset": self.log.end,
            "firstEpoch": details.first_epoch,
            "lastEpoch": details.last_epoch,
            "highWatermark": details.watermark,
            "mayBeCompacted": details.may_be_compacted,
            "epochEnds": Value::from_iter(ends),
            "firstRetained": details.first_retained,
        })
    }

    fn parse(fields: &Value) -> Option<Self> {
        let ends = fields["epochEnds"].as_array()?.iter().map(|answer| {
            Some(EpochEnd {
                requested: small(&answer[0])?,
                epoch: small(&answer[1])?,
                end: answer[2].as_i64()?,
            })
        });
        let details = Details {
            first_epoch: nullable(&fields["firstEpoch"], small)?,
            last_epoch: nullable(&fields["lastEpoch"], small)?,
            watermark: fields["highWatermark"].as_i64()?,
            may_be_compacted: fields["mayBeCompacted"].as_bool()?,
            epoch_ends: ends.collect::<Option<_>>()?,
            first_retained: nullable(&fields["firstRetained"], Value::as_i64)?,
            ..Details::default()
        };
        Some(Self {
            broker: small(&fields["broker"])?,
            log: LogEnd {
                start: fields["startOffset"].as_i64()?,
                end: fields["endOffset"].as_i64()?,
                details: Some(Box::new(details)),
            },
        })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::records::NoOpRecord;

    /// Broker 2 has 100 messages of partition 0, and broker 1 only 50.
    pub(crate) fn sample() -> Rescue {
        let candidate = |broker, end| Candidate {
            broker,
            log: LogEnd {
                start: 0,
                end,
                details: Some(Box::new(Details {
                    last_epoch: Some(0),
                    ..Details::default()
                })),
            },
        };
        Rescue {
            topic_id: Uuid::from_u128(7),
            partition: 0,
            proof: Proof::Contains,
            is_unclean: false,
            leader: candidate(2, 100),
            choice: candidate(1, 50),
        }
    }

    /// The field that kraftd 0.9.0 writes if the choice has a longer tail of an older epoch.
    #[test]
    fn stored_record_of_an_outdated_choice_is_checked_by_the_rule_of_its_release() {
        let candidate = |broker, end, last_epoch, watermark, epoch_ends| {
            json!({
                "broker": broker, "startOffset": 0, "endOffset": end, "firstEpoch": 0,
                "lastEpoch": last_epoch, "highWatermark": watermark, "mayBeCompacted": false,
                "epochEnds": epoch_ends, "firstRetained": null,
            })
        };
        let is_proven = |is_unclean: bool, watermark_of_choice| {
            let fields = json!({
                "version": 1, "topicId": base64url(Uuid::from_u128(7)), "partition": 0,
                "proof": "outdated", "unclean": is_unclean,
                "leader": candidate(2, 100, 1, 100, json!([[0, 0, 50]])),
                "choice": candidate(1, 250, 0, watermark_of_choice, json!([])),
            });
            let record = tagged::record([(tagged::RESCUE, fields)]);
            Rescue::of(&record).unwrap().is_proven()
        };

        assert!(is_proven(true, 50));
        assert!(!is_proven(false, 50), "a clean election");
        assert!(!is_proven(true, 51), "a committed tail");
    }

    #[test]
    fn field_is_read_completely_or_not_at_all() {
        let rescue = sample();
        assert_eq!(Rescue::of(&rescue.record()).as_ref(), Some(&rescue));
        assert!(rescue.is_proven());
        for (old, new) in [
            ("\"version\":1", "\"version\":2"),
            ("contains", "guess"),
            ("\"lastEpoch\":0", "\"lastEpoch\":\"0\""),
            ("[]", "[[1,0]]"),
            ("}}", "}"),
        ] {
            let (mut record, text) = (NoOpRecord::default(), rescue.json().to_string());
            record
                .unknown_tags
                .push(tagged::RESCUE, text.replace(old, new).into())
                .unwrap();
            assert_eq!(Rescue::of(&record.into()), None, "{new}");
        }
    }
}

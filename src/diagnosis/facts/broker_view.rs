//! The limits of an image that consists of what the brokers tell a client.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kraftd_common::reason::Reason;
use kraftd_core::controller::configs::min_isr::KEY as MIN_ISR;
use kraftd_core::image::Image;
use kraftd_core::raft::DescribeQuorumResponse;
use kraftd_core::types::features::ELR_VERSION;
use kraftd_core::types::format::count;
use kraftd_core::types::{ErrorCode, HostPort};

use super::fact::Fact;
use super::voter::{Answer, VoterFacts};

#[derive(Clone, Debug, Default)]
pub struct BrokerView {
    pub address: HostPort,
    /// The report of the quorum's leader, which the broker has passed on.
    pub report: Option<Arc<DescribeQuorumResponse>>,
    /// Why the broker has passed on no report. Reassignments are then unknown, too.
    pub refusal: Option<ErrorCode>,
    /// The broker had all that the leader had committed at the time of the report.
    pub is_current: bool,
    /// The broker has applied records that the leader has not committed.
    pub is_ahead: bool,
    /// Why no broker has renewed the image: a sentence without its full stop.
    pub error: Option<String>,
    /// No known broker has answered any request of the last reading.
    pub is_unanswered: bool,
    /// For each broker, the number of topics in its log directories that the image lacks.
    pub hidden_topics: BTreeMap<i32, Fact<usize>>,
    /// The brokers that cannot list all their topics: they are fenced, or a directory is offline.
    pub without_list: BTreeSet<i32>,
    /// Whether the login may describe every possible topic; `None` without the ACLs, or unasked.
    pub may_describe_all: Option<bool>,
    pub topics_without_settings: usize,
    /// The highest `min.insync.replicas` in the files of the active brokers. The image has the
    /// dynamic values of the brokers that have answered.
    pub min_isr: Fact<usize>,
    pub knows_acls: bool,
    pub has_zookeeper: bool,
    pub kraft_version: i16,
    /// A feature level that this release does not know, as a clause.
    pub unknown_level: Option<String>,
}

/// Why the image may differ from the cluster.
#[derive(Clone, Debug)]
pub struct Lack {
    pub text: String,
    pub advice: &'static str,
    /// Waiting does not end it.
    pub is_final: bool,
}

const GRANT: &str = "The principal needs DESCRIBE and DESCRIBE_CONFIGS on the cluster and on all \
    topics, and no ACL that denies them: see docs/status.md#broker-access-only.";
const START: &str = "Start or repair that broker, or use --bootstrap-controller. The brokers do \
    not list their ACLs, so kraftd cannot tell whether this principal sees all topics.";
const USE_LOG: &str = "Try again in a minute. Until then, only the controllers' metadata log has \
    the full state.";

impl Lack {
    const fn of_right(text: String) -> Self {
        Self {
            text,
            advice: GRANT,
            is_final: true,
        }
    }

    const fn of_state(text: String) -> Self {
        Self {
            text,
            advice: USE_LOG,
            is_final: false,
        }
    }
}

impl BrokerView {
    /// Keeps what is known of the last image, but nothing of the present.
    pub fn outdate(&mut self, error: String) {
        (self.report, self.refusal, self.is_current) = (None, None, false);
        (self.error, self.is_ahead) = (Some(error), false);
    }

    pub fn leader(&self) -> Option<Answer> {
        VoterFacts::forwarded(self.report.as_deref()?.clone(), &self.address)
    }

    /// No broker would pass on a report to this login.
    pub const fn is_quorum_hidden(&self) -> bool {
        matches!(
            self.refusal,
            Some(ErrorCode::ClusterAuthorizationFailed | ErrorCode::UnsupportedVersion)
        )
    }

    /// The broker answers, but no active controller answers the broker.
    pub const fn is_isolated(&self) -> bool {
        self.refusal.is_some() && !self.is_quorum_hidden()
    }

    /// Why the broker has passed on no report, as a clause.
    pub fn why_refused(&self) -> Option<String> {
        Some(match self.refusal? {
            _ if self.has_zookeeper => "the cluster uses ZooKeeper, not KRaft".to_owned(),
            ErrorCode::ClusterAuthorizationFailed => {
                "the principal lacks DESCRIBE on the cluster".to_owned()
            }
            ErrorCode::UnsupportedVersion => {
                "the broker does not support DescribeQuorum".to_owned()
            }
            code => format!("no active controller responds to the broker ({code})"),
        })
    }

    pub fn why_old(&self) -> Option<Lack> {
        if let Some(error) = &self.error {
            return Some(Lack::of_state(format!(
                "{error}. The state may be outdated."
            )));
        }
        let difference = match self.is_ahead {
            true => "it has records that the quorum lacks",
            false => "it lacks records that the quorum has committed",
        };
        let why = self.why_refused().unwrap_or_else(|| difference.to_owned());
        let text = format!(
            "The metadata of the broker at {} may be outdated: {why}.",
            self.address
        );
        (!self.is_current).then(|| match self.refusal {
            Some(ErrorCode::ClusterAuthorizationFailed) => Lack::of_right(text),
            _ if self.has_zookeeper => Lack {
                text,
                advice: "Most checks work only after the migration to KRaft.",
                is_final: true,
            },
            _ => Lack {
                is_final: self.is_quorum_hidden(),
                ..Lack::of_state(text)
            },
        })
    }

    /// Why this broker may have replicas that the image lacks.
    pub fn why_hidden(&self, broker: i32) -> Option<Lack> {
        let has_no_list = self.without_list.contains(&broker);
        if has_no_list && self.may_describe_all == Some(true) {
            return None;
        }
        let unknown = Fact::Missing(Reason::Unanswered);
        let topics = self.hidden_topics.get(&broker).unwrap_or(&unknown);
        if let Some(hidden) = topics.value().filter(|hidden| **hidden > 0) {
            return Some(Lack::of_right(format!(
                "Broker {broker} has {} that this principal cannot see.",
                count(*hidden, "topic")
            )));
        }
        let why = topics.gap()?;
        let text =
            format!("Broker {broker} has not listed its topics, so some may be hidden: {why}.");
        Some(match self.may_describe_all {
            _ if matches!(why, Reason::Denied(_)) => Lack::of_right(text),
            _ if !has_no_list => Lack::of_state(text),
            Some(_) => Lack {
                // The broker may be about to return.
                is_final: false,
                ..Lack::of_right(format!(
                    "{text} The principal lacks DESCRIBE on some topics."
                ))
            },
            None => Lack {
                advice: START,
                ..Lack::of_state(text)
            },
        })
    }

    /// A leader applies its own `min.insync.replicas`, unless eligible leader replicas forbid one.
    pub fn why_min_isr_unknown(&self, image: &Image) -> Option<Lack> {
        let why = self.min_isr.gap().filter(|why| **why != Reason::NotAsked)?;
        let text = format!("The {MIN_ISR} of a broker is unknown: {why}.");
        (image.features().level(ELR_VERSION) == 0).then(|| Lack {
            text,
            advice: "Try again, or pass the highest value of all brokers with --min-isr.",
            is_final: why.is_refusal(),
        })
    }

    pub fn why_settings_unknown(&self) -> Option<Lack> {
        let topics = count(self.topics_without_settings, "topic");
        (self.topics_without_settings > 0).then(|| {
            Lack::of_right(format!(
                "The principal lacks DESCRIBE_CONFIGS on {topics}, so {MIN_ISR} is unknown."
            ))
        })
    }

    /// `None` if the image has all topics. For a fenced broker, its last list counts.
    pub fn why_any_hidden(&self, image: &Image) -> Option<Lack> {
        let had_none = |id| self.hidden_topics.get(&id).and_then(Fact::value) == Some(&0);
        let brokers = image.brokers().values();
        let open = brokers.filter(|broker| !(broker.fenced && had_none(broker.id.0)));
        open.filter_map(|broker| self.why_hidden(broker.id.0))
            .min_by_key(|lack| !lack.is_final)
    }

    /// `None` if the view is current and complete.
    pub fn doubt(&self, image: &Image) -> Option<Lack> {
        self.why_old().or_else(|| self.why_any_hidden(image))
    }

    /// Where the view comes from.
    pub fn origin(&self, image: &Image) -> String {
        format!(
            "This output has only what the broker at {} shows to this principal: {}. Topics on \
             which the principal lacks DESCRIBE are missing.",
            self.address,
            count(image.topic_count(), "topic")
        )
    }

    /// What a client can know, but this one does not: sentences with the cause.
    pub fn gaps(&self) -> Vec<String> {
        let doubts = [self.why_old(), self.why_settings_unknown()]
            .into_iter()
            .flatten();
        let moves = "Running reassignments are unknown. A replica that is not in sync may be the \
                     target of one.";
        doubts
            .map(|doubt| doubt.text)
            .chain(self.refusal.map(|_| moves.to_owned()))
            .collect()
    }
}

//! The limits of an image that consists of what the brokers tell a client.

use std::collections::BTreeMap;
use std::sync::Arc;

use kraftd_core::controller::configs::min_isr::KEY as MIN_ISR;
use kraftd_core::image::Image;
use kraftd_core::raft::DescribeQuorumResponse;
use kraftd_core::types::format::count;
use kraftd_core::types::reason::Reason;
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
    /// Why no broker has renewed the image: a sentence without its full stop.
    pub error: Option<String>,
    /// No known broker has answered any request of the last reading.
    pub is_unanswered: bool,
    /// For each broker, the number of topics in its log directories that the image lacks.
    pub hidden_topics: BTreeMap<i32, Fact<usize>>,
    pub topics_without_settings: usize,
    pub knows_acls: bool,
    pub has_zookeeper: bool,
    pub kraft_version: i16,
    /// A feature level that this release does not know, as a clause.
    pub unknown_level: Option<String>,
}

/// Why the image may differ from the cluster.
pub struct Doubt {
    pub text: String,
    pub advice: &'static str,
    /// Waiting does not end it.
    pub is_final: bool,
}

const GRANT: &str = "The login needs DESCRIBE and DESCRIBE_CONFIGS on the cluster and on all \
    topics, and no ACL that denies them: see docs/clients-port.md.";
const USE_LOG: &str = "Until that changes, only the controllers' log can tell.";

impl Doubt {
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
        self.error = Some(error);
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
                "the login lacks DESCRIBE on the cluster".to_owned()
            }
            ErrorCode::UnsupportedVersion => "the broker does not offer DescribeQuorum".to_owned(),
            code => format!("no active controller answers the broker ({code})"),
        })
    }

    pub fn why_old(&self) -> Option<Doubt> {
        if let Some(error) = &self.error {
            return Some(Doubt::of_state(format!(
                "{error}. The state may be outdated."
            )));
        }
        let why = self
            .why_refused()
            .unwrap_or_else(|| "it lacks records that the quorum has committed".to_owned());
        let text = format!(
            "The metadata of the broker at {} may be old: {why}.",
            self.address
        );
        (!self.is_current).then(|| match self.refusal {
            Some(ErrorCode::ClusterAuthorizationFailed) => Doubt::of_right(text),
            _ if self.has_zookeeper => Doubt {
                text,
                advice: "Most checks need the migration to KRaft.",
                is_final: true,
            },
            _ => Doubt {
                is_final: self.is_quorum_hidden(),
                ..Doubt::of_state(text)
            },
        })
    }

    /// Why this broker may have replicas that the image lacks.
    pub fn why_hidden(&self, broker: i32) -> Option<Doubt> {
        let unknown = Fact::Missing(Reason::Unanswered);
        let topics = self.hidden_topics.get(&broker).unwrap_or(&unknown);
        if let Some(hidden) = topics.value().filter(|hidden| **hidden > 0) {
            return Some(Doubt::of_right(format!(
                "Broker {broker} has {} that this login cannot see.",
                count(*hidden, "topic")
            )));
        }
        let why = topics.gap()?;
        let text =
            format!("Broker {broker} has not listed its topics, so some may be hidden: {why}.");
        Some(if matches!(why, Reason::Denied(_)) {
            Doubt::of_right(text)
        } else {
            Doubt::of_state(text)
        })
    }

    pub fn why_settings_unknown(&self) -> Option<Doubt> {
        let topics = count(self.topics_without_settings, "topic");
        (self.topics_without_settings > 0).then(|| {
            Doubt::of_right(format!(
                "The login lacks DESCRIBE_CONFIGS on {topics}, so {MIN_ISR} is unknown."
            ))
        })
    }

    /// `None` if the view is current and complete. For a fenced broker, its last list counts.
    pub fn doubt(&self, image: &Image) -> Option<Doubt> {
        let had_none = |id| self.hidden_topics.get(&id).and_then(Fact::value) == Some(&0);
        let open = image
            .brokers()
            .values()
            .filter(|broker| !(broker.fenced && had_none(broker.id.0)));
        self.why_old().or_else(|| {
            open.filter_map(|broker| self.why_hidden(broker.id.0))
                .min_by_key(|doubt| !doubt.is_final)
        })
    }

    /// Where the view comes from.
    pub fn origin(&self, image: &Image) -> String {
        format!(
            "This answer has only what the broker at {} tells this user: {}. Topics on which the \
             user lacks DESCRIBE are missing.",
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

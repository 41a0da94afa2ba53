//! The ways in which a metadata image can be outdated or incomplete if kraftd can reach only the
//! brokers. Such an image is built from responses to client requests, not from the metadata log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kraftd_common::reason::Reason;
use kraftd_core::image::Image;
use kraftd_core::keys::MIN_ISR;
use kraftd_core::raft::DescribeQuorumResponse;
use kraftd_core::types::features::ELR_VERSION;
use kraftd_core::types::format::count;
use kraftd_core::types::{ErrorCode, HostPort, NodeId};

use super::fact::Fact;
use super::voter::{Answer, VoterFacts};

/// Describes a metadata image that was built from the responses of brokers: which broker it comes
/// from, and what it may lack.
#[derive(Clone, Debug, Default)]
pub struct BrokerView {
    /// The address of the broker whose metadata is in the image.
    pub address: HostPort,
    /// The DescribeQuorum response of the quorum's leader, which the broker has forwarded.
    pub quorum_response: Option<Arc<DescribeQuorumResponse>>,
    /// The error that the broker has returned for DescribeQuorum. If it is set, the running
    /// reassignments are unknown, too.
    pub describe_quorum_error: Option<ErrorCode>,
    /// Whether the broker had all committed metadata records when the quorum's leader sent
    /// `quorum_response`.
    pub is_current: bool,
    /// Whether the broker has applied metadata records that the quorum's leader has not committed.
    pub is_ahead: bool,
    /// Why the image could not be refreshed from any broker. This is text for the user, without a
    /// final full stop.
    pub refresh_error: Option<String>,
    /// Whether all requests of the last refresh, to all known brokers, got no response.
    pub is_unanswered: bool,
    /// For each broker, the number of topics in its log directories that the image lacks.
    pub hidden_topic_counts: BTreeMap<NodeId, Fact<usize>>,
    /// The brokers that cannot list all their topics: they are fenced, or a directory is offline.
    pub brokers_without_topic_list: BTreeSet<NodeId>,
    /// Whether the principal may describe every possible topic. `None` if the ACLs are unknown or
    /// were not requested.
    pub may_describe_all_topics: Option<bool>,
    /// The number of topics on which the principal lacks DESCRIBE_CONFIGS.
    pub unreadable_config_topic_count: usize,
    /// The highest `min.insync.replicas` in the static configs of the active brokers. Dynamic
    /// values are not included: they are stored in the image, for each broker that has responded.
    pub highest_static_min_isr: Fact<usize>,
    pub knows_acls: bool,
    pub has_zookeeper: bool,
    pub kraft_version: i16,
    /// Set if the cluster uses a feature level that this release of kraftd does not know. The text
    /// names that level for the user.
    pub unknown_feature_level: Option<String>,
}

/// A reason why the image may differ from the cluster, with advice for the user.
#[derive(Clone, Debug)]
pub struct ViewLimitation {
    pub text: String,
    pub advice: &'static str,
    /// Whether the limitation is permanent, so that waiting does not help.
    pub is_permanent: bool,
}

const ADVICE_GRANT_ACLS: &str = "\
    The principal needs DESCRIBE and DESCRIBE_CONFIGS on the cluster and on all \
    topics, and no ACL that denies them: see docs/status.md#broker-access-only.";
const ADVICE_START_BROKER: &str = "\
    Start or repair that broker, or use --bootstrap-controller. The brokers do \
    not list their ACLs, so kraftd cannot tell whether this principal sees all topics.";
const ADVICE_RETRY: &str = "\
    Try again in a minute. Until then, only the controllers' metadata log has \
    the full state.";

impl ViewLimitation {
    const fn missing_permission(text: String) -> Self {
        Self {
            text,
            advice: ADVICE_GRANT_ACLS,
            is_permanent: true,
        }
    }

    const fn transient(text: String) -> Self {
        Self {
            text,
            advice: ADVICE_RETRY,
            is_permanent: false,
        }
    }
}

impl BrokerView {
    /// Marks the image as outdated after a failed refresh. The fields about the quorum's current
    /// state are cleared, and the fields about the last image's content are kept.
    pub fn mark_outdated(&mut self, error: String) {
        self.quorum_response = None;
        self.describe_quorum_error = None;
        self.is_current = false;
        self.is_ahead = false;
        self.refresh_error = Some(error);
    }

    /// The DescribeQuorum response of the quorum's leader as an [`Answer`], if the broker has
    /// forwarded such a response.
    pub fn leader_answer(&self) -> Option<Answer> {
        VoterFacts::answer_from_forwarded(self.quorum_response.as_deref()?.clone(), &self.address)
    }

    /// Whether DescribeQuorum has failed as unauthorized or unsupported. Retrying at another broker
    /// would then fail in the same way.
    pub const fn is_quorum_hidden(&self) -> bool {
        matches!(
            self.describe_quorum_error,
            Some(ErrorCode::ClusterAuthorizationFailed | ErrorCode::UnsupportedVersion)
        )
    }

    /// Whether the broker responds, but gets no response from an active controller.
    pub const fn is_isolated(&self) -> bool {
        self.describe_quorum_error.is_some() && !self.is_quorum_hidden()
    }

    /// Why the broker has failed DescribeQuorum, as text to insert into a message for the user.
    pub fn why_describe_quorum_failed(&self) -> Option<String> {
        Some(match self.describe_quorum_error? {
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

    /// Why the image may be outdated. `None` if it is current.
    pub fn why_outdated(&self) -> Option<ViewLimitation> {
        if let Some(error) = &self.refresh_error {
            return Some(ViewLimitation::transient(format!(
                "{error}. The state may be outdated."
            )));
        }
        if self.is_current {
            return None;
        }

        let log_mismatch = if self.is_ahead {
            "it has records that the quorum lacks"
        } else {
            "it lacks records that the quorum has committed"
        };
        let reason = self
            .why_describe_quorum_failed()
            .unwrap_or_else(|| log_mismatch.to_owned());
        let text = format!(
            "The metadata of the broker at {} may be outdated: {reason}.",
            self.address
        );

        Some(match self.describe_quorum_error {
            Some(ErrorCode::ClusterAuthorizationFailed) => ViewLimitation::missing_permission(text),
            _ if self.has_zookeeper => ViewLimitation {
                text,
                advice: "Most checks work only after the migration to KRaft.",
                is_permanent: true,
            },
            _ => ViewLimitation {
                is_permanent: self.is_quorum_hidden(),
                ..ViewLimitation::transient(text)
            },
        })
    }

    /// Why `broker` may host topics that are missing from the image. `None` if it hosts no such
    /// topic.
    pub fn why_topics_hidden_on(&self, broker: NodeId) -> Option<ViewLimitation> {
        // If the principal may describe all topics, none is hidden, even on a broker that cannot
        // list its topics.
        let lacks_topic_list = self.brokers_without_topic_list.contains(&broker);
        if lacks_topic_list && self.may_describe_all_topics == Some(true) {
            return None;
        }

        let unanswered_fact = Fact::Missing(Reason::Unanswered);
        let hidden_topics = self
            .hidden_topic_counts
            .get(&broker)
            .unwrap_or(&unanswered_fact);
        if let Some(hidden_count) = hidden_topics.value()
            && *hidden_count > 0
        {
            return Some(ViewLimitation::missing_permission(format!(
                "Broker {broker} has {} that this principal cannot see.",
                count(*hidden_count, "topic")
            )));
        }

        let why = hidden_topics.gap()?;
        let text =
            format!("Broker {broker} has not listed its topics, so some may be hidden: {why}.");

        if matches!(why, Reason::Denied(_)) {
            return Some(ViewLimitation::missing_permission(text));
        }
        if !lacks_topic_list {
            return Some(ViewLimitation::transient(text));
        }
        Some(match self.may_describe_all_topics {
            Some(_) => ViewLimitation {
                // The broker may soon be back and list its topics, so waiting can help.
                is_permanent: false,
                ..ViewLimitation::missing_permission(format!(
                    "{text} The principal lacks DESCRIBE on some topics."
                ))
            },
            None => ViewLimitation {
                advice: ADVICE_START_BROKER,
                ..ViewLimitation::transient(text)
            },
        })
    }

    /// Why the effective `min.insync.replicas` is unknown. It can depend on the static config of
    /// each partition's leader. With eligible leader replicas (ELR) enabled, static values do not
    /// apply, so this returns `None`.
    pub fn why_min_isr_unknown(&self, image: &Image) -> Option<ViewLimitation> {
        let why = self
            .highest_static_min_isr
            .gap()
            .filter(|why| **why != Reason::NotAsked)?;
        let text = format!("The {MIN_ISR} of a broker is unknown: {why}.");
        (image.features().level(ELR_VERSION) == 0).then(|| ViewLimitation {
            text,
            advice: "Try again, or pass the highest value of all brokers with --min-isr.",
            is_permanent: why.is_refusal(),
        })
    }

    /// Why the configs of some topics are unknown.
    pub fn why_topic_configs_unknown(&self) -> Option<ViewLimitation> {
        let topics_text = count(self.unreadable_config_topic_count, "topic");
        (self.unreadable_config_topic_count > 0).then(|| {
            ViewLimitation::missing_permission(format!(
                "The principal lacks DESCRIBE_CONFIGS on {topics_text}, so {MIN_ISR} is unknown."
            ))
        })
    }

    /// Why the image may lack topics, or `None` if it has all of them. A fenced broker is ignored
    /// if it had no hidden topic when it last listed its topics.
    pub fn why_topics_hidden(&self, image: &Image) -> Option<ViewLimitation> {
        let had_no_hidden_topics =
            |id| self.hidden_topic_counts.get(&id).and_then(Fact::value) == Some(&0);

        // A permanent limitation is reported in preference to a transient limitation.
        image
            .brokers()
            .values()
            .filter(|broker| !(broker.fenced && had_no_hidden_topics(broker.id)))
            .filter_map(|broker| self.why_topics_hidden_on(broker.id))
            .min_by_key(|limitation| !limitation.is_permanent)
    }

    /// Why the image may be outdated or incomplete. `None` if it is neither.
    pub fn limitation(&self, image: &Image) -> Option<ViewLimitation> {
        self.why_outdated()
            .or_else(|| self.why_topics_hidden(image))
    }

    /// Text that tells the user which broker the image comes from, and which topics it omits.
    pub fn describe_origin(&self, image: &Image) -> String {
        format!(
            "This output has only what the broker at {} shows to this principal: {}. Topics on \
             which the principal lacks DESCRIBE are missing.",
            self.address,
            count(image.topic_count(), "topic")
        )
    }

    /// Warnings for the user about outdated metadata, unknown topic configs and unknown
    /// reassignments.
    pub fn missing_fact_warnings(&self) -> Vec<String> {
        let limitations = [self.why_outdated(), self.why_topic_configs_unknown()]
            .into_iter()
            .flatten();
        let unknown_reassignments = "Running reassignments are unknown. A replica that is not in \
             sync may be the target of one.";
        limitations
            .map(|limitation| limitation.text)
            .chain(
                self.describe_quorum_error
                    .map(|_| unknown_reassignments.to_owned()),
            )
            .collect()
    }
}

//! Reports weaknesses in the configs and the replica placement of topics, such as a single replica.
//! Each kind of weakness gets one finding that lists its topics.

use std::collections::BTreeSet;
use std::sync::Arc;

use kraftd_common::reason::Reason;
use kraftd_core::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use kraftd_core::image::{ConfigResource, Image};
use kraftd_core::keys::{CRASH_DETECTION, MIN_ISR};
use kraftd_core::types::format::{EXAMPLES_MAX, count, examples, form, list};

use super::table::Check;
use crate::acceptance::Acceptance;
use crate::facts::cluster::ClusterFacts;
use crate::facts::condition::Condition;
use crate::facts::layout::{
    CLEANUP_POLICY_KEY, INTERNAL_TOPICS, SEGMENT_BYTES, THROTTLED_REPLICAS_KEYS,
    TOPIC_SIZE_LIMIT_KEYS, Weakness, is_too_small,
};
use crate::facts::needs::Need;
use crate::facts::subject::Subject;
use crate::facts::survey::{PartitionSurvey, Scope};
use crate::finding::Finding;
use crate::remedies::{Action, FEWER_REPLICAS_WARNING, LOWER_MIN_ISR_WARNING};

const SEGMENT_BYTES_MIN: &str = "1048576";

const ADD_REPLICAS_ADVICE: &str = "Add replicas, at most one for each broker: `kraftd plan --topic \
    NAME --replication-factor N` plans the reassignment.";

/// Returns the check for a weakness, the text that follows "N topics have", and the advice.
const fn check_and_wording(weakness: Weakness) -> (Check, &'static str, &'static str) {
    match weakness {
        Weakness::SingleReplica => (
            Check::SingleReplica,
            "partitions with one replica, which a restart takes offline",
            ADD_REPLICAS_ADVICE,
        ),
        Weakness::RestartBlocksWrites => (
            Check::NoRestart,
            "as many replicas as min.insync.replicas, so any restart stops acks=all writes",
            "Add replicas (`kraftd plan --topic NAME --replication-factor N`). With 3 or more \
             replicas, you can instead lower min.insync.replicas by one.",
        ),
        Weakness::MinIsrAboveReplicas => (
            Check::MinIsrAboveReplicas,
            "fewer replicas than min.insync.replicas, so acks=all writes succeed with fewer \
             replicas than that",
            ADD_REPLICAS_ADVICE,
        ),
        Weakness::WeakMinIsr => (
            Check::WeakMinIsr,
            "3 or more replicas but min.insync.replicas=1, so acks=all can mean a single replica",
            "Set min.insync.replicas=2, at a time when all replicas are in sync.",
        ),
        Weakness::UncleanElection => (
            Check::UncleanElection,
            "unclean elections enabled, which can lose acknowledged messages",
            "Unless availability matters more than these messages, disable unclean elections.",
        ),
        Weakness::UnevenReplicas => (
            Check::UnevenReplicas,
            "partitions with different numbers of replicas",
            "`kraftd plan --topic NAME --replication-factor N` plans the same number for all.",
        ),
        Weakness::TooFewRacks => (
            Check::RackSpread,
            "partitions in fewer racks than possible",
            "`kraftd plan --balance` plans the reassignments to the other racks; --topic limits it \
             to some topics.",
        ),
        Weakness::RackLossBlocksWrites => (
            Check::RackLoss,
            "partitions whose writes stop if one rack fails",
            "Place the replicas so that min.insync.replicas of them are outside any one rack.",
        ),
        Weakness::NotCompacted => (
            Check::NotCompacted,
            "no cleanup.policy=compact, so offsets, transactions or schemas can expire",
            "Set cleanup.policy=compact. Compaction deletes all but the last value of each key, so \
             set it for _schemas only if a schema registry owns the topic.",
        ),
        Weakness::TinySizeLimit => (
            Check::SizeLimit,
            "a max.message.bytes or segment.bytes that rejects almost every write",
            "The unit is bytes. Unless the topic is meant to be read-only, raise or remove the \
             limit.",
        ),
        Weakness::ObsoleteConfigValue => (
            Check::UpgradeRefused,
            "a segment.bytes below 1 MiB, which makes a Kafka 4.4 broker exit",
            "Raise the value before you upgrade a broker. If an upgraded broker has exited, raise \
             the value, and start the broker again.",
        ),
        Weakness::Throttled => (
            Check::TopicThrottle,
            "throttled replicas, although no reassignment is running",
            "If the brokers have a throttle rate, this slows a restarted broker's catch-up. Remove \
             the lists of throttled replicas.",
        ),
    }
}

/// The config change that removes the weakness from a topic, if one is safe.
fn config_fix(subject: &Subject<'_>, weakness: Weakness, topic: &str) -> Option<Action> {
    let resource = ConfigResource::topic(topic);
    Some(match weakness {
        // If the topic has an unhealthy or reassigning partition, raising `min.insync.replicas`
        // could stop writes, or clear the eligible leader replicas of an offline partition.
        Weakness::WeakMinIsr if subject.counts.topic_counts_by_name(topic).is_some() => {
            return None;
        }
        // If kraftd cannot read the topic's configs, the topic may already have a higher
        // `min.insync.replicas`, which the command would lower.
        Weakness::WeakMinIsr if subject.lacks(Need::TopicSettings) => return None,
        Weakness::WeakMinIsr => Action::SetConfig(resource, MIN_ISR.into(), "2".into()),
        Weakness::UncleanElection => {
            Action::SetConfig(resource, UNCLEAN_ELECTION_CONFIG.into(), "false".into())
        }
        // Compact only Kafka's internal topics: `_schemas` may belong to an application other than
        // a schema registry.
        Weakness::NotCompacted if !INTERNAL_TOPICS.contains(&topic) => return None,
        Weakness::NotCompacted => {
            Action::SetConfig(resource, CLEANUP_POLICY_KEY.into(), "compact".into())
        }
        Weakness::ObsoleteConfigValue => {
            Action::SetConfig(resource, SEGMENT_BYTES.into(), SEGMENT_BYTES_MIN.into())
        }
        Weakness::TinySizeLimit => {
            let config = subject.image().topic_config(topic)?;
            let keys = TOPIC_SIZE_LIMIT_KEYS.into_iter();
            let keys = keys.filter(|key| config.get(key).is_some_and(is_too_small));
            Action::DeleteConfigs(resource, keys.map(str::to_owned).collect())
        }
        Weakness::Throttled => {
            let config = subject.image().topic_config(topic)?;
            let keys = THROTTLED_REPLICAS_KEYS
                .into_iter()
                .filter(|key| config.get(key).is_some());
            Action::DeleteConfigs(resource, keys.map(str::to_owned).collect())
        }
        _ => return None,
    })
}

/// Whether the active controller is known to fence a crashed broker before its session expires,
/// even if the broker has topics that allow unclean elections.
fn fences_crashes_despite_unclean_elections(subject: &Subject<'_>) -> bool {
    let quorum = subject.quorum();
    quorum.leader.is_some()
        && !quorum.is_led_by_java()
        && subject.protection_policy().detects_all_crashes()
}

/// Whether a balance can move replicas to each rack that the checks count.
fn can_plan_rack_spread(subject: &Subject<'_>) -> bool {
    let mut brokers = subject.image().brokers().values();
    let assignable_brokers = brokers
        .clone()
        .filter(|broker| subject.is_assignable(broker.id));
    let usable_racks = BTreeSet::from_iter(assignable_brokers.map(|broker| &broker.rack));
    subject.is_ready_for_balance() && brokers.all(|broker| usable_racks.contains(&broker.rack))
}

/// Returns one finding for each kind of topic weakness. The topics for which the user has accepted
/// (silenced) the weakness get a separate finding.
pub(crate) fn findings(
    subject: &Subject<'_>,
    survey: &PartitionSurvey,
    acceptance: &Acceptance,
) -> Vec<Finding> {
    let mut findings = Vec::from_iter(assumed_min_isr_finding(subject, survey));
    let unclean_elections = subject.facts.unclean_elections(subject.image());
    for (weakness, mut topics) in subject.counts.weak_topics(unclean_elections) {
        // A topic that is being reassigned still needs its throttle.
        let is_reassigning = |name: &Arc<str>| {
            let counts = subject.counts.topic_counts_by_name(name);
            counts.is_some_and(|by_condition| by_condition[Condition::Reassigning as usize] > 0)
        };
        if weakness == Weakness::Throttled && topics.iter().any(is_reassigning) {
            topics.to_mut().retain(|name| !is_reassigning(name));
        }

        let (check, ..) = check_and_wording(weakness);
        if acceptance.accepts_only_some_topics(check, subject.now) {
            let accepted_topics = topics.to_mut().extract_if(.., |name| {
                acceptance.accepts_topic(check, name, subject.now)
            });
            findings.extend(finding_for_weakness(
                subject,
                weakness,
                &accepted_topics.collect(),
            ));
        }
        findings.extend(finding_for_weakness(subject, weakness, &topics));
    }
    findings
}

/// Builds the finding for the `weak_topics`. If the user asked about one topic, only that topic is
/// listed; if about one broker, there is no finding.
fn finding_for_weakness(
    subject: &Subject<'_>,
    weakness: Weakness,
    weak_topics: &BTreeSet<Arc<str>>,
) -> Option<Finding> {
    // A cluster of one broker cannot have a second replica.
    let is_unavoidable = weakness == Weakness::SingleReplica && subject.image().brokers().len() < 2;
    if is_unavoidable || weak_topics.is_empty() {
        return None;
    }

    let (topics, topic_count): (Vec<Arc<str>>, usize) = match subject.scope {
        Scope::Topic(name) if weak_topics.contains(name) => (vec![name.into()], 1),
        Scope::Topic(_) | Scope::Broker(_) => return None,
        Scope::Cluster => {
            // The list is truncated, so put the internal topics first.
            let internal_topics = INTERNAL_TOPICS
                .into_iter()
                .filter_map(|name| weak_topics.get(name));
            let other_topics = weak_topics
                .iter()
                .filter(|name| !INTERNAL_TOPICS.contains(&&***name));
            let listed_topics = internal_topics
                .chain(other_topics)
                .take(subject.list_length_max());
            (listed_topics.cloned().collect(), weak_topics.len())
        }
    };

    let (check, description, advice) = check_and_wording(weakness);
    let advice = match weakness {
        Weakness::UncleanElection if fences_crashes_despite_unclean_elections(subject) => format!(
            "{advice} If all replicas crash within seconds, such an election can also lose the \
             writes that were accepted between the crashes, because kraftd fences a crashed broker \
             early. Without {CRASH_DETECTION}=true, the brokers of such a topic are not fenced \
             early after a crash; writes then wait for the session timeout."
        ),
        Weakness::TooFewRacks if !can_plan_rack_spread(subject) => "A plan can spread them once \
            the brokers of all racks are running and uncordoned, and no reassignment is running."
            .to_owned(),
        Weakness::RestartBlocksWrites => format!("{advice} {LOWER_MIN_ISR_WARNING}"),
        Weakness::UnevenReplicas => format!("{advice} {FEWER_REPLICAS_WARNING}"),
        _ => advice.to_owned(),
    };
    let mut text = format!(
        "{} {} {description}: {}.",
        count(topic_count, "topic"),
        form(topic_count, "has", "have"),
        examples(&topics, topic_count)
    );

    // The other weaknesses have a fix for the whole topic.
    let mut partitions = Vec::new();
    if matches!(
        weakness,
        Weakness::TooFewRacks | Weakness::RackLossBlocksWrites
    ) {
        let weak_partitions = topics
            .iter()
            .flat_map(|name| subject.counts.weak_partitions(name, weakness));
        partitions.extend(weak_partitions.take(subject.list_length_max()));
        text += &format!(
            " They include {}.",
            list(partitions.iter().take(EXAMPLES_MAX))
        );
    }

    let example_topics = topics.iter().take(subject.examples_max());
    let actions = example_topics.filter_map(|name| config_fix(subject, weakness, name));
    let mut finding = Finding {
        remedies: actions.map(Into::into).collect(),
        topics,
        partitions,
        ..Finding::new(check, text, advice)
    };
    if topic_count > subject.examples_max() {
        finding.admit_partial_commands(finding.remedies.len(), topic_count, "topic");
    }
    Some(finding)
}

/// Reports that kraftd guesses `min.insync.replicas`. The guess matters only while a partition that
/// depends on it has replicas outside its ISR.
fn assumed_min_isr_finding(subject: &Subject<'_>, survey: &PartitionSurvey) -> Option<Finding> {
    let defaults = &subject.counts.default_min_isr;
    if !defaults.is_guessed() || !survey.depends_on_assumed_min_isr {
        return None;
    }

    let assumed_min_isr = defaults.assumed_static_value()?;
    let text = format!(
        "The metadata has no default for {MIN_ISR}, so kraftd assumes {assumed_min_isr} for topics \
         without their own value. If the brokers' server.properties has a higher value, more \
         partitions may reject acks=all."
    );
    Some(Finding::new(
        Check::MinIsrAssumed,
        text,
        assumed_min_isr_advice(subject.facts, subject.image()),
    ))
}

/// The advice if the brokers' static `min.insync.replicas` is unknown. It names only the ways that
/// work for this process, and that the user has not taken yet.
pub(crate) fn assumed_min_isr_advice(facts: &ClusterFacts, image: &Image) -> String {
    let has_broker_addresses = facts.has_queried_brokers
        || facts.source.broker_view().is_some()
        || facts.source.broker_failure().is_some();
    let flags = if has_broker_addresses {
        "--min-isr"
    } else {
        "--min-isr or --bootstrap-server"
    };

    // A controller reads its own static config, but does not report that value to a command.
    let how_to_tell = match &facts.local_node {
        None => format!("pass {flags}"),
        Some(node) if node.status.is_observer => format!("pass {flags} to `kraftd observe`"),
        Some(_) => format!("set {MIN_ISR} in this controller's server.properties"),
    };
    let advice = format!(
        "Set a dynamic cluster-wide default, or tell kraftd the brokers' value: {how_to_tell}."
    );

    // In a rolling restart, the broker that has just returned reports its value a moment later.
    let failed_query = facts.brokers.iter().find_map(|(id, broker)| {
        let reason = broker.settings.gap()?;
        (image.is_active(id.0) && *reason != Reason::NotAsked).then_some((id, reason))
    });
    match failed_query {
        Some((id, reason)) => {
            format!("Broker {id} has not reported its value ({reason}). {advice}")
        }
        None => advice,
    }
}

//! An administrator's requests about the model brokers and their topics.

use kafka_protocol::messages::{
    self as km, alter_partition_reassignments_request as moved, create_topics_request as created,
    incremental_alter_configs_request as changed,
};
use kafka_protocol::protocol::StrBytes;
use kraftd_core::controller::Request;
use kraftd_core::image::{ConfigResource, FoundPartition, Image};
use kraftd_core::keys::{DEMOTED, TRUSTED_DISKS};
use kraftd_core::types::SplitMix;
use kraftd_core::types::features::{ELR_VERSION, METADATA_VERSION};
use kraftd_harness::random_requests::SPARED;

use crate::brokers::FIRST;
use crate::chance::{any, pick};
use crate::cluster::{Cluster, NEWEST_LEVEL};

pub(crate) const MIN_ISR: &str = "min.insync.replicas";
pub(crate) const UNCLEAN: &str = "unclean.leader.election.enable";

/// The number of topics that the administrator always creates.
const TOPICS_MIN: usize = 2;

/// The partitions of the model brokers.
pub(crate) fn partitions(image: &Image) -> impl Iterator<Item = FoundPartition<'_>> {
    let all = image.partitions();
    all.filter(|found| found.topic.name().starts_with(SPARED))
}

/// The next request with its version, if this run has its kind.
pub(crate) fn draw(rng: &mut SplitMix, cluster: &Cluster, image: &Image) -> Option<(i16, Request)> {
    let topics = image.topics_unordered();
    if topics.filter(|it| it.name().starts_with(SPARED)).count() < TOPICS_MIN {
        return Some((7, create(rng, cluster)));
    }
    let task = pick(rng, &[0, 1, 1, 1, 1, 2, 3, 3, 4, 5, 6, 7, 8, 9, 9, 10]);
    let FoundPartition { topic, index, .. } =
        any(rng, partitions(image)).filter(|_| cluster.tasks >> task & 1 > 0)?;
    let name = km::TopicName(text(topic.name()));
    Some(match task {
        0 => (7, create(rng, cluster)),
        1 => {
            let count = 1 + rng.below(3) as usize;
            let target = (rng.below(4) > 0).then(|| replicas(rng, cluster, count));
            (1, reassign(&name, index.0, target))
        }
        2 => {
            let deleted = km::delete_topics_request::DeleteTopicState::default();
            let topics = vec![deleted.with_name(None).with_topic_id(topic.id())];
            let request = km::DeleteTopicsRequest::default().with_topics(topics);
            (6, Request::DeleteTopics(request.with_timeout_ms(60_000)))
        }
        3 => (2, elect(false)),
        4 => (2, elect(true)),
        5 => (1, configure(name, MIN_ISR, pick(rng, &["1", "2", "3"]))),
        6 => (1, configure(name, UNCLEAN, pick(rng, &["true", "false"]))),
        7 => {
            let id = replicas(rng, cluster, 1)[0];
            let request = km::UnregisterBrokerRequest::default().with_broker_id(id);
            (0, Request::UnregisterBroker(request))
        }
        9 | 10 => {
            let count = rng.below(3) as usize;
            let ids = replicas(rng, cluster, count)
                .into_iter()
                .map(|it| it.0.to_string());
            let (key, ids) = (
                [DEMOTED, TRUSTED_DISKS][task as usize - 9],
                Vec::from_iter(ids).join(","),
            );
            change(&ConfigResource::all_brokers(), [(key, Some(&*ids))])
        }
        _ if image.features().level(METADATA_VERSION) < NEWEST_LEVEL => {
            (2, upgrade(METADATA_VERSION, NEWEST_LEVEL))
        }
        _ => (2, upgrade(ELR_VERSION, 1)),
    })
}

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Up to `count` different brokers.
fn replicas(rng: &mut SplitMix, cluster: &Cluster, count: usize) -> Vec<km::BrokerId> {
    let mut all: Vec<i32> = (FIRST..).take(cluster.brokers).collect();
    let take = |_| km::BrokerId(all.remove(rng.below(all.len() as u64) as usize));
    (0..count.min(cluster.brokers)).map(take).collect()
}

fn create(rng: &mut SplitMix, cluster: &Cluster) -> Request {
    let configs = [
        (MIN_ISR, pick(rng, &["1", "2", "2", "2", "3"])),
        (UNCLEAN, if rng.below(8) == 0 { "true" } else { "false" }),
    ];
    let configs = configs.map(|(key, value)| {
        let config = created::CreatableTopicConfig::default().with_name(text(key));
        config.with_value(Some(text(value)))
    });
    let topic = created::CreatableTopic::default()
        .with_name(km::TopicName(text(&format!("{SPARED}{}", rng.below(4)))))
        .with_configs(configs.into());
    let (count, factor) = (1 + rng.below(3) as i32, pick(rng, &[1, 2, 3, 3, 3]));
    // The controller would also place replicas on brokers that only random requests stand for.
    let topic = if cluster.random_request == 0 && rng.below(2) == 0 {
        let factor = cluster.brokers.min(factor) as i16;
        topic
            .with_num_partitions(count)
            .with_replication_factor(factor)
    } else {
        let assignments = (0..count).map(|index| {
            created::CreatableReplicaAssignment::default()
                .with_partition_index(index)
                .with_broker_ids(replicas(rng, cluster, factor))
        });
        let topic = topic.with_assignments(assignments.collect());
        topic.with_num_partitions(-1).with_replication_factor(-1)
    };
    Request::CreateTopics(km::CreateTopicsRequest::default().with_topics(vec![topic]))
}

/// One partition on all brokers, of which two must be in sync.
pub(crate) fn create_on_all(name: &str, brokers: usize) -> Request {
    let config = created::CreatableTopicConfig::default().with_name(text(MIN_ISR));
    let topic = created::CreatableTopic::default()
        .with_name(km::TopicName(text(name)))
        .with_configs(vec![config.with_value(Some(text("2")))])
        .with_num_partitions(1)
        .with_replication_factor(brokers as i16);
    Request::CreateTopics(km::CreateTopicsRequest::default().with_topics(vec![topic]))
}

/// Without a target, it cancels the reassignment.
pub(crate) fn reassign(name: &str, index: i32, target: Option<Vec<km::BrokerId>>) -> Request {
    let partition = moved::ReassignablePartition::default()
        .with_partition_index(index)
        .with_replicas(target);
    let topic = moved::ReassignableTopic::default().with_name(km::TopicName(text(name)));
    let request = km::AlterPartitionReassignmentsRequest::default()
        .with_allow_replication_factor_change(true)
        .with_topics(vec![topic.with_partitions(vec![partition])]);
    Request::AlterPartitionReassignments(request)
}

/// For all partitions.
pub(crate) fn elect(is_unclean: bool) -> Request {
    let request = km::ElectLeadersRequest::default().with_election_type(i8::from(is_unclean));
    Request::ElectLeaders(request.with_topic_partitions(None))
}

pub(super) fn configure(name: km::TopicName, key: &str, value: &str) -> Request {
    change(&ConfigResource::topic(name.as_str()), [(key, Some(value))]).1
}

/// `None` removes a key.
pub(crate) fn change<'a>(
    resource: &ConfigResource,
    values: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
) -> (i16, Request) {
    let configs = values.into_iter().map(|(key, value)| {
        changed::AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(i8::from(value.is_none()))
            .with_value(value.map(text))
    });
    let resource = changed::AlterConfigsResource::default()
        .with_resource_type(resource.kind)
        .with_resource_name(text(&resource.name))
        .with_configs(configs.collect());
    let request = km::IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    (1, Request::IncrementalAlterConfigs(request))
}

pub(crate) fn upgrade(feature: &str, level: i16) -> Request {
    let update = km::update_features_request::FeatureUpdateKey::default()
        .with_feature(text(feature))
        .with_max_version_level(level)
        .with_upgrade_type(1);
    Request::UpdateFeatures(km::UpdateFeaturesRequest::default().with_feature_updates(vec![update]))
}

/// Whether the request may switch eligible leader replicas off. Snapshots then omit them, as in
/// Kafka, so a node that loads one has another image than a node that replays the log.
pub(crate) fn disables_elr(request: &Request) -> bool {
    let Request::UpdateFeatures(request) = request else {
        return false;
    };
    let mut updates = request.feature_updates.iter();
    updates.any(|it| it.feature.as_str() == ELR_VERSION && it.max_version_level == 0)
}

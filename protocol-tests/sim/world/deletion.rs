//! The leader dies between the batches of one deletion. See `invariants/settings_kept.rs`.

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{CreateTopicsRequest, DeleteTopicsRequest, TopicName};
use kraftd_core::controller::{RECORDS_PER_OPERATION_MAX, Request};

use super::World;
use super::link::{Call, Caller};

const KEYS: [&str; 14] = [
    "delete.retention.ms",
    "file.delete.delay.ms",
    "flush.messages",
    "flush.ms",
    "index.interval.bytes",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.index.bytes",
    "segment.jitter.ms",
    "segment.ms",
];
/// Their settings alone overfill a batch.
const TOPICS: usize = RECORDS_PER_OPERATION_MAX / KEYS.len() + 2;

fn topic(name: &TopicName) -> CreatableTopic {
    let settings = KEYS.map(|key| {
        let setting = CreatableTopicConfig::default().with_name(key.into());
        setting.with_value(Some("2000000".into()))
    });
    CreatableTopic::default()
        .with_name(name.clone())
        .with_num_partitions(1)
        .with_replication_factor(1)
        .with_configs(settings.into())
}

impl World {
    pub(super) fn fail_over_in_a_deletion(&mut self) {
        let names = Vec::from_iter((0..TOPICS).map(|at| TopicName(format!("old{at}").into())));
        for part in names.chunks(TOPICS / 2) {
            let request =
                CreateTopicsRequest::default().with_topics(part.iter().map(topic).collect());
            self.administer(7, Request::CreateTopics(request));
        }
        self.reach("the topics", |world| {
            world.invariants.images.newest().topic_count() > TOPICS
        });
        let named = |name| DeleteTopicState::default().with_name(Some(name));
        let request = DeleteTopicsRequest::default()
            .with_topics(names.into_iter().map(named).collect())
            .with_timeout_ms(60_000);
        let (leader, begin) = (self.leader_now(), self.invariants.images.end());
        self.call(Call::new(
            Caller::Absent,
            leader,
            6,
            Request::DeleteTopics(request),
        ));
        let first_batch = begin.plus(RECORDS_PER_OPERATION_MAX as i64);
        self.reach("the first batch at a follower", |world| {
            let mut followers = (0..world.config.voters).filter(|at| *at != leader);
            followers.any(|at| world.hosts[at].disk.view.end() >= first_batch)
        });
        self.keep_down(leader);
        self.until_leader("a leader after the deletion", Some(leader));
        self.until_progress("after the deletion", 5);
        let (left, end) = (
            self.invariants.images.newest().topic_count() - 1,
            self.invariants.images.end(),
        );
        invariant!(
            left == 0 || left == TOPICS,
            "{left} of {TOPICS} topics are left"
        );
        if left == 0 && end < begin.plus((TOPICS * (1 + KEYS.len())) as i64) {
            self.count("deletion cut short by a failover");
        }
    }
}

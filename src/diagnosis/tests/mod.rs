//! The findings for given records. `compat/advice/status.rs` compares with real brokers.

mod advice;
mod applications;
mod causes;
mod clients;
mod comparisons;
mod context;
mod contradictions;
mod controller_lists;
mod credentials;
mod effective_configs;
mod elect;
mod entries;
mod fenced;
mod held_brokers;
mod large_outage;
mod limits;
mod logins;
mod losses;
mod missing;
mod other_quorum;
mod permissions;
mod plan;
mod poller;
mod protections;
mod recommend;
mod recurrence;
mod second_process;
mod sick;
mod stop;
mod stop_cache;
mod strays;
mod unhealthy_partitions;
mod voter_lists;
mod zone;

use kraftd_core::controller::configs::min_isr::MinIsrDefaults;
use kraftd_core::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use kraftd_core::image::{Image, configs};
use kraftd_core::keys::MIN_ISR;
use kraftd_core::records::*;
use kraftd_core::types::features::{ELR_VERSION, METADATA_VERSION};
use kraftd_core::types::{Instant, NodeId, Offset, Timestamp, Uuid};

use super::facts::poller::PollerInput;
use super::facts::quorum::MetadataReplica;
use super::*;

const DIRECTORY: Uuid = Uuid::from_u128(500);

/// A log that starts at 00:00:01.
#[derive(Default)]
struct Cluster {
    image: Image,
    counts: Counts,
    timeline: Timeline,
    facts: ClusterFacts,
    end: Offset,
    now: Timestamp,
}

/// A replica that has fetched and caught up `ms` ago.
fn member(id: i32, ms: u64) -> MetadataReplica {
    MetadataReplica {
        fetch_age_ms: Some(ms),
        caught_up_age_ms: Some(ms),
        ..MetadataReplica::unknown(NodeId(id))
    }
}

impl Cluster {
    /// Brokers from 1 on, in these racks; `-` is none.
    fn new(racks: &str) -> Self {
        let mut cluster = Self::default();
        cluster.wait(1);
        cluster.feature(METADATA_VERSION, 29);
        cluster.feature(ELR_VERSION, 1);
        for (id, rack) in (1..).zip(racks.chars()) {
            cluster.register(id, rack, 29);
            cluster.change_broker(id, -1, 0);
        }
        cluster
    }

    fn wait(&mut self, seconds: i64) {
        self.now.0 += seconds * 1_000;
    }

    fn add(&mut self, record: impl Into<Record>) {
        let record = record.into();
        self.image.replay(&record, self.end).unwrap();
        self.timeline.add(&record, self.end, self.now);
        self.end = self.end.next();
        let defaults = MinIsrDefaults::new(&self.image, None);
        self.counts.update(&self.image, defaults);
    }

    fn feature(&mut self, name: &str, feature_level: i16) {
        self.add(FeatureLevelRecord {
            name: name.into(),
            feature_level,
            ..Default::default()
        });
    }

    fn register(&mut self, broker_id: i32, rack: char, level: i16) {
        let endpoint = Endpoint {
            name: "A".into(),
            host: format!("b{broker_id}"),
            port: 9092,
            ..Default::default()
        };
        let feature = SupportedFeature {
            name: METADATA_VERSION.into(),
            min_supported_version: 7,
            max_supported_version: level,
            ..Default::default()
        };
        self.add(RegisterBrokerRecord {
            broker_id,
            rack: (rack != '-').then(|| rack.to_string()),
            end_points: vec![endpoint],
            features: vec![feature],
            log_dirs: vec![DIRECTORY, Uuid::from_u128(501)],
            ..Default::default()
        });
    }

    fn change_broker(&mut self, broker_id: i32, fenced: i8, in_controlled_shutdown: i8) {
        self.add(BrokerRegistrationChangeRecord {
            broker_id,
            fenced,
            in_controlled_shutdown,
            ..Default::default()
        });
    }

    fn unregister(&mut self, broker_id: i32) {
        let broker_epoch = self.image.broker(NodeId(broker_id)).unwrap().epoch.0;
        self.add(UnregisterBrokerRecord {
            broker_id,
            broker_epoch,
            ..Default::default()
        });
    }

    fn topic(&mut self, name: &str, partitions: &[&[i32]]) {
        let topic_id = Uuid::from_u128(1_000 + self.end.0 as u128);
        self.add(TopicRecord {
            name: name.into(),
            topic_id,
            ..Default::default()
        });
        for (partition_id, replicas) in (0..).zip(partitions) {
            self.add(PartitionRecord {
                topic_id,
                partition_id,
                replicas: replicas.to_vec(),
                isr: replicas.to_vec(),
                leader: replicas[0],
                directories: vec![DIRECTORY; replicas.len()],
                leader_epoch: 0,
                partition_epoch: 0,
                ..Default::default()
            });
        }
    }

    /// Changes partition 0.
    fn change(&mut self, topic: &str, change: impl FnOnce(&mut PartitionChangeRecord)) {
        let topic_id = self.image.topic_by_name(topic).unwrap().id();
        let mut record = PartitionChangeRecord {
            topic_id,
            partition_id: 0,
            ..Default::default()
        };
        change(&mut record);
        record.directories = record.replicas.as_ref().map(|it| vec![DIRECTORY; it.len()]);
        self.add(record);
    }

    fn isr(&mut self, topic: &str, isr: &[i32]) {
        self.change(topic, |it| it.isr = Some(isr.to_vec()));
    }

    fn take_offline(&mut self, topic: &str, elr: &[i32], last: i32) {
        self.change(topic, |it| {
            (it.leader, it.isr) = (-1, Some(Vec::new()));
            it.eligible_leader_replicas = Some(elr.to_vec());
            it.last_known_elr = Some(vec![last]);
        });
    }

    fn reassign(&mut self, topic: &str, replicas: &[i32], adding: i32) {
        self.change(topic, |it| {
            (it.replicas, it.adding_replicas) = (Some(replicas.to_vec()), Some(vec![adding]));
        });
    }

    fn set(&mut self, resource_type: i8, name: &str, key: &str, value: &str) {
        self.add(ConfigRecord {
            resource_type,
            resource_name: name.into(),
            name: key.into(),
            value: Some(value.into()),
            ..Default::default()
        });
    }

    fn present(&self, now: Instant) -> PollerInput<'_> {
        PollerInput {
            image: &self.image,
            metadata_offset: self.facts.source.offset,
            warn_percent: 90,
            now,
        }
    }

    fn subject<'a>(&'a self, scope: Scope<'a>) -> Subject<'a> {
        Subject {
            counts: &self.counts,
            timeline: &self.timeline,
            facts: &self.facts,
            now: self.now,
            as_of: self.now,
            scope,
            lists_all: false,
        }
    }

    /// Also checks that the updated counts equal fresh ones.
    fn verdict(&self, scope: Scope<'_>) -> Verdict {
        let mut fresh = Counts::default();
        fresh.update(&self.image, MinIsrDefaults::new(&self.image, None));
        assert_eq!(fresh.cached_survey(), self.counts.cached_survey());
        assert_eq!(fresh, self.counts);
        let subject = self.subject(scope);
        let verdict = diagnose(&subject, &Default::default());
        self.assert_vanished_findings_are_unchecked(scope, &verdict);
        assert!(
            verdict
                .findings
                .iter()
                .all(|it| !it.advice.to_string().is_empty())
        );
        verdict
    }

    fn checks(&self) -> Vec<&'static str> {
        let findings = self.verdict(Scope::Cluster).findings;
        findings.iter().map(|it| it.check.name()).collect()
    }

    #[track_caller]
    fn finding(&self, check: &str) -> Finding {
        let mut findings = self.verdict(Scope::Cluster).findings.into_iter();
        let found = findings.find(|it| it.check.name() == check);
        found.unwrap_or_else(|| panic!("no {check} in {:?}", self.checks()))
    }

    #[track_caller]
    fn commands(&self, check: &str) -> Vec<String> {
        self.finding(check)
            .commands(remedies::Bootstrap::from_metadata(&self.image))
            .collect()
    }

    fn summary(&self) -> String {
        self.verdict(Scope::Cluster).summary
    }

    /// The lines about the first partition in trouble.
    fn explained(&self, topic: &str) -> Vec<String> {
        let it = self.verdict(Scope::Topic(topic)).explanations.remove(0);
        let replicas = it.replicas.into_iter().map(|(_, text)| text);
        let remedies = it.remedies.into_iter();
        let remedies = remedies.flat_map(|it| {
            [it.sentence()]
                .into_iter()
                .chain(it.command(remedies::Bootstrap::from_metadata(&self.image)))
        });
        [it.text]
            .into_iter()
            .chain(replicas)
            .chain(remedies)
            .collect()
    }
}

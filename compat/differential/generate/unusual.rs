//! Unusual values, one per request: registrations without listeners, hosts or names, empty
//! credentials, empty keys, invalid values of min.insync.replicas.

use bytes::Bytes;
use kafka_protocol::messages::alter_configs_request as alter;
use kafka_protocol::messages::alter_partition_request as in_sync;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::broker_registration_request as broker;
use kafka_protocol::messages::controller_registration_request as controller;
use kafka_protocol::messages::create_topics_request as create;
use kafka_protocol::messages::incremental_alter_configs_request as incremental;
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterPartitionRequest, AlterUserScramCredentialsRequest,
    BrokerHeartbeatRequest, BrokerId, BrokerRegistrationRequest, ControllerRegistrationRequest,
    CreateTopicsRequest, IncrementalAlterConfigsRequest,
};
use kraftd_core::types::features::supported_features;
use kraftd_core::types::{NodeId, PartitionId};
use uuid::Uuid;

use super::topics::ids;
use super::{Generator, Request, Step, text, topic_name};

/// Unusual registrations. A listener without a name is excluded, since Java's process ends.
#[derive(Clone, Copy, Debug)]
enum Unusual {
    NoListeners,
    EmptyHost,
    PortZero,
    FeatureWithoutName,
    FeatureWithoutNameOfZero,
    FeatureTwiceGoodLast,
    FeatureTwiceBadLast,
    UnknownFeatureMinAboveMax,
    LevelMinAboveMax,
    NegativeRange,
    ListenerTwice,
    NilIncarnation,
    EmptyRack,
    NoFeatures,
    UnknownProtocol,
    LongName,
}

const UNUSUAL: [Unusual; 16] = [
    Unusual::NoListeners,
    Unusual::EmptyHost,
    Unusual::PortZero,
    Unusual::FeatureWithoutName,
    Unusual::FeatureWithoutNameOfZero,
    Unusual::FeatureTwiceGoodLast,
    Unusual::FeatureTwiceBadLast,
    Unusual::UnknownFeatureMinAboveMax,
    Unusual::LevelMinAboveMax,
    Unusual::NegativeRange,
    Unusual::ListenerTwice,
    Unusual::NilIncarnation,
    Unusual::EmptyRack,
    Unusual::NoFeatures,
    Unusual::UnknownProtocol,
    Unusual::LongName,
];

/// Listeners (name, host, port, protocol) and features (name, min, max).
struct Registration {
    listeners: Vec<(String, &'static str, u16, i16)>,
    features: Vec<(&'static str, i16, i16)>,
}

fn registration(unusual: Unusual) -> Registration {
    let listener = (String::from("PLAINTEXT"), "localhost", 9_000, 0);
    let mut broker = Registration {
        listeners: vec![listener.clone()],
        features: supported_features(false),
    };
    let level = |broker: &mut Registration| {
        let at = broker
            .features
            .iter()
            .position(|it| it.0 == "metadata.version");
        at.expect("a supported feature")
    };
    match unusual {
        Unusual::NoListeners => broker.listeners.clear(),
        Unusual::EmptyHost => broker.listeners[0].1 = "",
        Unusual::PortZero => broker.listeners[0].2 = 0,
        Unusual::FeatureWithoutName => broker.features.push(("", 1, 1)),
        Unusual::FeatureWithoutNameOfZero => broker.features.push(("", 0, 0)),
        Unusual::FeatureTwiceGoodLast => broker.features.insert(0, ("metadata.version", 1, 2)),
        Unusual::FeatureTwiceBadLast => broker.features.push(("metadata.version", 1, 2)),
        Unusual::UnknownFeatureMinAboveMax => broker.features.push(("unknown", 5, 2)),
        Unusual::LevelMinAboveMax => {
            let at = level(&mut broker);
            broker.features[at] = ("metadata.version", 40, 7);
        }
        Unusual::NegativeRange => broker.features.push(("unknown", -5, -2)),
        Unusual::ListenerTwice => broker
            .listeners
            .push((String::from("PLAINTEXT"), "other", 1, 1)),
        Unusual::NoFeatures => broker.features.clear(),
        Unusual::UnknownProtocol => broker.listeners[0].3 = 9,
        Unusual::LongName => broker.listeners[0].0 = "l".repeat(40_000),
        Unusual::NilIncarnation | Unusual::EmptyRack => {}
    }
    broker
}

impl Generator {
    /// Plans all of them and returns the number of planned requests.
    pub(crate) fn plan_unusual(&mut self) -> usize {
        for (id, unusual) in (50..).zip(UNUSUAL) {
            let request = self.unusual_broker(id, unusual);
            self.force(request);
        }
        for (id, unusual) in (4_000..).zip(UNUSUAL) {
            self.force(unusual_controller(id, unusual));
        }
        self.plan_unusual_credentials();
        self.plan_empty_keys();
        self.plan_unusual_min_isrs();
        self.forced.len()
    }

    fn unusual_broker(&mut self, id: i32, unusual: Unusual) -> BrokerRegistrationRequest {
        let Registration {
            listeners,
            features,
        } = registration(unusual);
        let listeners = listeners.into_iter().map(|(name, host, port, protocol)| {
            broker::Listener::default()
                .with_name(text(&name))
                .with_host(text(host))
                .with_port(port)
                .with_security_protocol(protocol)
        });
        let features = features.into_iter().map(|(name, low, high)| {
            broker::Feature::default()
                .with_name(text(name))
                .with_min_supported_version(low)
                .with_max_supported_version(high)
        });
        let incarnation = match unusual {
            Unusual::NilIncarnation => Uuid::nil(),
            _ => self.random.uuid(),
        };
        self.valid_registration(id)
            .with_incarnation_id(incarnation)
            .with_listeners(listeners.collect())
            .with_features(features.collect())
            .with_rack(matches!(unusual, Unusual::EmptyRack).then(|| text("")))
    }

    fn plan_unusual_credentials(&mut self) {
        let valid = ScramCredentialUpsertion::default()
            .with_name(text("unusual"))
            .with_mechanism(1)
            .with_iterations(4_096)
            .with_salt(Bytes::from_static(b"salt"))
            .with_salted_password(Bytes::from_static(&[7; 32]));
        let mut upsertions = vec![
            valid.clone().with_salt(Bytes::new()),
            valid.clone().with_salted_password(Bytes::new()),
            valid
                .clone()
                .with_salt(Bytes::new())
                .with_salted_password(Bytes::new()),
            valid.clone().with_name(text("")),
            valid.clone().with_name(text("")).with_mechanism(9),
            valid.clone().with_name(text(" ")),
            valid.clone().with_name(text(&"n".repeat(40_000))),
        ];
        for iterations in [0, -1, i32::MIN, i32::MAX, 4_095, 16_385] {
            upsertions.push(valid.clone().with_iterations(iterations));
        }
        for mechanism in [0, 3, -1, 127] {
            upsertions.push(valid.clone().with_mechanism(mechanism));
        }
        for upsertion in upsertions {
            let request = AlterUserScramCredentialsRequest::default();
            self.force(request.with_upsertions(vec![upsertion]));
        }
        let empty = valid
            .clone()
            .with_name(text("a"))
            .with_salted_password(Bytes::new());
        let request = AlterUserScramCredentialsRequest::default();
        self.force(request.with_upsertions(vec![empty, valid]));
        let deletion = ScramCredentialDeletion::default().with_mechanism(1);
        let request = AlterUserScramCredentialsRequest::default();
        self.force(request.with_deletions(vec![deletion]));
    }

    fn plan_empty_keys(&mut self) {
        self.force(topic("unusual", &[2, 3, 4], &[]));
        self.force(topic("odder", &[2], &[("", "1")]));
        self.force(topic("odder", &[2], &[("", "")]));
        self.force(topic("odder", &[2], &[("", "1"), ("retention.ms", "1")]));
        for (kind, name) in [
            (2, "unusual"),
            (4, ""),
            (4, "2"),
            (8, "2"),
            (16, "m"),
            (32, "g"),
        ] {
            for operation in 0..4 {
                self.force(changed(kind, name, &[("", operation, Some("1"))]));
            }
            self.force(changed(kind, name, &[("", 0, None)]));
            self.force(changed(kind, name, &[("", 0, Some(""))]));
            self.force(replaced(kind, name, &[("", Some("1"))]));
            self.force(replaced(kind, name, &[("", Some(""))]));
            self.force(replaced(kind, name, &[("", None)]));
        }
        for key in [" ", "\0", "a b"] {
            self.force(changed(4, "", &[(key, 0, Some("1"))]));
            self.force(changed(4, "", &[(key, 1, None)]));
        }
        for name in [
            "+2",
            "-0",
            "02",
            " 2",
            "2 ",
            "2147483648",
            "-2147483648",
            "\u{662}",
            "0x2",
        ] {
            self.force(changed(4, name, &[("log.cleaner.threads", 0, Some("1"))]));
            self.force(changed(4, name, &[("log.cleaner.threads", 1, None)]));
        }
    }

    /// After each value of min.insync.replicas, sends an ISR without some replicas, and one with
    /// all. Impossible values are also followed by an empty ISR. Values that are not numbers are
    /// excluded, since Java's controller resigns.
    fn plan_unusual_min_isrs(&mut self) {
        const KEY: &str = "min.insync.replicas";
        let values = ["0", "-1", "5", "2147483647", "-2147483648", "+3", "3"];
        for (kind, name) in [(4, ""), (4, "2"), (2, "unusual")] {
            for value in values {
                self.force(changed(kind, name, &[(KEY, 0, Some(value))]));
                self.plan_isr(&[2]);
                self.plan_isr(&[2, 3, 4]);
            }
            self.force(replaced(kind, name, &[(KEY, Some("0"))]));
            self.plan_isr(&[2]);
            self.force(replaced(kind, name, &[(KEY, Some("2"))]));
            self.plan_isr(&[2, 3, 4]);
            self.force(changed(kind, name, &[(KEY, 1, None)]));
            self.force(changed(kind, name, &[(KEY, 0, None)]));
        }
        for value in ["0", "-1", "5"] {
            self.force(changed(4, "", &[(KEY, 0, Some(value))]));
            for id in [4, 3, 2] {
                self.force(heartbeat(id, true));
            }
            for id in [2, 3, 4] {
                self.force(heartbeat(id, false));
            }
            self.plan_isr(&[2, 3, 4]);
        }
        for value in ["0", "-1", "9"] {
            self.force(topic("strict", &[2, 3], &[(KEY, value)]));
        }
    }

    /// The topic is added later, see `with_topic`.
    fn plan_isr(&mut self, isr: &[i32]) {
        let members = isr.iter().map(|id| {
            in_sync::BrokerState::default()
                .with_broker_id(BrokerId(*id))
                .with_broker_epoch(-1)
        });
        let partition =
            in_sync::PartitionData::default().with_new_isr_with_epochs(members.collect());
        let topic = in_sync::TopicData::default().with_partitions(vec![partition]);
        self.force(
            AlterPartitionRequest::default()
                .with_broker_id(BrokerId(2))
                .with_broker_epoch(-1)
                .with_topics(vec![topic]),
        );
    }

    /// Adds the topic and its epochs to a planned ISR change.
    pub(super) fn with_topic(&self, mut step: Step) -> Step {
        let Request::AlterPartition(request) = &mut step.request else {
            return step;
        };
        let topic = request
            .topics
            .first_mut()
            .filter(|topic| topic.topic_id.is_nil());
        let known = self.image.topic_by_name("unusual");
        if let (Some(topic), Some(known)) = (topic, known) {
            topic.topic_id = known.id();
            let old = known.partition(PartitionId(0)).expect("its only one");
            topic.partitions[0].leader_epoch = old.leader_epoch();
            topic.partitions[0].partition_epoch = old.partition_epoch();
            let broker = self.image.broker(NodeId(2)).expect("it is registered");
            request.broker_epoch = broker.epoch.0;
        }
        step
    }
}

/// The epoch is added later, see `with_epoch`.
fn heartbeat(id: i32, want_fence: bool) -> Request {
    Request::BrokerHeartbeat(
        BrokerHeartbeatRequest::default()
            .with_broker_id(id.into())
            .with_broker_epoch(-1)
            .with_current_metadata_offset(1 << 40)
            .with_want_fence(want_fence),
    )
}

fn unusual_controller(id: i32, unusual: Unusual) -> ControllerRegistrationRequest {
    let Registration {
        listeners,
        features,
    } = registration(unusual);
    let listeners = listeners.into_iter().map(|(name, host, port, protocol)| {
        controller::Listener::default()
            .with_name(text(&name))
            .with_host(text(host))
            .with_port(port)
            .with_security_protocol(protocol)
    });
    let features = features.into_iter().map(|(name, low, high)| {
        controller::Feature::default()
            .with_name(text(name))
            .with_min_supported_version(low)
            .with_max_supported_version(high)
    });
    let incarnation = match unusual {
        Unusual::NilIncarnation => Uuid::nil(),
        _ => Uuid::from_u128(id.unsigned_abs().into()),
    };
    ControllerRegistrationRequest::default()
        .with_controller_id(id)
        .with_incarnation_id(incarnation)
        .with_listeners(listeners.collect())
        .with_features(features.collect())
}

fn topic(name: &str, replicas: &[i32], configs: &[(&str, &str)]) -> CreateTopicsRequest {
    let assignment = create::CreatableReplicaAssignment::default().with_broker_ids(ids(replicas));
    let configs = configs.iter().map(|(key, value)| {
        create::CreatableTopicConfig::default()
            .with_name(text(key))
            .with_value(Some(text(value)))
    });
    let topic = create::CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![assignment])
        .with_configs(configs.collect());
    CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(60_000)
}

fn changed(
    kind: i8,
    name: &str,
    changes: &[(&str, i8, Option<&str>)],
) -> IncrementalAlterConfigsRequest {
    let changes = changes.iter().map(|(key, operation, value)| {
        incremental::AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(*operation)
            .with_value(value.map(text))
    });
    super::provoked::changes(kind, name, changes.collect())
}

fn replaced(kind: i8, name: &str, values: &[(&str, Option<&str>)]) -> AlterConfigsRequest {
    let values = values.iter().map(|(key, value)| {
        alter::AlterableConfig::default()
            .with_name(text(key))
            .with_value(value.map(text))
    });
    let resource = alter::AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(values.collect());
    AlterConfigsRequest::default().with_resources(vec![resource])
}

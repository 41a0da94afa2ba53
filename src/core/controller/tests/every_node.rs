//! Rules that range over all brokers or controllers, with a row for each state of a node.
//!
//! The tests of the shutdown guard, crash detection, holds and comparisons have such tables too.

use kafka_protocol::messages::alter_partition_request::{PartitionData, TopicData};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    AlterPartitionRequest, BrokerId, CreatePartitionsRequest, CreateTopicsRequest,
    ElectLeadersRequest, UpdateFeaturesRequest,
};

use super::broker_states::BrokerState::{self, *};
use super::broker_states::{OTHERS, SUBJECT, cluster, cluster_with, subject_directories};
use super::{World, dir, partition, reply};
use crate::controller::{Request, text};
use crate::keys::{BROKER, DEMOTED, SICK_ACTION, SICK_BROKERS};
use crate::records::{PartitionRecord, Record, RegisterControllerRecord, SupportedFeature};
use crate::types::features::{KRAFT_VERSION, METADATA_VERSION};
use crate::types::{ErrorCode, NodeId, NoteKind, Uuid};

const TOPIC: Uuid = Uuid::from_u128(0x70);

/// Returns the message if the upgrade is refused.
fn upgrade(world: &mut World, feature: &str, level: i16) -> Option<String> {
    let update = FeatureUpdateKey::default()
        .with_feature(text(feature))
        .with_max_version_level(level)
        .with_upgrade_type(1);
    let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
    let decision = world.decide(2, Request::UpdateFeatures(request)).unwrap();
    let message = reply!(decision.reply, UpdateFeatures).error_message;
    message.map(|message| message.to_string())
}

/// A broker that is down could not register again after the upgrade.
#[test]
fn each_registered_broker_must_support_an_upgrade() {
    for (feature, level) in [
        (METADATA_VERSION, 33),
        ("group.version", 1),
        (KRAFT_VERSION, 1),
    ] {
        for state in BrokerState::ALL {
            let mut world = cluster();
            if feature == KRAFT_VERSION {
                world.kraft_version = level - 1;
            } else {
                world.feature(feature, level - 1);
            }

            // The subject runs an older release.
            let newest = world.settings.supported_features.clone();
            world
                .settings
                .supported_features
                .insert(feature.into(), (0, level - 1));
            world.broker(SUBJECT, &subject_directories());
            world.settings.supported_features = newest;
            world.beats(&[SUBJECT]);
            world.put_subject_in(state);

            let refusal = upgrade(&mut world, feature, level);
            let names_subject = refusal.map(|message| message.contains("Broker 3"));
            let expected = (state != Unregistered).then_some(true);
            assert_eq!(names_subject, expected, "{feature}, {state:?}");
        }
    }
}

#[test]
fn each_registered_controller_and_each_voter_must_support_an_upgrade() {
    #[derive(Clone, Copy, Debug)]
    enum Role {
        StaticVoter,
        DynamicVoter,
        Observer,
        /// The active controller, whose registration can be that of its previous process.
        Local,
    }
    // Whether the upgrade passes without a registration, with an old one, and with a new one.
    for (role, expected) in [
        (Role::StaticVoter, [false, false, true]),
        (Role::DynamicVoter, [false, false, true]),
        (Role::Observer, [true, false, true]),
        (Role::Local, [true, true, true]),
    ] {
        let passes = [None, Some(32), Some(33)].map(|highest_level| {
            let mut world = World::at_level(32);
            let mut id = NodeId(7);
            world.voters = vec![world.settings.node_id];
            match role {
                Role::StaticVoter => world.settings.static_voters = [id].into(),
                Role::DynamicVoter => world.voters.push(id),
                Role::Observer => {}
                Role::Local => id = world.settings.node_id,
            }

            if let Some(max_supported_version) = highest_level {
                let feature = SupportedFeature {
                    name: METADATA_VERSION.into(),
                    max_supported_version,
                    ..SupportedFeature::default()
                };
                let registration = RegisterControllerRecord {
                    controller_id: id.0,
                    features: vec![feature],
                    ..RegisterControllerRecord::default()
                };
                world.replay(&Record::RegisterController(registration).at(0));
            }
            upgrade(&mut world, METADATA_VERSION, 33).is_none()
        });
        assert_eq!(passes, expected, "{role:?}");
    }
}

/// What the subject is in a new partition.
#[derive(Debug, PartialEq)]
enum Replica {
    Refused,
    OutOfSync,
    Follower,
    Leader,
}

/// Creates the topic, and returns the subject's best role in any of its partitions.
fn create(state: BrokerState, topic: CreatableTopic) -> Replica {
    let mut world = cluster_with(state);
    let topics = vec![topic.with_name(text("t").into())];
    let request = CreateTopicsRequest::default().with_topics(topics);
    world.take(7, Request::CreateTopics(request)).unwrap();

    if world.image.partition_count() == 0 {
        Replica::Refused
    } else if world.led_by(SUBJECT) > 0 {
        Replica::Leader
    } else if world.memberships(SUBJECT) > 0 {
        Replica::Follower
    } else {
        Replica::OutOfSync
    }
}

#[test]
fn new_topic_that_needs_all_brokers_uses_each_as_far_as_its_state_allows() {
    use Replica::{Follower, Leader, OutOfSync, Refused};
    for state in BrokerState::ALL {
        // With the controller's placement, and with a manual one that prefers the subject.
        let expected = match state {
            Active | Late | NeverHeard | Contested | Demoted | FailedDisk => [Leader, Leader],
            Quarantined => [Follower, Follower],
            Starting | Down | InheritedShutdown => [OutOfSync, OutOfSync],
            ShuttingDown => [Refused, OutOfSync],
            Unregistered | Cordoned => [Refused, Refused],
        };
        let placed = CreatableTopic::default()
            .with_num_partitions(4)
            .with_replication_factor(4);
        let replicas = vec![BrokerId(SUBJECT), BrokerId(2)];
        let assignment = CreatableReplicaAssignment::default().with_broker_ids(replicas);
        let assigned = CreatableTopic::default()
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments(vec![assignment]);

        let roles = [placed, assigned].map(|topic| create(state, topic));
        assert_eq!(roles, expected, "{state:?}");
    }
}

#[test]
fn added_partitions_prefer_an_empty_broker_only_if_it_should_get_more() {
    const TOPIC_COUNT: usize = 12;
    for state in BrokerState::ALL {
        let is_preferred = match state {
            Active | Late | NeverHeard | Contested | FailedDisk => true,
            Quarantined | Demoted | Cordoned => false,
            ShuttingDown | InheritedShutdown | Starting | Down | Unregistered => false,
        };
        let mut world = cluster_with(state);
        for index in 0..TOPIC_COUNT {
            let name = format!("t{index}");
            let existing = OTHERS
                .repeat(2)
                .into_iter()
                .map(|id| partition(&[id], &[id], id));
            world.topic(
                &name,
                Uuid::from_u128(0x100 + index as u128),
                existing.collect(),
            );

            let grown = CreatePartitionsTopic::default()
                .with_name(text(&name).into())
                .with_count(7)
                .with_assignments(None);
            let request = CreatePartitionsRequest::default().with_topics(vec![grown]);
            world.take(3, Request::CreatePartitions(request)).unwrap();
        }

        // As in Java, a request fails if its random share falls to an inherited shutdown.
        let are_all_added = world.image.partition_count() == 7 * TOPIC_COUNT;
        assert!(are_all_added || state == InheritedShutdown, "{state:?}");

        // Another usable broker gets only its random share.
        assert_eq!(
            world.led_by(SUBJECT) == TOPIC_COUNT,
            is_preferred,
            "{state:?}"
        );
    }
}

#[test]
fn only_an_active_broker_joins_an_isr() {
    for state in BrokerState::ALL {
        let expected = match state {
            Active | Late | NeverHeard | Contested | Quarantined | Demoted => ErrorCode::None,
            // As in Java, the directory of the replica is not checked.
            Cordoned | FailedDisk => ErrorCode::None,
            ShuttingDown | InheritedShutdown | Starting | Down | Unregistered => {
                ErrorCode::IneligibleReplica
            }
        };
        let mut world = cluster_with(state);
        world.topic("t", TOPIC, vec![partition(&[2, SUBJECT], &[2], 2)]);

        let wanted = PartitionData::default().with_new_isr(vec![BrokerId(2), BrokerId(SUBJECT)]);
        let topic = TopicData::default()
            .with_topic_id(TOPIC)
            .with_partitions(vec![wanted]);
        let request = AlterPartitionRequest::default()
            .with_broker_id(BrokerId(2))
            .with_broker_epoch(world.epoch(2))
            .with_topics(vec![topic]);
        let decision = world.take(2, Request::AlterPartition(request)).unwrap();

        let reply = reply!(decision.reply, AlterPartition);
        let code = ErrorCode::of(reply.topics[0].partitions[0].error_code);
        assert_eq!(code, expected, "{state:?}");
    }
}

fn elect_all(world: &mut World, election_type: i8) {
    let request = ElectLeadersRequest::default()
        .with_election_type(election_type)
        .with_topic_partitions(None);
    world.steps_of(2, Request::ElectLeaders(request)).1.unwrap();
}

#[test]
fn each_election_prefers_the_first_replica_only_if_it_may_lead_and_ranks_first() {
    const REPLICAS: [i32; 3] = [SUBJECT, 4, 2];
    type Cause = fn(&mut World);
    let fence_leader: Cause = |world| drop(world.beat(2, |request| request.want_fence = true));
    let eligible = PartitionRecord {
        eligible_leader_replicas: Some(vec![SUBJECT, 4]),
        ..partition(&REPLICAS, &[2], 2)
    };
    let elections: [(&str, PartitionRecord, Cause); 4] = [
        (
            "from the ISR",
            partition(&REPLICAS, &REPLICAS, 2),
            fence_leader,
        ),
        ("from the ELR", eligible, fence_leader),
        ("preferred", partition(&REPLICAS, &REPLICAS, 4), |world| {
            elect_all(world, 0)
        }),
        ("unclean", partition(&REPLICAS, &[], -1), |world| {
            elect_all(world, 1)
        }),
    ];
    for (name, before, elect) in elections {
        for state in BrokerState::ALL {
            let mut world = cluster_with(state);
            world.config(BROKER, "", "min.insync.replicas", "3");
            world.topic("t", TOPIC, vec![before.clone()]);
            elect(&mut world);

            let is_elected = state.may_lead() && !matches!(state, Quarantined | Demoted);
            let expected = if is_elected { SUBJECT } else { 4 };
            assert_eq!(
                world.first_partition("t").leader(),
                expected,
                "{name}, {state:?}"
            );
        }
    }
}

/// Whether the subject, as the only follower, has taken over from broker 2 after a second.
fn takes_over(state: BrokerState, list: &str, own_state: BrokerState) -> bool {
    let mut world = cluster_with(state);
    world.topic("t", TOPIC, vec![partition(&[2, SUBJECT], &[2, SUBJECT], 2)]);
    world.config(BROKER, "", SICK_ACTION, "failover");
    let ids = if state == own_state { "2,3" } else { "2" };
    world.alter_default(list, Some(ids));

    world.beats(&OTHERS);
    world.pass_until(world.now_ms + 1_000);
    assert_eq!(world.led_by(-1), 0, "{state:?}");
    world.led_by(SUBJECT) == 1
}

#[test]
fn demoted_leader_yields_only_to_a_follower_that_ranks_before_it() {
    for state in BrokerState::ALL {
        let expected = state.may_lead() && !matches!(state, Quarantined | Demoted);
        assert_eq!(takes_over(state, DEMOTED, Demoted), expected, "{state:?}");
    }
}

#[test]
fn sick_leader_yields_only_to_a_follower_that_is_seen_to_be_healthy() {
    for state in BrokerState::ALL {
        let expected = state.may_lead() && !matches!(state, Quarantined | Late | NeverHeard);
        assert_eq!(
            takes_over(state, SICK_BROKERS, Quarantined),
            expected,
            "{state:?}"
        );
    }
}

#[test]
fn shutdown_ends_when_each_broker_that_serves_clients_knows_the_new_leaders() {
    for state in BrokerState::ALL {
        let is_awaited = match state {
            Active | Late | NeverHeard | Contested => true,
            Quarantined | Demoted | Cordoned | FailedDisk => true,
            // As in Java, until the broker repeats its request to shut down.
            InheritedShutdown => true,
            ShuttingDown | Starting | Down | Unregistered => false,
        };
        let mut world = cluster_with(state);
        world.begin_shutdown(2);
        world.beats(&[4, 5]);

        let decision = world
            .beat(2, |request| request.want_shut_down = true)
            .unwrap();
        let may_stop = reply!(decision.reply, BrokerHeartbeat).should_shut_down;
        assert_eq!(may_stop, !is_awaited, "{state:?}");
    }
}

#[test]
fn each_unfenced_broker_is_fenced_once_without_heartbeats() {
    for state in BrokerState::ALL {
        let mut world = cluster_with(state);
        let written = world.pass_until(20_000);

        let fencings = written
            .iter()
            .filter(|record| *record == "change v0 of 3, fenced");
        let was_unfenced = !matches!(state, Starting | Down | Unregistered);
        assert_eq!(fencings.count(), usize::from(was_unfenced), "{state:?}");
    }
}

#[test]
fn id_is_taken_during_a_session_and_a_directory_during_a_registration() {
    for state in BrokerState::ALL {
        let has_session = !matches!(state, Down | Unregistered);
        let with_id = cluster_with(state).register(SUBJECT, 0xb, -1);
        assert_eq!(
            with_id.err().map(|error| error.code),
            has_session.then_some(ErrorCode::DuplicateBrokerRegistration),
            "{state:?}"
        );

        let has_directory = !matches!(state, FailedDisk | Unregistered);
        let mut world = cluster_with(state);
        let request = world
            .registration(9, 0xb, -1)
            .with_log_dirs(vec![dir(SUBJECT)]);
        let with_directory = world.take(4, Request::BrokerRegistration(request));
        assert_eq!(
            with_directory.err().map(|error| error.code),
            has_directory.then_some(ErrorCode::InvalidRegistration),
            "{state:?}"
        );
    }
}

#[test]
fn broker_is_noted_as_absent_if_clients_wrongly_count_on_it() {
    for state in BrokerState::ALL {
        // Once the state is committed, and while clients still see an active broker.
        let expected = match state {
            Active | Quarantined | Demoted | Cordoned | FailedDisk => [false, false],
            Late | NeverHeard | Contested => [true, true],
            ShuttingDown | InheritedShutdown | Starting | Down | Unregistered => [false, true],
        };
        let noted = [None, Some(cluster().image)].map(|committed| {
            let mut world = cluster_with(state);
            world.committed = committed;
            let notes = world.notes_of(NoteKind::Absent);
            notes.iter().any(|(id, _)| *id == NodeId(SUBJECT))
        });
        assert_eq!(noted, expected, "{state:?}");
    }
}

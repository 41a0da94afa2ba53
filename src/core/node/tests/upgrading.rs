//! The upgrade of kraft.version by UpdateFeatures: raft writes it, and the reply waits for the
//! commit (KIP-853).

use kafka_protocol::messages::UpdateFeaturesRequest;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;

use super::*;

impl Bench {
    pub(super) fn upgrade(&mut self, validate_only: bool) -> Ticket {
        let update = FeatureUpdateKey::default()
            .with_feature(StrBytes::from_static_str("kraft.version"))
            .with_max_version_level(1)
            .with_upgrade_type(1);
        let request = UpdateFeaturesRequest::default()
            .with_feature_updates(vec![update])
            .with_validate_only(validate_only);
        self.submit(2, ControllerRequest::UpdateFeatures(request))
    }

    fn result(&self, ticket: Ticket) -> (i16, String) {
        let Ok(Reply::UpdateFeatures(reply)) = self.reply(ticket) else {
            panic!("another reply");
        };
        let text = reply.error_message.as_ref();
        (
            reply.error_code,
            text.map(ToString::to_string).unwrap_or_default(),
        )
    }
}

pub(super) fn bench() -> Bench {
    let mut bench = Bench::active();
    let features = &mut bench.node.settings.supported_features;
    features.insert("kraft.version".into(), (0, 1));
    bench
}

#[test]
fn kraft_version_is_upgraded_and_reply_waits_for_commit() {
    let mut bench = bench();
    let before = bench.node.raft().log_end();
    let ticket = bench.upgrade(true);
    assert_eq!(bench.result(ticket), (0, String::new()));
    assert_eq!(bench.node.raft().log_end(), before, "only validated");

    let ticket = bench.upgrade(false);
    assert!(!bench.replies.contains_key(&ticket));
    // Raft writes kraft.version and voters, then the controller writes a record.
    assert_eq!(bench.node.raft().log_end(), before.plus(2));
    bench.settle();
    assert_eq!(bench.node.raft().log_end(), before.plus(3));
    assert_eq!(bench.result(ticket), (0, String::new()));
    assert_eq!(bench.published.kraft_version, 1);
    let raft = bench.node.raft();
    assert_eq!(raft.voters()[0].key.directory, Uuid::from_u128(7));
    assert_eq!(raft.kraft_version_at(before), 0);

    // New snapshots contain it.
    bench.step(Event::SnapshotRequested);
    bench.settle();
    let order = bench.snapshots.last().unwrap();
    assert!(order.id.offset > before);
    assert_eq!(order.control.len(), 2);

    let end = bench.node.raft().log_end();
    let ticket = bench.upgrade(false);
    bench.settle();
    assert_eq!(bench.result(ticket), (0, String::new()), "no change");
    assert_eq!(bench.node.raft().log_end(), end.next());
}

#[test]
fn status_shows_that_the_log_replaces_the_static_voters() {
    let mut bench = bench();
    bench.node.settings.static_voters = [NodeId(1)].into();
    let voters = |bench: &mut Bench| {
        let status = bench.node.status(bench.now());
        let is_changing = status.has_uncommitted_voter_change;
        (
            status.kraft_version,
            status.ignores_static_voters,
            is_changing,
        )
    };
    assert_eq!(voters(&mut bench), (0, false, false));
    bench.upgrade(false);
    assert_eq!(voters(&mut bench), (1, true, true));
    bench.settle();
    assert_eq!(voters(&mut bench), (1, true, false));
    bench.node.settings.static_voters.clear();
    assert_eq!(voters(&mut bench), (1, false, false));
}

#[test]
fn unsupported_upgrade_writes_no_record() {
    let mut bench = bench();
    let features = &mut bench.node.settings.supported_features;
    features.insert("kraft.version".into(), (0, 2));
    let before = bench.node.raft().log_end();
    let update = FeatureUpdateKey::default()
        .with_feature(StrBytes::from_static_str("kraft.version"))
        .with_max_version_level(2)
        .with_upgrade_type(1);
    let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
    let ticket = bench.submit(2, ControllerRequest::UpdateFeatures(request));
    bench.settle();
    let text = "The update failed for all features since the following feature had an error: \
                Invalid upgrade of kraft.version to KRAFT_VERSION_2 because not all of the voters \
                support it";
    assert_eq!(bench.result(ticket), (95, text.to_owned()));
    assert_eq!(bench.node.raft().log_end(), before);
}

/// A combined node has both registrations, and a new controller may have none yet.
#[test]
fn only_a_node_that_is_registered_as_a_broker_alone_cannot_become_a_voter() {
    for (is_broker, is_controller) in [(false, false), (false, true), (true, true), (true, false)] {
        let mut bench = bench();
        if is_broker {
            bench.register(2, 0xb2);
        }
        if is_controller {
            let registration = ControllerRegistrationRequest::default().with_controller_id(2);
            bench.submit(0, ControllerRequest::ControllerRegistration(registration));
        }
        bench.settle();
        // The model broker of these tests does not support kraft.version 1, so raft is told.
        let now = bench.now();
        let mut effects = Vec::new();
        bench
            .node
            .drive_raft(now, Input::UpgradeKraftVersion(1), &mut effects);
        bench.take(effects);
        bench.settle();

        let add = raft::AddVoterRequest {
            cluster_id: None,
            timeout_ms: 1_000,
            voter: ReplicaKey {
                id: NodeId(2),
                directory: Uuid::from_u128(9),
            },
            endpoints: vec![("CONTROLLER".to_owned(), "two".to_owned(), 9)],
            ack_when_committed: true,
        };
        let request = Request::VoterChange {
            listener: Arc::from("CONTROLLER"),
            context: Box::default(),
            request: RaftRequest::AddVoter(add),
        };
        bench.step(Event::Request {
            ticket: Ticket(900),
            arrived: Instant(bench.ms),
            request: Box::new(request),
        });

        // An accepted request continues with ApiVersions.
        let is_refused = is_broker && !is_controller;
        let row = format!("broker: {is_broker}, controller: {is_controller}");
        assert_eq!(
            bench.replies.contains_key(&Ticket(900)),
            is_refused,
            "{row}"
        );
        assert_eq!(bench.sends.is_empty(), is_refused, "{row}");
    }
}

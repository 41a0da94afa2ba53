//! The recent changes of `status`. A command's replay and a node's feed must find the same ones.

use kraftd_core::image::{Image, configs};
use kraftd_core::keys::MIN_ISR;
use kraftd_core::records::batch::{Batch, BatchBuilder};
use kraftd_core::records::{
    AbortTransactionRecord, AccessControlEntryRecord, BeginTransactionRecord, ConfigRecord,
    EndTransactionRecord, PartitionChangeRecord, Record, RemoveAccessControlEntryRecord,
    RemoveTopicRecord, RemoveUserScramCredentialRecord, UserScramCredentialRecord,
};
use kraftd_core::types::features::ELR_VERSION;
use kraftd_core::types::{Epoch, NodeId, Offset, Timestamp, Uuid};
use kraftd_diagnosis::Scope;
use kraftd_storage::reader::log_path;

use crate::inspection::history::change::Change;
use crate::inspection::history::client_events::{ChangeLog, LARGE_TOPIC_PARTITIONS};
use crate::inspection::history::feed::{Event, Feed};
use crate::inspection::history::scanner::CHANGES_MAX;
use crate::inspection::source::client_changes::{RecentChange, RecentChanges};
use crate::inspection::source::origin::Origin;
use crate::inspection::source::past::Start;
use crate::inspection::source::recent::Recent;
use crate::inspection::tree::Provenance;
use crate::inspection::tree::tests::{TOPIC_ID, config, feature, image, quota, records, topic};

const ALLOW: i8 = 3;
const DENY: i8 = 2;

const fn minute(number: i64) -> Timestamp {
    Timestamp(number * 60_000)
}

/// A log that begins with [`records`] at minute 0.
struct Log {
    batches: Vec<Batch>,
}

impl Log {
    fn new() -> Self {
        let mut log = Self {
            batches: Vec::new(),
        };
        log.append(0, records());
        log
    }

    /// A log with these records at minute 60.
    fn with(records: impl IntoIterator<Item = Record>) -> Self {
        let mut log = Self::new();
        log.append(60, records);
        log
    }

    fn append(&mut self, at_minute: i64, records: impl IntoIterator<Item = Record>) {
        let base = self.batches.last().map_or(Offset::ZERO, Batch::end_offset);
        let mut builder = BatchBuilder::data(base, Epoch(1), minute(at_minute));
        for record in records {
            let version = i16::from(matches!(record, Record::Partition(_)));
            builder.push_record(&record.at(version)).unwrap();
        }
        self.batches.push(builder.build());
    }

    fn of_command(&self) -> ChangeLog {
        let dir = tempfile::tempdir().unwrap();
        let bytes = self.batches.iter().flat_map(|batch| batch.bytes().to_vec());
        std::fs::write(log_path(dir.path(), Offset::ZERO), Vec::from_iter(bytes)).unwrap();

        let origin = Origin::Files(dir.path().to_path_buf());
        origin.load_with_timeline(&mut |_, _| ()).unwrap().changes
    }

    fn of_node(&self) -> ChangeLog {
        let mut feed = Feed::new(Image::empty(), Offset::ZERO, Offset::ZERO, false);
        let recent = Recent::default();
        for batch in &self.batches {
            let mut events = Vec::new();
            feed.apply(batch, &mut events);
            recent.push(events, Vec::new());
        }
        ChangeLog::of_node(&recent, minute(0))
    }

    /// The changes that both a command and a node show at minute 60.
    #[track_caller]
    fn shown(&self, scope: Scope<'_>) -> Vec<String> {
        let mut feed = Feed::new(Image::empty(), Offset::ZERO, Offset::ZERO, false);
        for batch in &self.batches {
            feed.apply(batch, &mut Vec::new());
        }

        let of_command = select_in(feed.image(), &self.of_command(), scope);
        let of_node = select_in(feed.image(), &self.of_node(), scope);
        assert_eq!(of_command.json(), of_node.json());
        assert_eq!(of_command.limit(minute(60)), None);

        of_command.shown.iter().map(RecentChange::summary).collect()
    }
}

fn select(log: &ChangeLog, scope: Scope<'_>) -> RecentChanges {
    select_in(&Image::empty(), log, scope)
}

fn select_in(image: &Image, log: &ChangeLog, scope: Scope<'_>) -> RecentChanges {
    RecentChanges::select(&log.events, log.missing_until, image, scope, minute(60))
}

fn acl(id: u128, permission_type: i8) -> AccessControlEntryRecord {
    AccessControlEntryRecord {
        id: Uuid::from_u128(id),
        resource_type: 2,
        resource_name: "bill".to_owned(),
        pattern_type: 4,
        principal: "User:eve\n".to_owned(),
        host: "10.0.0.7".to_owned(),
        operation: 4,
        permission_type,
        ..Default::default()
    }
}

/// The topic has another ACL from the start.
fn acl_on_orders(id: u128, permission_type: i8) -> Record {
    let record = AccessControlEntryRecord {
        resource_name: "orders".to_owned(),
        pattern_type: 3,
        ..acl(id, permission_type)
    };
    record.into()
}

fn delete_acl() -> Record {
    let record = RemoveAccessControlEntryRecord {
        id: Uuid::from_u128(9),
        ..Default::default()
    };
    record.into()
}

fn delete_orders() -> Record {
    let record = RemoveTopicRecord {
        topic_id: TOPIC_ID,
        ..Default::default()
    };
    record.into()
}

fn credential(name: &str) -> Record {
    let record = UserScramCredentialRecord {
        name: name.to_owned(),
        mechanism: 1,
        stored_key: vec![9].into(),
        ..Default::default()
    };
    record.into()
}

fn delete_config(topic: &str, key: &str) -> Record {
    let record = ConfigRecord {
        resource_type: configs::TOPIC,
        resource_name: topic.to_owned(),
        name: key.to_owned(),
        value: None,
        ..Default::default()
    };
    record.into()
}

fn retention(value: impl ToString) -> Record {
    config(configs::TOPIC, "orders", "retention.ms", &value.to_string())
}

#[test]
fn each_kind_has_a_short_summary_without_secrets() {
    let delete_credential = RemoveUserScramCredentialRecord {
        name: "a/b".to_owned(),
        mechanism: 1,
        ..Default::default()
    };
    let cases = [
        (
            delete_acl(),
            "ACL deleted: User:a ALLOW READ on TOPIC orders",
        ),
        (
            acl_on_orders(1, DENY),
            r"ACL added: User:eve\n DENY WRITE on TOPIC orders from 10.0.0.7",
        ),
        (
            quota(&[("user", None)], "producer_byte_rate", 1024.0),
            "quota of user(<default>): producer_byte_rate 1.5 -> 1024",
        ),
        (
            credential("a/b"),
            "SCRAM-SHA-256 credentials of a/b changed",
        ),
        (
            delete_credential.into(),
            "SCRAM-SHA-256 credentials of a/b deleted",
        ),
        (
            retention(60_000),
            "topic orders: retention.ms 5 ms -> 1 min",
        ),
        (
            delete_config("orders", "retention.ms"),
            "topic orders: retention.ms removed, was 5 ms",
        ),
        (
            config(configs::BROKER, "", "ssl.key.password", "hush 2"),
            "all brokers: ssl.key.password secret changed",
        ),
        (
            config(configs::BROKER, "1", "ssl.key.password", "hush"),
            "broker 1: ssl.key.password set to [redacted]",
        ),
        (
            config(configs::BROKER, "", MIN_ISR, "3"),
            "all brokers: min.insync.replicas set to 3",
        ),
        (delete_orders(), "topic orders deleted"),
    ];

    for (record, expected) in cases {
        assert_eq!(Log::with([record]).shown(Scope::Cluster), [expected]);
    }
}

#[test]
fn harmless_changes_and_bookkeeping_are_left_out() {
    let mut created = topic("new", 0x3000, 2);
    created.insert(1, config(configs::TOPIC, "new", "retention.ms", "1"));
    let throttle = "leader.replication.throttled.replicas";

    let mut log = Log::with(created);
    log.append(
        59,
        [acl_on_orders(1, ALLOW), credential("new"), retention(5)],
    );
    log.append(
        59,
        [
            config(configs::BROKER, "", "kraftd.sick.brokers", "1"),
            config(configs::TOPIC, "orders", throttle, "*"),
        ],
    );
    assert!(log.shown(Scope::Cluster).is_empty());

    let deletion = [delete_orders(), delete_config("orders", "retention.ms")];
    log.append(60, deletion);
    assert_eq!(log.shown(Scope::Cluster), ["topic orders deleted"]);
}

#[test]
fn feature_level_is_listed_in_each_scope_unless_it_is_the_first() {
    let enable_elr = vec![
        config(configs::BROKER, "", MIN_ISR, "1"),
        feature(ELR_VERSION, 1),
    ];
    let cases = [
        (
            vec![feature("metadata.version", 29)],
            "feature metadata.version 4.4-IV2 -> 4.2-IV1",
        ),
        (
            vec![feature("transaction.version", 0)],
            "feature transaction.version removed, was 2",
        ),
        (
            enable_elr,
            "feature eligible.leader.replicas.version set to 1",
        ),
    ];
    for (change, summary) in cases {
        let log = Log::with(change);
        for scope in [
            Scope::Cluster,
            Scope::Topic("orders"),
            Scope::Broker(NodeId(1)),
        ] {
            assert_eq!(log.shown(scope), [summary]);
        }
    }

    let mut new_cluster = Log {
        batches: Vec::new(),
    };
    let levels = [("metadata.version", 33), ("transaction.version", 2)];
    new_cluster.append(59, levels.map(|(name, level)| feature(name, level)));
    new_cluster.append(60, [feature("transaction.version", 2)]);
    assert!(new_cluster.shown(Scope::Cluster).is_empty());
}

#[test]
fn deleted_acl_is_left_out_once_it_exists_again() {
    let changes = Log::with([delete_acl()]).of_command();
    let Change::Acl(_, deletion) = &changes.events[0].change else {
        panic!("{changes:?}");
    };
    let restored = deletion
        .before
        .as_ref()
        .unwrap()
        .record(Uuid::from_u128(99));
    let mut image = Image::empty();
    image.replay(&restored.into(), Offset::ZERO).unwrap();

    let selected = RecentChanges::select(&changes.events, None, &image, Scope::Cluster, minute(60));
    assert!(selected.shown.is_empty());
    assert_eq!(select(&changes, Scope::Cluster).shown.len(), 1);
}

#[test]
fn first_acl_of_a_resource_is_listed_unless_it_only_returns() {
    let first = "ACL added: User:eve\\n ALLOW WRITE on TOPIC bill (PREFIXED) from 10.0.0.7; as the \
        first ACL of its resource, it locks out all others if allow.everyone.if.no.acl.found=true";
    let on = |id, name: &str, pattern_type| -> Record {
        let record = AccessControlEntryRecord {
            resource_name: name.to_owned(),
            pattern_type,
            principal: format!("User:{id}"),
            ..acl(id, ALLOW)
        };
        record.into()
    };

    // The prefix covers the later ACLs.
    let log = Log::with([acl(1, ALLOW).into(), on(2, "bill", 4), on(3, "billing", 3)]);
    assert_eq!(log.shown(Scope::Cluster), [first]);
    assert_eq!(log.shown(Scope::Topic("billing")), [first]);
    assert!(log.shown(Scope::Topic("orders")).is_empty());

    // A prefix and the wildcard also match topics that had no ACL.
    let log = Log::with([on(1, "orders", 4), on(2, "*", 3), on(3, "other", 3)]);
    assert_eq!(log.shown(Scope::Cluster).len(), 2);

    let image = image();
    let deleted = image.acls().by_id().values().next().unwrap();
    let log = Log::with([delete_acl(), deleted.record(Uuid::from_u128(99)).into()]);
    assert!(log.shown(Scope::Cluster).is_empty());
}

#[test]
fn deleted_topic_that_exists_again_has_both_numbers_of_partitions() {
    for (partitions, comparison) in [
        (1, "1 partition instead of 12"),
        (12, "12 partitions as before"),
    ] {
        let mut log = Log::with([delete_orders()]);
        log.append(60, topic("orders", 0x3000, partitions));

        let expected = format!("topic orders deleted; it exists again, with {comparison}");
        assert_eq!(log.shown(Scope::Cluster), [expected]);
    }
}

#[test]
fn only_a_large_new_topic_is_listed() {
    let large = LARGE_TOPIC_PARTITIONS as i32;
    let created = "topic large created with 500 partitions";
    let mut records = topic("large", 0x3000, large);
    records.insert(1, config(configs::TOPIC, "large", "retention.ms", "1"));

    // The topic ends the log, or other records follow.
    let mut log = Log::with(records.clone());
    assert_eq!(log.shown(Scope::Cluster), [created]);
    log.append(60, topic("smaller", 0x4000, large - 1));
    log.append(60, [retention(6)]);
    assert_eq!(log.shown(Scope::Cluster)[1..], [created]);
    assert_eq!(log.shown(Scope::Broker(NodeId(2))), [created]);

    let in_transaction = |end: Record| {
        let begin = vec![BeginTransactionRecord::default().into()];
        Log::with([begin, records.clone(), vec![end]].concat()).shown(Scope::Cluster)
    };
    assert_eq!(
        in_transaction(EndTransactionRecord::default().into()),
        [created]
    );
    assert!(in_transaction(AbortTransactionRecord::default().into()).is_empty());

    let mut log = Log::new();
    log.append(20, records);
    log.append(60, [retention(5)]);
    assert!(log.shown(Scope::Cluster).is_empty());
}

#[test]
fn flood_of_small_topics_and_further_acls_costs_a_command_no_event() {
    let mut log = Log::with([delete_orders()]);
    for id in 100..200 {
        log.append(60, topic(&format!("t{id}"), id, 1));
        log.append(60, [acl_on_orders(id, ALLOW)]);
    }
    assert_eq!(log.of_command().events.len(), 1);
}

#[test]
fn newest_three_of_the_window_are_shown() {
    let mut log = Log::new();
    for at_minute in [29, 30, 40, 50, 55, 60] {
        log.append(at_minute, [retention(at_minute)]);
    }

    let expected = ["55 ms -> 60 ms", "50 ms -> 55 ms", "40 ms -> 50 ms"];
    let expected = expected.map(|values| format!("topic orders: retention.ms {values}"));
    assert_eq!(log.shown(Scope::Cluster), expected);

    let more = select(&log.of_command(), Scope::Cluster).more();
    assert_eq!(more.as_deref(), Some("2 more"));
}

#[test]
fn scope_has_its_own_changes_and_the_defaults_that_apply() {
    let log = Log::with([
        delete_acl(),
        config(configs::BROKER, "", "message.max.bytes", "9"),
        config(configs::BROKER, "", "max.connections", "9"),
        config(configs::BROKER, "1", "max.connections", "8"),
    ]);
    let acl = "ACL deleted: User:a ALLOW READ on TOPIC orders";
    let size = "all brokers: message.max.bytes set to 9";
    let connections = "all brokers: max.connections set to 9";
    let of_broker = "broker 1: max.connections set to 8";

    assert_eq!(log.shown(Scope::Topic("orders")), [size, acl]);
    assert_eq!(log.shown(Scope::Topic("billing")), [size]);
    assert_eq!(
        log.shown(Scope::Broker(NodeId(1))),
        [of_broker, connections, size]
    );
    assert_eq!(log.shown(Scope::Broker(NodeId(2))), [connections, size]);

    let log = Log::with([delete_orders()]);
    assert_eq!(
        log.shown(Scope::Broker(NodeId(2))),
        ["topic orders deleted"]
    );
    assert!(log.shown(Scope::Broker(NodeId(3))).is_empty());
}

#[test]
fn only_a_completed_transaction_counts() {
    let shown = |end: Option<Record>| {
        let begin = [BeginTransactionRecord::default().into(), delete_acl()];
        let log = Log::with(begin.into_iter().chain(end));
        log.shown(Scope::Cluster).len()
    };

    assert_eq!(shown(Some(EndTransactionRecord::default().into())), 1);
    assert_eq!(shown(Some(AbortTransactionRecord::default().into())), 0);
    assert_eq!(shown(None), 0);
}

#[test]
fn flood_of_partition_changes_does_not_hide_a_deleted_acl() {
    let elections = (1..=2).cycle().take(2 * CHANGES_MAX).map(|leader| {
        let record = PartitionChangeRecord {
            topic_id: TOPIC_ID,
            partition_id: 0,
            leader,
            ..Default::default()
        };
        record.into()
    });

    let mut log = Log::with([delete_acl()]);
    log.append(60, elections);
    assert_eq!(log.shown(Scope::Cluster).len(), 1);
}

#[test]
fn flood_of_configs_cuts_the_window_short_but_keeps_the_newest() {
    let flood = || (0..3 * CHANGES_MAX).map(retention);

    // A flood before the window does not count towards the limit.
    let mut log = Log::new();
    log.append(20, flood());
    log.append(60, [delete_acl()]);
    assert_eq!(log.of_command().events.len(), 1);
    assert_eq!(log.of_command().missing_until, None);

    let mut log = Log::new();
    log.append(50, flood());
    log.append(60, [delete_acl()]);
    assert_eq!(log.of_command().events.len(), 2 * CHANGES_MAX);
    for changes in [log.of_command(), log.of_node()] {
        let changes = select(&changes, Scope::Cluster);
        assert_eq!(changes.shown[0].event.change.kind(), "acl");
        assert!(changes.more().unwrap().starts_with("at least "));
        assert_eq!(
            changes.limit(minute(60)).unwrap(),
            "Changes before 00:50:00 UTC may be missing."
        );
    }
}

#[test]
fn node_says_from_when_it_knows_the_changes() {
    let recent = Recent::default();
    let known_since = || {
        let changes = select(&ChangeLog::of_node(&recent, minute(55)), Scope::Cluster);
        changes.limit(minute(60))
    };
    let start_at = |offset, time| {
        let offset = Offset(offset);
        recent.begin_at(offset);
        recent.confirm_start(Start { offset, time });
    };

    assert!(known_since().unwrap().contains("none since 00:55:00"));
    start_at(7, minute(40));
    assert!(known_since().unwrap().contains("none since 00:40:00"));
    start_at(7, minute(20));
    assert_eq!(known_since(), None);

    // A young cluster has no earlier changes.
    start_at(0, minute(40));
    assert_eq!(known_since(), None);

    let position = Provenance {
        offset: Offset(9),
        time: minute(45),
        ..Provenance::NONE
    };
    let gap = Change::Gap(Offset(1), Offset(9), false);
    recent.push(vec![Event::new(position, gap)], Vec::new());
    assert!(known_since().unwrap().contains("none since 00:45:00"));
}

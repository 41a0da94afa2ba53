//! When changes get their audit lines, and where their audit records are.

use kafka_protocol::messages::UnregisterBrokerRequest;

use super::batching::topic_record;
use super::*;
use crate::controller::RECORDS_PER_OPERATION_MAX;
use crate::controller::audit::RequestOrigin;
use crate::records::ConfigRecord;
use crate::records::audit::Audit;
use crate::records::batch::{BATCH_BYTES_MAX, Batch};
use crate::types::Principal;

/// The audit lines of `work`, after the name of the logger.
fn lines(work: impl FnOnce()) -> Vec<String> {
    let text = logged(tracing::Level::INFO, work);
    let lines = text
        .lines()
        .filter_map(|it| it.split_once("kraftd::audit: "));
    lines.map(|(_, line)| line.to_owned()).collect()
}

fn recording() -> (Bench, usize) {
    let (mut bench, _) = Bench::with_broker();
    bench.node.settings.has_audit_records = true;
    let batches = bench.log.len();
    (bench, batches)
}

fn value(key: &str, bytes: usize) -> VersionedRecord {
    let record = ConfigRecord {
        resource_type: 4,
        name: key.to_owned(),
        value: Some("x".repeat(bytes)),
        ..ConfigRecord::default()
    };
    Record::Config(record).at(0)
}

impl Bench {
    /// Appends the decision about a request of a principal with a very long name.
    fn administer(&mut self, records: Vec<VersionedRecord>, atomic: bool) -> Result<(), ApiError> {
        let context = controller::Context {
            principal: Principal {
                name: "é".repeat(30_000),
                ..Principal::default()
            },
            ..controller::Context::default()
        };
        let (origin, now) = (RequestOrigin::new(&context, "AlterConfigs"), self.now());
        let mut effects = Vec::new();
        let node = &mut self.node;
        let appended = node.append(now, records, atomic, Some(&origin), &mut effects);
        node.finish_events(now, &mut effects);
        self.take(effects);
        self.settle();
        appended
    }

    /// The audit records of each batch from this one on, with their positions in it.
    fn audits_since(&self, first: usize) -> Vec<Vec<(usize, Audit)>> {
        let batches = self.log[first..].iter().map(|(.., bytes)| {
            assert!(bytes.len() <= BATCH_BYTES_MAX);
            let batch = Batch::parse(bytes.clone()).unwrap();
            let records = batch.metadata_records().map(|(_, it)| it.unwrap().record);
            let audits = records.enumerate();
            let audits = audits.filter_map(|(at, it)| Some((at, Audit::of(&it)?)));
            audits.collect()
        });
        batches.collect()
    }

    /// Like [`Self::audits_since`], with only the numbers of records.
    fn counts_since(&self, first: usize) -> Vec<Vec<(usize, u32)>> {
        let counts = |batch: Vec<(usize, Audit)>| {
            Vec::from_iter(batch.into_iter().map(|(at, it)| (at, it.records)))
        };
        self.audits_since(first).into_iter().map(counts).collect()
    }
}

#[test]
fn change_is_logged_at_its_commit_and_adds_no_record_by_default() {
    let (mut bench, epoch) = Bench::with_broker();
    let (batches, offset) = (bench.log.len(), bench.node.next_offset());
    let early = lines(|| {
        bench.submit_create("a", 2);
        bench.submit_create("a", 2);
        bench.heartbeat(2, epoch, epoch, true);
    });
    assert_eq!(early, [""; 0]);
    let expected = format!(
        "created topic a (2 partitions, 1 replica) principal=\"User:ANONYMOUS\" address= \
         request=CreateTopics offset={offset}"
    );
    assert_eq!(lines(|| bench.settle()), [expected]);
    assert_eq!(bench.counts_since(batches).concat(), []);
}

#[test]
fn each_switch_is_recorded_and_a_static_true_wins() {
    let switch = |node: &str, value: Option<&str>| {
        let record = ConfigRecord {
            resource_type: 4,
            resource_name: node.to_owned(),
            name: crate::keys::AUDIT_RECORDS.to_owned(),
            value: value.map(str::to_owned),
            ..ConfigRecord::default()
        };
        Record::Config(record).at(0)
    };

    for is_static in [false, true] {
        let (mut bench, _) = Bench::with_broker();
        bench.node.settings.has_audit_records = is_static;
        let own_id = bench.node.settings.node_id.to_string();
        let steps = [
            ("", Some("false"), false),
            ("", Some(" TRUE"), true),
            (&own_id, Some("false"), false),
            // Only a Java controller stores an invalid value.
            (&own_id, Some("maybe"), true),
            ("", None, false),
            ("2147483647", Some("true"), true),
            ("2147483647", None, false),
        ];

        for (step, (node, value, is_on)) in steps.into_iter().enumerate() {
            let batches = bench.log.len();
            bench.administer(vec![switch(node, value)], true).unwrap();
            assert_eq!(bench.counts_since(batches).concat(), [(0, 1)], "{step}");

            let batches = bench.log.len();
            bench.submit_create(&format!("topic-{step}"), 1);
            bench.settle();
            let is_recorded = !bench.counts_since(batches).concat().is_empty();
            assert_eq!(is_recorded, is_on || is_static, "{step}");
        }
    }
}

#[test]
fn uncommitted_change_has_an_unknown_outcome_after_lost_leadership() {
    let (mut bench, _) = Bench::with_broker();
    let lines = lines(|| {
        bench.submit_create("a", 1);
        bench.depose();
        bench.pass(10_000);
    });
    assert!(bench.published.image.topic_by_name("a").is_some());
    assert_eq!(lines.len(), 1, "{lines:?}");
    let start = "Outcome unknown, leadership ended before the commit: created topic a ";
    assert!(lines[0].starts_with(start), "{lines:?}");
}

#[test]
fn invalid_decision_leaves_no_line_and_no_audit_record() {
    let (mut bench, batches) = recording();
    let records = vec![topic_record(true), topic_record(false)];
    let lines = lines(|| drop(bench.administer(records, true).unwrap_err()));
    assert_eq!((lines.len(), bench.log.len()), (0, batches));
}

#[test]
fn upgrade_of_kraft_version_is_logged_once() {
    let mut bench = upgrading::bench();
    let offset = bench.node.next_offset();
    let lines = lines(|| {
        for validate_only in [true, false, false] {
            bench.upgrade(validate_only);
            bench.settle();
        }
    });
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines[0].starts_with("feature kraft.version 0 -> 1 "));
    assert!(lines[0].ends_with(&format!("request=UpdateFeatures offset={offset}")));
}

#[test]
fn requests_in_one_batch_have_their_own_audit_records() {
    let (mut bench, batches) = recording();
    bench.submit_create("a", 1);
    bench.submit_create("b", 2);
    let registration = bench.register(3, 0xc);
    bench.submit_create("c", 3);
    bench.settle();
    let expected = [vec![(0, 2)], vec![(0, 3), (5, 4)]];
    assert_eq!(bench.counts_since(batches), expected);
    let offset = bench.log[batches + 1].0.plus(4);
    assert_eq!(bench.epoch_of_registration(registration), offset.0);
    assert!(bench.published.image == bench.replayed());
}

#[test]
fn audit_record_does_not_count_towards_the_records_of_an_operation() {
    let (mut bench, batches) = recording();
    let records = |count| vec![value("a", 1); count];
    let max = RECORDS_PER_OPERATION_MAX;
    let lines = lines(|| {
        bench.administer(records(max), true).unwrap();
        bench.administer(records(max + 1), true).unwrap_err();
        bench.administer(records(max + 1), false).unwrap();
    });
    let expected = [[(0, 10_000)], [(0, 10_000)], [(0, 1)]];
    assert_eq!(bench.counts_since(batches), expected);
    assert_eq!(bench.batches_since(batches), [10_001, 10_001, 2]);
    assert_eq!(lines.len(), 3);
    assert!(lines[0].contains("; and 9953 more changes "), "{lines:?}");
    assert!(lines[0].len() < 4_500, "{}", lines[0].len());
    let principal = &bench.audits_since(batches)[0][0].1.principal;
    assert_eq!(*principal, format!("User:{}...", "é".repeat(1_019)));
}

#[test]
fn audit_record_counts_towards_the_size_of_a_batch() {
    // They leave 500 to 1,500 bytes of a batch.
    let mut records = vec![value("a", 32_000); 261];
    records.push(value("a", BATCH_BYTES_MAX - 261 * 32_021 - 1_000));
    let (mut bench, batches) = recording();
    bench.administer(records.clone(), true).unwrap_err();
    bench.administer(records.clone(), false).unwrap();
    assert_eq!(bench.counts_since(batches), [[(0, 261)], [(0, 1)]]);
    bench.node.settings.has_audit_records = false;
    bench.administer(records, true).unwrap();
}

#[test]
fn each_step_of_a_request_has_its_line_and_its_audit_record() {
    let (mut bench, _) = recording();
    bench.submit_create("t", 5);
    bench.settle();
    bench.node.settings.changes_per_step = 2;
    let batches = bench.log.len();
    let unregister = UnregisterBrokerRequest::default().with_broker_id(BrokerId(2));
    let lines = lines(|| {
        let ticket = bench.submit(0, ControllerRequest::UnregisterBroker(unregister));
        for _ in 0..50 {
            bench.step(Event::WakeUp);
            bench.settle();
        }
        assert!(bench.reply(ticket).is_ok());
    });
    let audits = bench.audits_since(batches).concat();
    assert!(audits.len() > 2 && audits.len() == lines.len(), "{lines:?}");
    assert!(
        audits
            .iter()
            .all(|(_, it)| it.request == "UnregisterBroker")
    );
    assert_eq!(audits.iter().map(|(_, it)| it.records).sum::<u32>(), 6);
    assert!(
        lines[0].starts_with("partition t-0: leader 2 -> none"),
        "{lines:?}"
    );
    assert!(lines[lines.len() - 1].contains("unregistered broker 2 "));
}

//! The graph of the page, and the series behind it.

use std::path::Path;

use kraftd_core::image::Image;
use kraftd_core::image::replayer::{OnFault, Replayer};
use kraftd_core::records::batch::{Batch, BatchBuilder};
use kraftd_core::records::{
    AbortTransactionRecord, BeginTransactionRecord, ConfigRecord, NoOpRecord, PartitionRecord,
    Record, RegisterBrokerRecord, RemoveTopicRecord, TopicRecord,
};
use kraftd_core::types::{Epoch, NodeId, Offset, Timestamp, Uuid};
use kraftd_diagnosis::facts::series::{BROKERS_DOWN_INDEX, Period, Series, SeriesRecorder};
use kraftd_diagnosis::{Condition, Counts, MinIsrDefaults};
use kraftd_harness::fixture::copy;

use super::page::{shows, text_of};
use super::*;

const TOPIC_ID: Uuid = Uuid::from_u128(777);

/// A replay from the start of the log that records its series.
struct Replay {
    replayer: Replayer,
    recorder: SeriesRecorder,
}

impl Replay {
    fn new() -> Self {
        Self {
            replayer: Replayer::empty(OnFault::Stop),
            recorder: SeriesRecorder::new(&Image::empty(), Offset::ZERO, Timestamp(0), None),
        }
    }

    fn add_batch(&mut self, batch: &Batch) {
        let recorder = &mut self.recorder;
        self.replayer.replay_batch(batch, recorder).unwrap();
        recorder.end_batch(self.replayer.image(), batch);
    }

    const fn series(&self) -> &Series {
        &self.recorder.series
    }
}

fn batch(offset: i64, ms: i64, record: Record) -> Batch {
    let mut batch = BatchBuilder::data(Offset(offset), Epoch(1), Timestamp(ms));
    batch.push(None, Some(&record.at(0).encode().unwrap()));
    batch.build()
}

fn period(from: i64, until: i64) -> Period {
    Period {
        from: Timestamp(from),
        until: Timestamp(until),
    }
}

fn topic() -> Record {
    Record::from(TopicRecord {
        name: "t".into(),
        topic_id: TOPIC_ID,
        ..Default::default()
    })
}

fn partition(partition_id: i32, leader: i32, isr: &[i32]) -> Record {
    Record::from(PartitionRecord {
        topic_id: TOPIC_ID,
        partition_id,
        leader,
        replicas: vec![1, 2, 3],
        isr: isr.into(),
        ..Default::default()
    })
}

fn broker(fenced: bool) -> Record {
    Record::from(RegisterBrokerRecord {
        broker_id: 1,
        fenced,
        ..Default::default()
    })
}

#[test]
fn series_has_the_counts_of_each_state() {
    let min_isr = |resource_type, name: &str, value: &str| {
        Record::from(ConfigRecord {
            resource_type,
            resource_name: name.into(),
            name: "min.insync.replicas".into(),
            value: Some(value.into()),
            ..Default::default()
        })
    };
    let records = [
        topic(),
        partition(0, 1, &[1, 2]),
        partition(1, 2, &[2]),
        min_isr(4, "", "2"),
        min_isr(4, "1", "3"),
        broker(true),
        min_isr(2, "t", "1"),
        BeginTransactionRecord::default().into(),
        partition(0, -1, &[1]),
        AbortTransactionRecord::default().into(),
        partition(1, -1, &[2]),
        Record::from(RemoveTopicRecord {
            topic_id: TOPIC_ID,
            ..Default::default()
        }),
    ];
    let mut recorder = Replay::new();
    let mut counts = Counts::default();
    for (at, record) in (0..).step_by(2).zip(records) {
        for batch in [
            batch(at, at, record),
            batch(at + 1, at + 1, Record::NoOp(Default::default())),
        ] {
            recorder.add_batch(&batch);
        }
        let image = recorder.replayer.image().without_open_transaction();
        counts.update(image, MinIsrDefaults::new(image, None));
        let mut expected = Condition::ALL.map(|it| counts.partition_count_in(it));
        // A broker that has never served is not down.
        expected[BROKERS_DOWN_INDEX] = 0;
        assert_eq!(
            recorder.series().peaks_by_column(period(at + 1, at + 1), 1)[0].levels(),
            expected,
            "{at}"
        );
    }
}

#[test]
fn full_series_keeps_its_peaks_and_a_clock_that_steps_back_restarts_it() {
    let mut recorder = Replay::new();
    let spike = [topic(), partition(0, -1, &[1]), partition(0, 1, &[1, 2, 3])];
    let flaps = (0..10_000).map(|it| broker(it % 2 == 1));
    for (at, record) in (0..).zip(spike.into_iter().chain(flaps)) {
        recorder.add_batch(&batch(at, at * 1_000, record));
    }
    let (series, whole) = (recorder.series(), recorder.series().period.unwrap());
    assert!(series.merged_until_and_span_ms.is_some() && series.forgotten_until.is_some());
    assert_eq!(series.outages(whole)[&NodeId(1)].len(), 4_097);
    let columns = series.peaks_by_column(whole, 100);
    assert_eq!(
        (columns[0].0[0], columns[1].levels()),
        ((1, Offset(1)), [0, 0, 0, 1])
    );
    recorder.add_batch(&batch(10_003, 5, broker(true)));
    assert_eq!(recorder.series().outages(whole)[&NodeId(1)], [period(5, 5)]);
}

/// The series of a log with this record at each of these epochs and seconds.
fn series_of(record: &Record, writes: &[(i32, i64)]) -> Series {
    let mut replay = Replay::new();
    for (offset, &(epoch, second)) in (0..).zip(writes) {
        let mut batch = BatchBuilder::data(Offset(offset), Epoch(epoch), Timestamp(second * 1_000));
        batch.push(None, Some(&record.clone().at(0).encode().unwrap()));
        replay.add_batch(&batch.build());
    }
    replay.recorder.series
}

#[test]
fn without_no_op_records_only_a_long_pause_before_an_election_is_a_silence() {
    // A `NoOpRecord` with tags is no periodic one.
    let mut audit = NoOpRecord::default();
    audit.unknown_tags.push(10_000, "audit".into()).unwrap();
    let writes = [(1, 1), (1, 2), (1, 20), (2, 23), (3, 60)];
    let series = series_of(&audit.into(), &writes);
    assert_eq!(series.silent_periods, [period(23_000, 60_000)]);

    let now = Timestamp(500_000);
    assert_eq!(series.silence_until(now, false), None);
    assert_eq!(series.silence_until(now, true), Some(period(60_000, now.0)));
}

#[test]
fn silence_is_a_pause_far_beyond_the_idle_interval_of_its_leader() {
    let each_second = [(1, 1), (1, 2), (1, 10), (1, 40), (1, 70)];
    let each_minute = [(2, 71), (2, 131), (2, 192), (2, 300)];
    let writes = [&each_second[..], &each_minute].concat();
    let series = series_of(&Record::NoOp(Default::default()), &writes);

    let silences = [(10_000, 40_000), (40_000, 70_000), (192_000, 300_000)];
    let silences = silences.map(|(from, until)| period(from, until));
    assert_eq!(series.silent_periods, silences);
    assert_eq!(series.silence_until(Timestamp(365_000), false), None);
    assert!(series.silence_until(Timestamp(375_000), false).is_some());
}

#[test]
fn copied_directory_shows_an_incident_that_has_ended() {
    let (kraftd, live) = start("metadata.log.max.record.bytes.between.snapshots=1000");
    let heartbeat = add_broker(&kraftd, "a");
    create(&kraftd, ["__internal", "t"]);
    live.await_text("/", "shows no broker down");
    kraftd.call(1, &heartbeat.clone().with_want_fence(true));
    live.await_text("/", "offline: t-0, t-1, __internal-0");
    live.await_text(
        "/?view=changes",
        r#"critical"><a href="?view=broker&amp;name=7""#,
    );
    kraftd.call(1, &heartbeat);
    create(&kraftd, 0..20);
    live.await_text("/", "44 partitions online");
    live.await_text("/", "Up for");
    let (dir, (client, line)) = (tempfile::tempdir().unwrap(), Client::new(""));
    kraftd.server.stop_with_log();
    copy(Path::new(kraftd.node.root()), &dir.path().join("copy"));
    let observer = serve(
        program::kraftd(&["observe", "--dir", "data", "--source", "copy"])
            .args([&line, "kraftd.http.cluster.name=<i>shop"].map(|it| format!("--override={it}")))
            .current_dir(&dir),
    );
    observer.output.await_line("Caught up");
    let client = client.with_token_in(dir.path().join("data"));
    client.await_text("/", "19 earlier lines like it");
    let page = client.await_text("/", "4 offline, 1 broker down").body;
    assert!(!page.contains("0 voters") && !page.contains("Heartbeat"));
    let parts = [
        "<i>shop",
        "offline peak 4",
        "broker 7 was down ",
        "Nothing is known before ",
        "14 more rows not shown",
    ];
    shows(&client, "period=all", &parts);

    // A copy does not show whether the broker still runs.
    let stale = client.await_reply("/", |page| {
        text_of(&page.body).contains("unknown, was active")
    });
    assert!(!stale.body.contains("Up for"));

    let (before, _) = page
        .split_once(r#"" tabindex="-1"><desc>4 offline"#)
        .unwrap();
    shows(
        &client,
        before.rsplit_once('?').unwrap().1,
        &["Earlier state", "4 partitions offline"],
    );
    shows(&client, "period=1-2", &["not cover the chosen period"]);
    shows(&client, &format!("period=0-{}", i64::MAX), &["peak 4"]);
    client.get("/?period=2-1").assert(400, "Invalid 'period'");
}

/// The sum of the partitions that the lines of a view have taken offline.
fn offline_in_lines(client: &Client, query: &str) -> usize {
    let page = client.get(&format!("/?{query}")).body;
    let (_, table) = page.split_once("<table").unwrap();

    let before_effects = table.split(" partitions offline");
    let numbers = before_effects.filter_map(|text| text.rsplit([' ', '>']).next());
    numbers
        .filter_map(|number| number.replace(',', "").parse::<usize>().ok())
        .sum()
}

#[test]
fn graph_has_the_peak_of_a_burst_and_the_feed_a_topic_that_lived_within_it() {
    let (kraftd, client) = start("");
    let heartbeat = add_broker(&kraftd, "a");
    for thousand in 0..4 {
        create(
            &kraftd,
            (0..1_000).map(|number| format!("t{thousand}-{number}")),
        );
    }
    client.await_text("/", "8,000 partitions online");

    kraftd.call(1, &heartbeat.clone().with_want_fence(true));
    client.await_text("/", "8,000 offline, 1 broker down");
    // The node keeps only 2,000 single changes, but its lines count them all.
    for query in ["view=changes", "view=changes&broker=7"] {
        assert_eq!(offline_in_lines(&client, query), 8_000, "{query}");
    }
    let status = program::output(&["status", kraftd.node.root(), "--all"]).out;
    assert!(status.contains("\n    t3-999: 0-1 (offline)\n"));
    assert!(status.lines().all(|line| line.len() < 500));

    kraftd.call(1, &heartbeat);
    create(&kraftd, ["brief"]);
    let names = vec![StrBytes::from("brief").into()];
    let deletion = m::DeleteTopicsRequest::default().with_topic_names(names);
    assert_eq!(
        kraftd.call(5, &deletion.with_timeout_ms(60_000)).responses[0].error_code,
        0
    );

    client.await_text("/", "8,000 partitions online");
    shows(
        &client,
        "period=all",
        &["offline peak 8,000", "broker 7 was down "],
    );
    client.await_text("/api/v1/status", "topics/byName/brief");
}

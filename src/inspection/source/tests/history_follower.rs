//! What a node keeps of the changes in its log.

use std::path::Path;
use std::sync::Arc;

use arc_swap::ArcSwap;
use kraftd_core::controller::configs::min_isr::MinIsrDefaults;
use kraftd_core::image::{Image, configs};
use kraftd_core::node::PublishedState;
use kraftd_core::records::batch::BatchBuilder;
use kraftd_core::records::{
    BrokerRegistrationChangeRecord, ConfigRecord, PartitionChangeRecord, PartitionRecord, Record,
    RegisterBrokerRecord, RemoveTopicRecord, TopicRecord,
};
use kraftd_core::types::{Epoch, Offset, SplitMix, Timestamp, Uuid};
use kraftd_diagnosis::facts::series::SeriesRecorder;
use kraftd_diagnosis::{Counts, CountsRecorder};
use kraftd_storage::copy::CopiedSegment;

use crate::inspection::history::causes::Causes;
use crate::inspection::history::feed::{Event, Feed};
use crate::inspection::history::filter::Filter;
use crate::inspection::history::tests::derive::{RandomLog, batch_at};
use crate::inspection::source::history_follower::HistoryFollower;
use crate::inspection::source::live::Live;
use crate::inspection::source::past::Start;
use crate::inspection::source::recent::EVENTS_MAX;

/// Follows the log in `dir`, as a node does that has started without a snapshot.
pub(in crate::inspection::source) fn follow(
    dir: &Path,
    published: &PublishedState,
) -> (HistoryFollower, Live) {
    let shared = Arc::new(ArcSwap::from_pointee(published.clone()));
    let live = Live::new(shared, dir.to_path_buf());
    let start = Start {
        offset: Offset::ZERO,
        time: Timestamp(0),
    };

    let mut follower = HistoryFollower::new(Image::empty(), start, None);
    while follower.position() < published.end {
        let before = follower.position();
        follower
            .step(&live, published, live.recent(), None)
            .unwrap();
        assert!(follower.position() > before);
    }
    (follower, live)
}

/// Writes batches that are 10 s apart. Returns the node that has followed them, and all events.
fn follow_batches(batches: &[Vec<Record>]) -> (Live, Vec<Event>) {
    follow_at_intervals(10_000, batches)
}

fn follow_at_intervals(ms: i64, batches: &[Vec<Record>]) -> (Live, Vec<Event>) {
    let dir = tempfile::tempdir().unwrap();
    let mut segment = CopiedSegment::create(dir.path(), Offset::ZERO).unwrap();
    let mut feed = Feed::new(Image::empty(), Offset::ZERO, Offset::ZERO, false);
    let mut events = Vec::new();

    for (number, records) in (1..).zip(batches) {
        let mut builder = BatchBuilder::data(feed.end(), Epoch(1), Timestamp(number * ms));
        for record in records {
            builder.push(None, Some(&record.clone().at(0).encode().unwrap()));
        }
        let batch = builder.build();
        segment.append(batch.bytes()).unwrap();
        feed.apply(&batch, &mut events);
    }

    let published = PublishedState {
        image: feed.image().clone(),
        end: feed.end(),
        ..PublishedState::empty()
    };
    let (_, live) = follow(dir.path(), &published);
    (live, events)
}

fn topic_id(number: u32) -> Uuid {
    Uuid::from_u128(1_000 + u128::from(number))
}

/// A topic on the brokers 1 to 3. Broker 1 leads every second partition.
fn topic(number: u32, partitions: i32) -> Vec<Record> {
    let creation = TopicRecord {
        name: format!("t{number}"),
        topic_id: topic_id(number),
        ..Default::default()
    };
    let partitions = (0..partitions).map(|partition_id| {
        Record::from(PartitionRecord {
            partition_id,
            topic_id: topic_id(number),
            replicas: vec![1, 2, 3],
            isr: vec![1, 2, 3],
            leader: 1 + partition_id % 2,
            leader_epoch: 0,
            partition_epoch: 0,
            ..Default::default()
        })
    });
    let head = [creation.into(), config(number, 1)];
    head.into_iter().chain(partitions).collect()
}

fn config(topic: u32, value: u32) -> Record {
    Record::from(ConfigRecord {
        resource_type: configs::TOPIC,
        resource_name: format!("t{topic}"),
        name: "retention.ms".to_owned(),
        value: Some(value.to_string()),
        ..Default::default()
    })
}

fn change(partition_id: i32) -> PartitionChangeRecord {
    PartitionChangeRecord {
        partition_id,
        topic_id: topic_id(0),
        ..Default::default()
    }
}

fn kept_lines(live: &Live) -> Vec<String> {
    let lines = live.recent().lines();
    lines.iter().map(|line| line.sentence.to_string()).collect()
}

#[test]
fn lines_count_the_changes_whose_events_are_displaced() {
    const PARTITIONS: i32 = 3_000;
    let broker = RegisterBrokerRecord {
        broker_id: 1,
        fenced: false,
        ..Default::default()
    };
    let fencing = BrokerRegistrationChangeRecord {
        broker_id: 1,
        fenced: 1,
        ..Default::default()
    };
    let each = |record: fn(i32) -> PartitionChangeRecord| {
        Vec::from_iter((0..PARTITIONS).map(|index| Record::from(record(index))))
    };

    let mut failure = each(|index| PartitionChangeRecord {
        isr: Some(vec![2, 3]),
        leader: if index % 2 == 0 { 2 } else { -2 },
        ..change(index)
    });
    failure.push(fencing.into());
    let outage = each(|index| PartitionChangeRecord {
        leader: -1,
        ..change(index)
    });
    let recovery = each(|index| PartitionChangeRecord {
        leader: if index == 7 { 1 } else { 2 },
        isr: (index == 7).then(|| vec![1]),
        leader_recovery_state: if index == 7 { 1 } else { -1 },
        ..change(index)
    });
    let epoch_bumps = each(change);

    let batches = [
        vec![broker.into()],
        topic(0, PARTITIONS),
        failure,
        outage,
        recovery,
        epoch_bumps,
    ];
    let (live, all_events) = follow_batches(&batches);

    let expected = [
        "broker 1 fenced: 1,500 leaders moved, 3,000 ISR shrinks",
        "t0: 3,000 partitions offline",
        "t0: 3,000 leaders elected, 1 unclean election",
    ];
    assert_eq!(kept_lines(&live)[2..], expected);

    let lines = live.recent().lines();
    let of_all_events = Causes::lines(&Filter::ALL, &all_events);
    let lines = Vec::from_iter(lines.iter().map(Arc::as_ref).cloned());
    assert_eq!(lines, of_all_events);

    let (events, is_complete) = live.recent().after(Offset(-1));
    assert!(!is_complete && events.len() <= EVENTS_MAX + 4);
}

#[test]
fn line_of_a_broker_has_all_slices_of_its_change() {
    let broker = RegisterBrokerRecord {
        broker_id: 3,
        fenced: false,
        ..Default::default()
    };
    let fenced = |fenced| {
        Record::from(BrokerRegistrationChangeRecord {
            broker_id: 3,
            fenced,
            ..Default::default()
        })
    };
    let slice = |indexes: std::ops::Range<i32>, leader| {
        let changes = indexes.map(|index| PartitionChangeRecord {
            leader,
            ..change(index)
        });
        Vec::from_iter(changes.map(Record::from))
    };

    // Each change takes longer than a line without a cause lasts.
    let batches = [
        vec![broker.into()],
        topic(0, 6_010),
        slice(0..2_000, -1),
        slice(2_000..4_000, -1),
        slice(4_000..6_000, -1),
        [slice(6_000..6_010, -1), vec![fenced(1)]].concat(),
        [vec![fenced(-1)], slice(0..2_000, 3)].concat(),
        slice(2_000..4_000, 3),
        slice(4_000..6_010, 3),
    ];
    let (live, _) = follow_at_intervals(1_500, &batches);

    let expected = [
        "broker 3 fenced: 6,010 partitions offline",
        "broker 3 unfenced: 6,010 leaders elected",
    ];
    assert_eq!(kept_lines(&live)[2..], expected);
}

#[test]
fn records_that_change_nothing_displace_no_event() {
    let deletion = RemoveTopicRecord {
        topic_id: topic_id(1),
        ..Default::default()
    };
    let unchanged_configs = vec![config(0, 1); 5_000];
    let batches = [
        topic(0, 1),
        topic(1, 1),
        vec![deletion.into()],
        unchanged_configs,
    ];
    let (live, all_events) = follow_batches(&batches);

    let (events, is_complete) = live.recent().after(Offset(-1));
    let lines = events.iter().map(|event| event.line());
    assert!(lines.eq(all_events.iter().map(Event::line)));
    assert!(is_complete);
}

#[test]
fn newest_topics_keep_their_events() {
    let topics = Vec::from_iter((0..2_500).flat_map(|number| topic(number, 2)));
    let (live, all_events) = follow_batches(&[topics]);

    let events = live.recent().without_partitions();
    let newest = &all_events[all_events.len() - events.len()..];
    let lines = events.iter().map(|event| event.line());
    assert!(lines.eq(newest.iter().map(Event::line)));
    // Each topic has a config, which is an event of another kind.
    assert_eq!(live.recent().newest().len(), 2 * EVENTS_MAX);
    // The last line is still open, and so is not in its ring.
    assert_eq!(kept_lines(&live).len(), EVENTS_MAX + 1);
}

#[test]
fn history_of_random_logs_does_not_depend_on_the_images_that_the_node_publishes() {
    for seed in 0..60 {
        let mut log = RandomLog(SplitMix::new(seed));
        let dir = tempfile::tempdir().unwrap();
        let mut segment = CopiedSegment::create(dir.path(), Offset::ZERO).unwrap();
        let (mut follower, live) = follow(dir.path(), &PublishedState::empty());

        // These replay every record.
        let mut feed = Feed::new(Image::empty(), Offset::ZERO, Offset::ZERO, false);
        let mut series = SeriesRecorder::new(feed.image(), Offset::ZERO, Timestamp(0), None);
        let mut expected = Vec::new();

        for _ in 0..40 {
            let min_isr = log.pick(&[None, None, None, None, Some(2)]);
            series.assume_min_isr(min_isr);
            for _ in 0..log.pick(&[1, 2, 4]) {
                let batch = batch_at(feed.end(), &log.groups(feed.image()).concat());
                segment.append(batch.bytes()).unwrap();
                expected.extend(feed.apply_beside(&batch, None, &mut series));
                series.end_batch(feed.image(), &batch);
            }

            let published = PublishedState {
                image: feed.image().without_open_transaction().clone(),
                end: feed.end(),
                has_open_transaction: feed.image().open_transaction().is_some(),
                ..PublishedState::empty()
            };
            follower
                .step(&live, &published, live.recent(), min_isr)
                .unwrap();
        }

        let (events, is_complete) = live.recent().after(Offset(-1));
        assert!(is_complete);
        let lines = Vec::from_iter(events.iter().map(|event| event.line()));
        assert_eq!(
            lines,
            Vec::from_iter(expected.iter().map(Event::line)),
            "seed {seed}"
        );
        assert_eq!(
            format!("{:?}", follower.series()),
            format!("{:?}", series.series),
            "seed {seed}"
        );
    }
}

/// Updates `counts` for `image`, and compares them with new ones.
#[track_caller]
fn assert_counts_of(counts: &mut Counts, image: &Image) {
    let mut expected = Counts::default();
    expected.update(image, MinIsrDefaults::new(image, None));
    counts.update(image, MinIsrDefaults::new(image, None));
    assert!(*counts == expected);
}

#[test]
fn recorded_counts_of_random_logs_equal_new_ones() {
    let mut continued_count = 0;
    for seed in 0..60 {
        let mut log = RandomLog(SplitMix::new(seed));
        let mut feed = Feed::new(Image::empty(), Offset::ZERO, Offset::ZERO, false);
        let mut counts = Counts::default();

        for _ in 0..40 {
            let groups = log.groups(feed.image()).into_iter();
            for records in groups.filter(|records| !records.is_empty()) {
                let mut recorder = CountsRecorder::new(counts, feed.image());
                feed.apply_beside(&batch_at(feed.end(), &records), None, &mut recorder);
                counts = recorder.finish(feed.image());

                let has_change = records
                    .iter()
                    .any(|it| matches!(it, Record::PartitionChange(_)));
                continued_count += usize::from(has_change && counts.image().topic_count() > 0);
                assert_counts_of(&mut counts, feed.image().without_open_transaction());
            }
        }
    }
    assert!(continued_count > 50, "{continued_count}");
}

#[test]
fn counts_follow_a_burst_and_keep_no_old_image() {
    const PARTITIONS: i32 = 3_000;
    let dir = tempfile::tempdir().unwrap();
    let mut segment = CopiedSegment::create(dir.path(), Offset::ZERO).unwrap();
    let (mut follower, live) = follow(dir.path(), &PublishedState::empty());
    let mut node = Feed::new(Image::empty(), Offset::ZERO, Offset::ZERO, false);

    let with_isr = |isr: &[i32]| {
        Vec::from_iter((0..PARTITIONS).map(|index| {
            Record::from(PartitionChangeRecord {
                isr: Some(isr.to_vec()),
                leader: isr[0],
                ..change(index)
            })
        }))
    };
    let steps = [
        (vec![topic(0, PARTITIONS)], false),
        (vec![with_isr(&[2, 3])], true),
        (vec![with_isr(&[3]), with_isr(&[1, 2, 3])], true),
        (vec![with_isr(&[1]), topic(1, 1)], false),
    ];
    for (batches, are_counts_kept) in steps {
        for records in batches {
            let batch = batch_at(node.end(), &records);
            segment.append(batch.bytes()).unwrap();
            node.apply(&batch, &mut Vec::new());
        }
        let published = PublishedState {
            image: node.image().clone(),
            end: node.end(),
            ..PublishedState::empty()
        };
        follower
            .step(&live, &published, live.recent(), None)
            .unwrap();

        let expected_image = if are_counts_kept {
            published.image
        } else {
            Image::empty()
        };
        assert!(*follower.counts.image() == expected_image);
        assert_counts_of(Arc::make_mut(&mut follower.counts), node.image());
    }
}

//! The directories of clusters that have very many objects of one kind.
//!
//! Each begins with the small cluster of the benchmarks' generator, whose broker 103 is then
//! fenced. The objects of the shape follow in the log, or are in a snapshot.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use kraftd::inspection::source::past::{self, At};
use kraftd_core::image::{Image, configs};
use kraftd_core::records::batch::BatchBuilder;
use kraftd_core::records::{
    BrokerRegistrationChangeRecord, ControlRecord, PartitionChangeRecord, PartitionRecord, Record,
    TopicRecord, VersionedRecord,
};
use kraftd_core::types::features::MetadataVersion;
use kraftd_core::types::{Epoch, NodeId, Offset, OffsetAndEpoch, SplitMix, Timestamp, Uuid};
use kraftd_harness::growth::cluster::{self, FIRST_BROKER, config, user};
use kraftd_storage::snapshot::{self, SnapshotFile, SnapshotWriter};
use kraftd_storage::{directory, listing};

/// The brokers and the partitions that each cluster begins with.
pub(super) const BROKERS: i32 = 30;
pub(super) const PARTITIONS: i32 = 2_000;
/// The topic that rows ask about. Where a shape has a large resource, it is this one.
pub(super) const TOPIC: &str = "orders";
const DOWN: i32 = 103;
const EPOCH: Epoch = Epoch(1);
const BATCH_RECORDS_MAX: usize = 2_000;

pub(super) struct Shape {
    pub(super) name: &'static str,
    /// The usual number of objects.
    pub(super) size: i32,
    add: fn(&mut Log, i32) -> Result<()>,
}

const fn shape(name: &'static str, size: i32, add: fn(&mut Log, i32) -> Result<()>) -> Shape {
    Shape { name, size, add }
}

pub(super) const SHAPES: &[Shape] = &[
    shape("topics", 3_000, topics),
    shape("partitions", 10_000, |log, size| {
        log.add_topic(TOPIC, size).map(drop)
    }),
    shape("configs", 5_000, many_configs),
    shape("ACLs of one resource", 5_000, |log, size| {
        acls(log, size, |_| TOPIC.to_owned())
    }),
    shape("ACLs of many resources", 5_000, |log, size| {
        acls(log, size, cluster::topic)
    }),
    shape("quotas", 5_000, |log, size| {
        (0..size).try_for_each(|number| log.add(cluster::quota(number)))
    }),
    shape("users", 3_000, users),
    shape("brokers", 100, brokers),
    shape("reassignments", 2_000, reassignments),
    shape("offline partitions", 3_000, offline_partitions),
    shape("snapshots", 10, snapshots),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Log,
    Snapshot,
}

impl Place {
    pub(super) const ALL: [Self; 2] = [Self::Log, Self::Snapshot];
}

/// Adds a shape to the generated log directory `dir`.
pub(super) fn write(dir: &Path, shape: &Shape, size: i32, place: Place) -> Result<()> {
    let mut log = Log::open(dir)?;
    (shape.add)(&mut log, size)?;
    if log.image.topic_by_name(TOPIC).is_none() {
        log.add_topic(TOPIC, 10)?;
    }
    log.fence()?;

    if place == Place::Snapshot {
        let older = listing::list(&log.dir)?;
        log.take_snapshot()?;
        // Only this shape has a history of snapshots.
        if shape.name != "snapshots" {
            for base in older.segment_bases {
                fs::remove_file(segment_path(&log.dir, base))?;
            }
            for id in older.checkpoints {
                fs::remove_file(snapshot::path(&log.dir, id))?;
            }
        }
    }
    log.add(config(configs::TOPIC, TOPIC, "segment.ms", "60000"))?;
    log.end_batch()
}

/// Each topic gets a `min.insync.replicas` after its creation, as from a script.
fn topics(log: &mut Log, size: i32) -> Result<()> {
    let name = |number| format!("topic-{number}");
    for number in 0..size {
        log.add_topic(&name(number), 1)?;
    }
    log.end_batch()?;
    (0..size).try_for_each(|at| {
        log.add(config(
            configs::TOPIC,
            &name(at),
            "min.insync.replicas",
            "2",
        ))
    })
}

/// Half are those of groups, and half are changes of one config.
fn many_configs(log: &mut Log, size: i32) -> Result<()> {
    const GROUP: i8 = 32;

    log.add_topic(TOPIC, 10)?;
    for number in 0..size / 2 {
        log.add(config(
            GROUP,
            &user(number),
            "consumer.session.timeout.ms",
            "50000",
        ))?;
        let retention = (86_400_000 + number).to_string();
        log.add(config(configs::TOPIC, TOPIC, "retention.ms", &retention))?;
    }
    Ok(())
}

fn acls(log: &mut Log, size: i32, topic: fn(i32) -> String) -> Result<()> {
    (0..size).try_for_each(|number| {
        let id = log.rng.uuid();
        log.add(cluster::acl(&topic(number), &user(number)).record(id))
    })
}

fn users(log: &mut Log, size: i32) -> Result<()> {
    for number in 0..size {
        for record in cluster::credentials(&user(number), log.rng.uuid()) {
            log.add(record)?;
        }
    }
    Ok(())
}

/// Each broker has about 30 replicas.
fn brokers(log: &mut Log, size: i32) -> Result<()> {
    for id in FIRST_BROKER + BROKERS..FIRST_BROKER + size {
        log.add(cluster::broker(id))?;
    }
    (0..size).try_for_each(|number| log.add_topic(&format!("topic-{number}"), 10).map(drop))
}

/// Each partition of a large topic gets a new replica, with a throttle. Some wait for the broker
/// that is down.
fn reassignments(log: &mut Log, size: i32) -> Result<()> {
    let topic_id = log.add_topic(TOPIC, size)?;
    let mut throttled = Vec::new();
    for (partition_id, first) in (0..size).zip(log.placed - size..) {
        let replicas = log.replicas(first, 4);
        throttled.push(format!("{partition_id}:{}", replicas[3]));
        log.add(PartitionChangeRecord {
            partition_id,
            topic_id,
            adding_replicas: Some(vec![replicas[3]]),
            removing_replicas: Some(vec![replicas[2]]),
            directories: Some(log.directories(&replicas)),
            replicas: Some(replicas),
            ..Default::default()
        })?;
    }

    // Kafka limits a value to 32,767 bytes.
    throttled.truncate(3_000);
    let key = "follower.replication.throttled.replicas";
    log.add(config(configs::TOPIC, TOPIC, key, &throttled.join(",")))?;
    (FIRST_BROKER..FIRST_BROKER + BROKERS).try_for_each(|id| {
        let key = "follower.replication.throttled.rate";
        log.add(config(configs::BROKER, &id.to_string(), key, "1000000"))
    })
}

/// Half of them are in one topic, and the others in topics of their own.
fn offline_partitions(log: &mut Log, size: i32) -> Result<()> {
    let names = (0..size / 2).map(|number| (format!("topic-{number}"), 1));
    for (name, partitions) in names.chain([(TOPIC.to_owned(), size / 2)]) {
        log.add_topic_on(&name, vec![vec![DOWN]; partitions as usize])?;
    }
    Ok(())
}

fn snapshots(log: &mut Log, size: i32) -> Result<()> {
    (0..size).try_for_each(|number| {
        log.add_topic(&format!("topic-{number}"), 1)?;
        log.take_snapshot()
    })
}

fn segment_path(dir: &Path, base: Offset) -> PathBuf {
    dir.join(format!("{:020}.log", base.0))
}

/// The end of a metadata log, with the image there.
struct Log {
    dir: PathBuf,
    segment: File,
    image: Image,
    end: Offset,
    open_batch: Vec<VersionedRecord>,
    /// The records about the voters, which each snapshot has.
    control: Vec<ControlRecord>,
    time: Timestamp,
    rng: SplitMix,
    /// The number of partitions that were placed. The next one begins at the next broker.
    placed: i32,
}

impl Log {
    fn open(root: &Path) -> Result<Self> {
        let past = past::load(root, At::NEWEST, &mut |_, _| ())?;
        let dir = root.join(directory::PARTITION_DIR);
        let files = listing::list(&dir)?;
        let end = past.provenance.offset.next();

        // The directory then looks like that of a Java node which has crashed.
        for entry in fs::read_dir(&dir)? {
            let path = entry?.path();
            let is_derived = ["index", "snapshot", "kraftd-commit"]
                .map(|end| path.to_string_lossy().ends_with(end));
            if is_derived.contains(&true) {
                fs::remove_file(path)?;
            }
        }

        let newest = files.checkpoints.into_iter().max();
        let checkpoint = SnapshotFile::open(&snapshot::path(&dir, newest.context("no snapshot")?))?;
        let mut control = Vec::new();
        for batch in checkpoint.batches() {
            let batch = batch?;
            for record in batch.records().filter(|_| batch.is_control()) {
                let record = record?;
                control.push(ControlRecord::decode(
                    record.key.as_ref(),
                    record.value.as_ref(),
                )?);
            }
        }
        // The writer adds the header and the footer.
        control.remove(0);
        control.pop();

        Ok(Self {
            segment: File::create(segment_path(&dir, end))?,
            dir,
            image: past.image,
            end,
            open_batch: Vec::new(),
            control,
            // `status` and the page look at the last half hour.
            time: Timestamp(jiff::Timestamp::now().as_millisecond()),
            rng: SplitMix::new(2),
            placed: 0,
        })
    }

    fn add(&mut self, record: impl Into<Record>) -> Result<()> {
        let record = record.into();
        let level = MetadataVersion::LATEST_PRODUCTION;
        let version = match &record {
            Record::RegisterBroker(_) => level.register_broker_record_version(),
            Record::Partition(_) => level.partition_record_version(),
            Record::PartitionChange(_) => level.partition_change_record_version(),
            _ => 0,
        };

        let offset = self.end.plus(self.open_batch.len() as i64);
        self.image.replay(&record, offset)?;
        // The records of a new topic are in one batch.
        let continues_topic = matches!(record, Record::Partition(_));
        if self.open_batch.len() >= BATCH_RECORDS_MAX && !continues_topic {
            self.end_batch()?;
        }
        self.open_batch.push(record.at(version));
        Ok(())
    }

    fn end_batch(&mut self) -> Result<()> {
        if self.open_batch.is_empty() {
            return Ok(());
        }

        self.time.0 += 1;
        let mut builder = BatchBuilder::data(self.end, EPOCH, self.time);
        for record in self.open_batch.drain(..) {
            builder.push_record(&record)?;
        }
        self.end = builder.next_offset();
        Ok(self.segment.write_all(builder.build().bytes())?)
    }

    /// Writes a snapshot, and begins a new segment.
    fn take_snapshot(&mut self) -> Result<()> {
        self.end_batch()?;
        let id = OffsetAndEpoch {
            offset: self.end,
            epoch: EPOCH,
        };

        let mut records = Vec::new();
        self.image.emit(&mut |record| records.push(record));
        let mut writer =
            SnapshotWriter::create(&self.dir, id, self.time, self.time, &self.control)?;
        for batch in records.chunks(BATCH_RECORDS_MAX) {
            batch.iter().try_for_each(|record| writer.push(record))?;
            writer.end_batch()?;
        }
        writer.finish()?;

        self.segment = File::create(segment_path(&self.dir, self.end))?;
        Ok(())
    }

    /// Neighbouring brokers, which are in different racks.
    fn replicas(&self, first: i32, count: i32) -> Vec<i32> {
        let brokers = self.image.brokers().len() as i32;
        Vec::from_iter((first..first + count).map(|place| FIRST_BROKER + place % brokers))
    }

    fn directories(&self, replicas: &[i32]) -> Vec<Uuid> {
        let brokers = replicas
            .iter()
            .filter_map(|id| self.image.broker(NodeId(*id)));
        brokers.map(|broker| broker.directories[0]).collect()
    }

    fn add_topic(&mut self, name: &str, partitions: i32) -> Result<Uuid> {
        let first = self.placed;
        self.placed += partitions;
        let assignment = Vec::from_iter((first..self.placed).map(|place| self.replicas(place, 3)));
        self.add_topic_on(name, assignment)
    }

    fn add_topic_on(&mut self, name: &str, assignment: Vec<Vec<i32>>) -> Result<Uuid> {
        // A request adds at most this many partitions.
        const REQUEST_PARTITIONS_MAX: i32 = 10_000;

        let topic_id = self.rng.uuid();
        self.add(TopicRecord {
            name: name.to_owned(),
            topic_id,
            ..Default::default()
        })?;
        for (partition_id, replicas) in (0..).zip(assignment) {
            // The small cluster of this shape must have such requests too.
            if partition_id > 0 && partition_id % (REQUEST_PARTITIONS_MAX / 10) == 0 {
                self.end_batch()?;
            }
            self.add(PartitionRecord {
                partition_id,
                topic_id,
                leader: replicas[0],
                leader_epoch: 0,
                partition_epoch: 0,
                directories: self.directories(&replicas),
                isr: replicas.clone(),
                replicas,
                ..Default::default()
            })?;
        }
        Ok(topic_id)
    }

    fn fence(&mut self) -> Result<()> {
        self.end_batch()?;
        let image = self.image.clone();
        for found in image
            .partitions()
            .filter(|found| found.state.has_replica(DOWN))
        {
            let mut others = found.state.isr().to_vec();
            others.retain(|id| *id != DOWN);

            let mut change = PartitionChangeRecord {
                partition_id: found.index.0,
                topic_id: found.topic.id(),
                ..Default::default()
            };
            if found.state.leader() == DOWN {
                change.leader = others.first().copied().unwrap_or(NodeId::NONE.0);
            }
            change.isr = Some(others).filter(|isr| !isr.is_empty());
            self.add(change)?;
        }
        self.add(BrokerRegistrationChangeRecord {
            broker_id: DOWN,
            broker_epoch: DOWN.into(),
            fenced: 1,
            ..Default::default()
        })
    }
}

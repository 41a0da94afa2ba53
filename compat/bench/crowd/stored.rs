//! What the mocks must know about their cluster, from the newest snapshot of a voter.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use foldhash::HashSet;
use kraftd_core::records::batch::Batch;
use kraftd_core::records::{Record, RegisterBrokerRecord, VersionedRecord};
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch, Uuid};
use kraftd_storage::directory::PARTITION_DIR;
use kraftd_storage::formats::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use kraftd_storage::snapshot::{self, SnapshotFile};

/// Partitions, by topic id and index.
pub(crate) type Partitions = HashSet<(Uuid, i32)>;

pub(crate) struct StoredCluster {
    pub(crate) id: String,
    pub(crate) snapshot: OffsetAndEpoch,
    pub(crate) brokers: Vec<RegisterBrokerRecord>,
    pub(crate) offline: Partitions,
    /// The number of replicas of the offline partitions.
    pub(crate) replicas: usize,
}

impl StoredCluster {
    pub(crate) fn read(dir: &Path) -> Result<Self> {
        let meta = MetaProperties::read(&dir.join(META_PROPERTIES_FILE))?;
        let id = meta.and_then(|meta| meta.cluster_id);
        let metadata_dir = dir.join(PARTITION_DIR);
        let mut cluster = Self {
            id: id.context("the directory is not formatted")?,
            snapshot: newest_snapshot(&metadata_dir)?,
            brokers: Vec::new(),
            offline: Partitions::default(),
            replicas: 0,
        };

        let file = SnapshotFile::open(&snapshot::path(&metadata_dir, cluster.snapshot))?;
        for batch in file.batches() {
            for_each_record(&batch?, |record| match record {
                Record::RegisterBroker(broker) => cluster.brokers.push(broker),
                Record::Partition(partition) if partition.leader < 0 => {
                    let key = (partition.topic_id, partition.partition_id);
                    cluster.offline.insert(key);
                    cluster.replicas += partition.replicas.len();
                }
                _ => {}
            })?;
        }
        Ok(cluster)
    }
}

fn newest_snapshot(metadata_dir: &Path) -> Result<OffsetAndEpoch> {
    let ids = fs::read_dir(metadata_dir)?.flatten().filter_map(|entry| {
        let name = entry.file_name().into_string().ok()?;
        let (offset, epoch) = name.strip_suffix(".checkpoint")?.split_once('-')?;
        Some(OffsetAndEpoch {
            offset: Offset(offset.parse().ok()?),
            epoch: Epoch(epoch.parse().ok()?),
        })
    });
    ids.max_by_key(|id| id.offset).context("no snapshot")
}

/// Decodes the metadata records of a batch.
pub(crate) fn for_each_record(batch: &Batch, mut visit: impl FnMut(Record)) -> Result<()> {
    if batch.is_control() {
        return Ok(());
    }
    for record in batch.records() {
        let value = record?.value.unwrap_or_default();
        visit(VersionedRecord::decode(&value)?.record);
    }
    Ok(())
}

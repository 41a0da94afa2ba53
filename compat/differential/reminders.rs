//! What kraftd writes beyond Java's records, so that the brokers end up with the same metadata.

use kraftd_core::image::{Image, configs};
use kraftd_core::records::{ConfigRecord, PartitionChangeRecord, Record};
use kraftd_core::types::PartitionId;
use kraftd_core::types::ids::DIR_UNASSIGNED;
use kraftd_harness::differential::requests::Request;

use super::side::Logged;

/// The records that kraftd must write where Java has written these. `image` is the state before.
pub(super) fn added_to(java: &[Logged], request: &Request, image: &Image) -> Vec<Logged> {
    let (mut all, mut removals) = (java.to_vec(), Vec::new());
    for Logged { offset, record } in &mut all {
        match &mut record.record {
            Record::RemoveTopic(removed) => {
                let topic = image.topic_by_id(removed.topic_id).expect("a known topic");
                for (key, _) in topic
                    .config()
                    .into_iter()
                    .flat_map(|settings| settings.iter())
                {
                    let removal = ConfigRecord {
                        resource_type: configs::TOPIC,
                        resource_name: topic.name().to_owned(),
                        name: key.to_owned(),
                        value: None,
                        ..ConfigRecord::default()
                    };
                    let (offset, record) = (*offset, Record::Config(removal).at(0));
                    removals.push(Logged { offset, record });
                }
            }
            Record::PartitionChange(change) if matches!(request, Request::AlterPartition(_)) => {
                repeat_directories(change, image);
            }
            _ => {}
        }
    }
    [all, removals].concat()
}

fn repeat_directories(change: &mut PartitionChangeRecord, image: &Image) {
    let found = image.partition(change.topic_id, PartitionId(change.partition_id));
    let old = found.expect("a known partition").state;
    let mut joining = change
        .isr
        .iter()
        .flatten()
        .filter(|id| !old.isr().contains(id));
    if joining.any(|id| old.directory_of(*id) == Some(DIR_UNASSIGNED)) {
        change
            .directories
            .get_or_insert_with(|| old.directories().to_vec());
    }
}

//! After each committed batch, the leader of every partition is in its ISR, registered and not
//! fenced. A fenced broker is in no ISR, except as its last member. A model broker leads no
//! partition in a directory that the controller knows to have failed.

use kraftd_core::image::{FoundPartition, Image};
use kraftd_core::types::NodeId;
use kraftd_harness::random_requests::SPARED;

pub(crate) fn holds(image: &Image) {
    let is_unfenced = |id: i32| image.broker(NodeId(id)).is_some_and(|it| !it.fenced);
    for FoundPartition {
        topic,
        index,
        state: partition,
    } in image.partitions()
    {
        let (leader, isr, name) = (partition.leader(), partition.isr(), topic.name());
        invariant!(
            leader < 0 || (isr.contains(&leader) && is_unfenced(leader)),
            "{leader} leads {name}-{index} with the ISR {isr:?}: {:?}",
            image.broker(NodeId(leader))
        );
        let directory = partition
            .directory_of(leader)
            .filter(|_| name.starts_with(SPARED));
        let broker = image.broker(NodeId(leader));
        invariant!(
            broker
                .zip(directory)
                .is_none_or(|(it, directory)| it.has_online_dir(directory)),
            "{leader} leads {name}-{index} in a failed directory: {partition:?}"
        );
        invariant!(
            isr.len() <= 1 || isr.iter().all(|id| is_unfenced(*id)),
            "{name}-{index} has a fenced broker in the ISR {isr:?}"
        );
    }
}

//! What a new leader does before it handles requests: it writes the activation records and, after a
//! loss of metadata, the epoch bump. The epoch bump skips the partition epochs and producer ids
//! that the lost records may have used.
//!
//! The epoch bump has a record for each partition, so the leader writes it in pieces and handles
//! other events in between. It accepts no controller request before the last piece. The log shows
//! whether an epoch bump is unfinished (`image::epoch_bump`), and the next leader then writes it
//! again.

use crate::controller::configs::min_isr::MinIsrDefaults;
use crate::controller::protections::ProtectionPolicy;
use crate::controller::{SoftState, View};
use crate::image::epoch_bump::{self};
use crate::node::load::replayer::NodeImage;
use crate::records::VersionedRecord;
use crate::types::time::iso_time;
use crate::types::{Epoch, SplitMix};

/// The fixed inputs that this node needs each time it becomes the active controller.
pub(in crate::node) struct Activation {
    /// The records that the first active controller of an empty log writes.
    pub(in crate::node) bootstrap_records: Vec<VersionedRecord>,
    /// The seed for the random decisions of the controller.
    pub(in crate::node) seed: u64,
}

impl Activation {
    /// Creates the unreplicated state, such as broker sessions, with which this node starts as the
    /// active controller of `epoch`.
    pub(super) fn new_soft_state(&self, view: &View<'_>, epoch: Epoch) -> Box<SoftState> {
        // Mix the epoch into the seed, so that each leadership gets different but reproducible
        // random numbers.
        let seed = SplitMix::new(self.seed ^ u64::from(epoch.0.cast_unsigned())).next_u64();
        Box::new(SoftState::new(view.settings, view.image, view.now, seed))
    }
}

/// Returns whether this leader has to skip partition epochs and producer ids after a possible loss
/// of metadata, and logs why. `is_unproven` means that it leads without proof that it has all
/// committed records.
pub(super) fn check_epoch_bump_needed(working_image: &NodeImage, is_unproven: bool) -> bool {
    let is_unfinished = epoch_bump::is_unfinished(working_image.image());
    if is_unproven {
        tracing::warn!(
            "The quorum continues without proof that it has all committed metadata. Its newest \
             record is from {}. Producer ids and leader epochs skip ahead. If there were later \
             changes, they are lost: `kraftd recover` can restore them from a broker's copy of the \
             metadata log",
            iso_time(working_image.last_data_timestamp())
        );
    } else if is_unfinished {
        tracing::info!(
            "Skipping leader epochs after a metadata loss, because the previous active controller \
             did not finish doing so"
        );
    }
    is_unproven || is_unfinished
}

/// Logs that this node has become the active controller, and how its shutdown guard is configured.
pub(super) fn log_activation(view: &View<'_>, epoch: Epoch) {
    tracing::info!("This node is the active controller in epoch {epoch}");
    if let delay_ms @ 1.. = ProtectionPolicy::of(view).shutdown_guard_ms() {
        tracing::info!(
            "The shutdown guard delays an unsafe broker shutdown by up to {delay_ms} ms"
        );
        if MinIsrDefaults::new(view.image, view.settings.min_isr()).is_guessed() {
            tracing::warn!(
                "The shutdown guard assumes min.insync.replicas=1 for topics that do not set it: \
                 set min.insync.replicas to the brokers' value in this controller's \
                 server.properties, or dynamically as a cluster-wide default"
            );
        }
    }
}

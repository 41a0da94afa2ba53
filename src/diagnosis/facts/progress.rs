//! Describes how a follower is catching up, in text that `kraftd status`, `kraftd can-stop` and the
//! status page share.

use kraftd_core::image::Image;
use kraftd_core::types::NodeId;
use kraftd_core::types::format::{count, span};

use super::cluster::ClusterFacts;
use super::poller::FOLLOWER_STUCK_AFTER_MS;
use super::readings::Progress;

impl ClusterFacts {
    /// The replication progress of broker `id`. If `is_move` is true, it covers the replicas that
    /// reassignments add to the broker; otherwise it covers the broker's lagging replicas.
    /// Measurements from an earlier broker epoch are ignored.
    pub fn progress(&self, image: &Image, id: NodeId, is_move: bool) -> Option<&Progress> {
        let epoch = image.broker(id)?.epoch.0;
        let replication = self.brokers.get(&id)?.replication.value()?;
        replication
            .progress
            .iter()
            .find(|progress| progress.epoch == epoch && progress.is_move == is_move)
    }

    pub fn is_stuck(&self, image: &Image, id: NodeId, is_move: bool) -> bool {
        self.progress(image, id, is_move)
            .is_some_and(|progress| progress.is_stuck)
    }
}

/// Text for the user that says how far a follower is behind, how fast it replicates, and whether
/// waiting helps.
pub(crate) fn describe_progress(progress: &Progress) -> String {
    let idle_time = span(progress.idle_ms.unsigned_abs());
    if progress.lag == 0 && progress.is_stuck {
        return format!(
            "Broker {} has been caught up for {idle_time} without joining the ISR, so waiting does \
             not help. Its leaders may be failing to report the ISR to the controller.",
            progress.broker
        );
    }
    if progress.lag == 0 {
        return format!("Broker {} has all messages.", progress.broker);
    }

    let lag_text = format!(
        "Broker {} is about {} behind",
        progress.broker,
        count(progress.lag, "message")
    );
    if progress.is_stuck {
        return format!(
            "{lag_text}, and has replicated nothing for {idle_time}, so waiting does not help."
        );
    }
    // Only a throttled follower can be idle for this long without counting as stuck.
    if progress.copied == 0 && progress.idle_ms.unsigned_abs() >= FOLLOWER_STUCK_AFTER_MS {
        return format!(
            "{lag_text}, and has replicated nothing for {idle_time}, perhaps because of a throttle."
        );
    }
    if progress.copied == 0 {
        return format!("{lag_text}; its rate is not known yet.");
    }

    let messages_per_second = progress.copied.saturating_mul(1_000) / progress.span_ms.max(1);
    let rate_text = format!(
        "replicates {} a second",
        count(messages_per_second.max(1), "message")
    );
    match progress.left_ms() {
        Some(remaining_ms) => format!(
            "{lag_text}, and {rate_text}: it needs about {} more.",
            span(remaining_ms.max(2_000))
        ),
        None => format!("{lag_text}, and {rate_text}, but producers write as fast or faster."),
    }
}

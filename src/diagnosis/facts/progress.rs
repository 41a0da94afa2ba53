//! Describes how a follower catches up. `status`, `can-stop` and the status page share this text.

use kraftd_core::image::Image;
use kraftd_core::records::readings::Progress;
use kraftd_core::types::NodeId;
use kraftd_core::types::format::{count, span};

use super::cluster::ClusterFacts;
use super::meter::STUCK_MS;

impl ClusterFacts {
    /// The progress of a broker's lagging replicas or, with `is_move`, of the replicas that
    /// reassignments add to it. Measurements from an earlier registration do not count.
    pub fn progress(&self, image: &Image, id: i32, is_move: bool) -> Option<&Progress> {
        let epoch = image.broker(NodeId(id))?.epoch.0;
        let replication = self.brokers.get(&id)?.replication.value()?;
        replication
            .progress
            .iter()
            .find(|progress| progress.epoch == epoch && progress.is_move == is_move)
    }

    pub fn is_stuck(&self, image: &Image, id: i32, is_move: bool) -> bool {
        self.progress(image, id, is_move)
            .is_some_and(|progress| progress.is_stuck)
    }
}

/// Says how far a follower is behind, how fast it replicates, and whether waiting helps.
pub(crate) fn describe_progress(progress: &Progress) -> String {
    let idle = span(progress.idle_ms.unsigned_abs());
    if progress.lag == 0 && progress.is_stuck {
        return format!(
            "Broker {} has been caught up for {idle} without joining the ISR, so waiting does not \
             help. Its leaders may be failing to report the ISR to the controller.",
            progress.broker
        );
    }
    if progress.lag == 0 {
        return format!("Broker {} has all messages.", progress.broker);
    }

    let start = format!(
        "Broker {} is about {} behind",
        progress.broker,
        count(progress.lag, "message")
    );
    if progress.is_stuck {
        return format!(
            "{start}, and has replicated nothing for {idle}, so waiting does not help."
        );
    }
    // Only a throttled follower can be idle for this long without counting as stuck.
    if progress.copied == 0 && progress.idle_ms.unsigned_abs() >= STUCK_MS {
        return format!(
            "{start}, and has replicated nothing for {idle}, perhaps because of a throttle."
        );
    }
    if progress.copied == 0 {
        return format!("{start}; its rate is not known yet.");
    }

    let per_second = progress.copied.saturating_mul(1_000) / progress.span_ms.max(1);
    let rate = format!(
        "replicates {} a second",
        count(per_second.max(1), "message")
    );
    match progress.left_ms() {
        Some(ms) => format!(
            "{start}, and {rate}: it needs about {} more.",
            span(ms.max(2_000))
        ),
        None => format!("{start}, and {rate}, but producers write as fast or faster."),
    }
}

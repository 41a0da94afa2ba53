//! The progress of followers in words, which `status`, `can-stop` and the page share.

use kraftd_core::image::Image;
use kraftd_core::records::readings::Progress;
use kraftd_core::types::NodeId;
use kraftd_core::types::format::{count, span};

use super::cluster::ClusterFacts;
use super::meter::STUCK_MS;

impl ClusterFacts {
    /// Of the lagging replicas of a broker, or with `is_move` of its new ones.
    pub fn progress(&self, image: &Image, id: i32, is_move: bool) -> Option<&Progress> {
        let epoch = image.broker(NodeId(id))?.epoch.0;
        let mut all = self.brokers.get(&id)?.replication.value()?.progress.iter();
        all.find(|known| (known.epoch, known.is_move) == (epoch, is_move))
    }

    pub fn is_stuck(&self, image: &Image, id: i32, is_move: bool) -> bool {
        self.progress(image, id, is_move)
            .is_some_and(|progress| progress.is_stuck)
    }
}

pub(crate) fn sentence(progress: &Progress) -> String {
    let start = format!(
        "Broker {} is about {} behind",
        progress.broker,
        count(progress.lag, "message")
    );
    let idle = span(progress.idle_ms.unsigned_abs());
    let per_second = progress.copied.saturating_mul(1_000) / progress.span_ms.max(1);
    let rate = format!(
        "replicates {} a second",
        count(per_second.max(1), "message")
    );
    match progress.left_ms() {
        _ if progress.lag == 0 && progress.is_stuck => format!(
            "Broker {} has been caught up for {idle} without joining the ISR, so waiting does not \
             help. Its leaders may be failing to report the ISR to the controller.",
            progress.broker
        ),
        _ if progress.lag == 0 => format!("Broker {} has all messages.", progress.broker),
        _ if progress.is_stuck => {
            format!("{start}, and has replicated nothing for {idle}, so waiting does not help.")
        }
        _ if progress.copied == 0 && progress.idle_ms.unsigned_abs() >= STUCK_MS => {
            format!(
                "{start}, and has replicated nothing for {idle}, perhaps because of a throttle."
            )
        }
        _ if progress.copied == 0 => format!("{start}; its rate is not known yet."),
        Some(ms) => format!(
            "{start}, and {rate}: it needs about {} more.",
            span(ms.max(2_000))
        ),
        None => format!("{start}, and {rate}, but producers write as fast or faster."),
    }
}

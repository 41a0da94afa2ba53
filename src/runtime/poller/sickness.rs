//! An observer looks for sick brokers while the active controller does not.

use std::sync::{Arc, Weak};
use std::time::Duration;

use kraftd_core::controller::protections::BrokerMonitor;
use kraftd_diagnosis::Fact;
use kraftd_network::client::brokers::{Pool, Rounds};
use tokio::time::{Instant, sleep};

use crate::inspection::source::live::{Live, Sampled};

const PAUSE: Duration = Duration::from_secs(1);
/// The time between two warnings about brokers that cannot be queried.
const WARN_INTERVAL: Duration = Duration::from_secs(3_600);

/// Samples the brokers and publishes the diagnoses, until the node ends.
pub(super) async fn keep_looking(live: Weak<Live>, pool: impl Fn(&Live) -> Arc<Pool>) {
    let mut rounds = None;
    let mut next_warning = Instant::now();
    while let Some(live) = live.upgrade() {
        if !is_needed(&live) {
            rounds = None;
            live.set_sampled(Fact::default());
            sleep(PAUSE).await;
            continue;
        }

        let rounds =
            rounds.get_or_insert_with(|| Rounds::new(pool(&live), BrokerMonitor::SAMPLE_SIZE));
        let found = Sampled {
            diagnoses: rounds.next(|| live.published().image.clone()).await,
            stalled: rounds.stalled(),
        };

        let obstacle = rounds.take_obstacle();
        if let Some(why) = &obstacle
            && next_warning <= Instant::now()
        {
            next_warning = Instant::now() + WARN_INTERVAL;
            tracing::warn!(
                "Sick brokers may go unnoticed: {why}; see docs/observer.md#sick-brokers"
            );
        }
        live.set_sampled(Fact::new(found, obstacle));
    }
}

pub(super) fn is_needed(live: &Live) -> bool {
    let published = live.published();
    let quorum = live.quorum_facts(&live.status()).quorum;
    published.is_current && quorum.needs_local_sampling(&published.image)
}

//! Regularly finds the nodes whose credentials may be rejected at their next authentication, and
//! publishes them in this controller's report.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kraftd_core::types::NodeId;
use kraftd_core::types::credentials::CredentialReport;
use kraftd_core::types::format::{examples, form};
use kraftd_network::server::CredentialReview;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::inspection::source::live::Live;

/// The interval between two reviews. It is short, because a script may run `can-stop` right after
/// it has changed a password.
const REVIEW_INTERVAL: Duration = Duration::from_millis(500);

/// Repeats the review until the node ends.
pub(super) async fn keep_reviewing(live: Weak<Live>, mut review: CredentialReview) {
    let mut outdated = BTreeSet::new();
    while let Some(live) = live.upgrade() {
        let published = live.published();
        let reviewed = spawn_blocking(move || {
            let report = review.report(published.is_current.then_some(&published.image));
            (review, report)
        });
        let report;
        (review, report) = match reviewed.await {
            Ok(result) => result,
            Err(error) => {
                // Clear the last report, which would otherwise keep saying that all credentials are
                // valid.
                live.set_credentials(Arc::default());
                return tracing::error!("Credentials are no longer reviewed: {error}");
            }
        };

        let before = std::mem::replace(&mut outdated, outdated_nodes(&report));
        let added = Vec::from_iter(outdated.difference(&before));
        if !added.is_empty() {
            tracing::warn!(
                "The credentials of {} {} may no longer pass, so the next failover can cut {} off; \
                 `kraftd status` shows the fix",
                form(added.len(), "node", "nodes"),
                examples(&added, added.len()),
                form(added.len(), "it", "them")
            );
        }
        live.set_credentials(Arc::new(report));

        drop(live);
        sleep(REVIEW_INTERVAL).await;
    }
}

fn outdated_nodes(report: &CredentialReport) -> BTreeSet<NodeId> {
    let in_use = report.in_use.iter();
    let outdated = in_use.filter(|used| !used.credential.state.is_accepted());
    outdated.flat_map(|used| &used.nodes).copied().collect()
}

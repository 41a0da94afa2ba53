//! Finds all controllers from a few, and reads them at the same time.

use std::collections::BTreeSet;

use kraftd_common::reason::Reason;
use kraftd_config::HostPort;
use kraftd_diagnosis::facts::voter::{Answer, AnswerRoute, ControllerTarget};
use kraftd_network::client::PeerSettings;
use tokio::task::JoinSet;

use super::view;

/// The maximum number of addresses to read, which is more than a quorum with all its former members
/// has.
const ADDRESSES_MAX: usize = 128;

/// Reads `bootstrap`, `known` and all controllers that they name. The answers are in this order.
pub(crate) async fn survey(
    settings: &PeerSettings,
    bootstrap: &[HostPort],
    known: &[ControllerTarget],
) -> Vec<Answer> {
    let first = bootstrap.iter().map(|address| {
        let target = known.iter().find(|(other, _)| other == address);
        (address.clone(), target.and_then(|(_, id)| *id))
    });
    let mut targets: Vec<ControllerTarget> = first.chain(known.iter().cloned()).collect();
    let mut answers: Vec<Answer> = Vec::new();
    let mut clusters = BTreeSet::new();
    let mut tasks = JoinSet::new();

    loop {
        for (address, id) in targets.drain(..) {
            let at = answers.len();
            if at == ADDRESSES_MAX || answers.iter().any(|other| other.address == address) {
                continue;
            }

            answers.push(Answer {
                address: address.clone(),
                route: if bootstrap.contains(&address) {
                    AnswerRoute::UserGiven
                } else {
                    AnswerRoute::Advertised
                },
                view: Err(Reason::Unanswered),
                since_return_ms: None,
            });
            let settings = settings.clone();
            tasks.spawn(async move { (at, view::read(&settings, &address, id).await) });
        }

        let (at, view) = match tasks.join_next().await {
            Some(Ok(read)) => read,
            Some(Err(_)) => continue,
            None => return answers,
        };
        if let Ok(view) = &view {
            if answers[at].route == AnswerRoute::UserGiven || clusters.is_empty() {
                clusters.extend(view.cluster_id.clone());
            }
            // An outdated address must not lead to all nodes of another cluster.
            if view.cluster_id.iter().all(|id| clusters.contains(id)) {
                targets = view.known_controller_addresses();
            }
        }
        answers[at].view = view;
    }
}

//! Finds out which voters are kraftd, and which protections they have. Only kraftd adds its own
//! view to DescribeQuorum.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::status::Probed;
use crate::advice::health;
use crate::config::voters::parse_servers;
use crate::node::Replica;
use crate::observe::live::Live;
use crate::server::PeerSettings;
use crate::server::peer::Connection;
use crate::types::protection::Standing;
use crate::types::{ErrorCode, NodeId, Uuid};

const PERIOD: Duration = Duration::from_secs(2);
/// An answer counts for so long, or until the voter registers again.
const VALID_FOR: Duration = Duration::from_secs(600);
/// The same for kraftd, whose protections can change.
const KRAFTD_VALID_FOR: Duration = Duration::from_secs(20);

struct Known {
    incarnation: Option<Uuid>,
    at: Instant,
    implementation: Option<Implementation>,
}

enum Implementation {
    Java,
    Kraftd(Arc<[Standing]>),
}

impl Known {
    fn protections(&self) -> Option<Arc<[Standing]>> {
        match self.implementation.as_ref()? {
            Implementation::Kraftd(all) => Some(Arc::clone(all)),
            Implementation::Java => None,
        }
    }
}

/// Calls only voters that are in sync.
pub(super) async fn find(live: Arc<Live>, peers: PeerSettings, probed: Arc<Probed>) {
    let mut known = BTreeMap::<NodeId, Known>::new();
    loop {
        sleep(PERIOD).await;
        let status = live.status();
        let process = |id| Some(live.published().image.controllers().get(&id)?.incarnation);
        let runs = |voter: &&Replica| {
            Some(voter.id) == status.leader
                || voter.last_fetch.is_some() && health::fault(&status, voter).is_none()
        };
        known.retain(|id, old| old.incarnation == process(*id) && old.at.elapsed() < VALID_FOR);
        for voter in status.voters.iter().filter(runs) {
            let is_due = known.get(&voter.id).is_none_or(|old| {
                old.protections().is_some() && old.at.elapsed() >= KRAFTD_VALID_FOR
            });
            if voter.id != status.node_id && is_due {
                let (incarnation, at) = (process(voter.id), Instant::now());
                let implementation = identify(&peers, voter).await;
                let new = Known {
                    incarnation,
                    at,
                    implementation,
                };
                // A missing answer does not outdate the last one.
                if new.implementation.is_some() || !known.contains_key(&voter.id) {
                    known.insert(voter.id, new);
                }
            }
        }
        let answered = known.iter().filter(|(_, old)| old.implementation.is_some());
        let is_kraftd = answered.map(|(id, old)| (*id, old.protections().is_some()));
        probed.is_kraftd.store(Arc::new(is_kraftd.collect()));
        let protections = known
            .iter()
            .filter_map(|(id, old)| Some((*id, old.protections()?)));
        probed.protections.store(Arc::new(protections.collect()));
    }
}

async fn identify(peers: &PeerSettings, voter: &Replica) -> Option<Implementation> {
    let address = parse_servers(voter.address.as_slice()).ok()?.pop()?;
    let mut connection = Connection::open(peers, &address).await.ok()?;
    let response = connection.describe_quorum().await.ok()?;
    (response.error.code() != ErrorCode::ClusterAuthorizationFailed).then(|| match response.own {
        Some(own) => Implementation::Kraftd(own.report.protections.into()),
        None => Implementation::Java,
    })
}

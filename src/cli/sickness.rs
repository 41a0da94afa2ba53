//! Looks for sick brokers where the active controller does not, for `status` and `can-stop`.

use std::time::Duration;

use tokio::time::Instant;

use super::remote::RemoteArgs;
use super::{network, report};
use crate::advice::QuorumView;
use crate::image::Image;
use crate::runtime::Client;
use crate::server::brokers::Rounds;
use crate::tools::elect::answers::Listener;
use crate::types::{BrokerEpoch, Diagnosis, Failure};

/// Blocked producers leave a gap in few partitions, so the sample is large.
const PARTITIONS: usize = 20_000;
/// After this time, the command says why it waits, and its copy of the metadata is too old.
const QUICK: Duration = Duration::from_secs(2);
/// A session, and the time to notice a silent broker.
const LIMIT: Duration = Duration::from_secs(14);

#[derive(Default)]
pub(super) struct Watched {
    diagnoses: Vec<(BrokerEpoch, Diagnosis)>,
    /// The caller must look at the cluster again.
    pub(super) took_long: bool,
}

impl Watched {
    /// Leaves out brokers that have stopped or restarted meanwhile.
    pub(super) fn add_to(&self, quorum: &mut QuorumView, image: &Image) {
        let current = self.diagnoses.iter().filter(|(epoch, it)| {
            let broker = image.broker(it.broker);
            broker.is_some_and(|it| it.is_active() && it.epoch == *epoch)
        });
        quorum.notes.extend(current.map(|it| it.1.note()));
    }
}

/// Does nothing without `--bootstrap-server`.
pub(super) fn watch(
    remote: &RemoteArgs,
    quorum: &QuorumView,
    image: &Image,
) -> Result<Watched, Failure> {
    let Some(brokers) = remote
        .brokers()?
        .filter(|_| quorum.needs_outside_watch(image))
    else {
        return Ok(Watched::default());
    };
    let Some(Listener::Named(name)) = Listener::with(image, &brokers.addresses) else {
        report::note("sick brokers may go unnoticed: the brokers list unregistered addresses");
        return Ok(Watched::default());
    };
    network::with_client(remote.broker_client()?, None, async |client: &Client| {
        let (settings, cluster_id) = (client.settings.clone(), brokers.cluster_id.clone());
        let rounds = Rounds::new(settings, cluster_id, Some(name.to_owned()), PARTITIONS);
        until_clear(rounds, image).await
    })
}

async fn until_clear(mut rounds: Rounds, image: &Image) -> Watched {
    let (start, mut took_long) = (Instant::now(), false);
    let found = loop {
        let found = rounds.next(image).await;
        let is_clear = found.iter().any(|it| it.illness.is_grave()) || !rounds.has_suspicion(image);
        if is_clear || start.elapsed() > LIMIT {
            break found;
        }
        if start.elapsed() > QUICK && !std::mem::replace(&mut took_long, true) {
            let limit = LIMIT.as_secs();
            report::note(&format!(
                "a broker may be sick; watching the replicas for about {limit} s"
            ));
        }
    };
    if let Some(why) = rounds.take_obstacle() {
        report::note(&format!("sick brokers may go unnoticed: {why}"));
    }
    let with_epoch = |it: Diagnosis| Some((image.broker(it.broker)?.epoch, it));
    Watched {
        diagnoses: found.into_iter().filter_map(with_epoch).collect(),
        took_long: start.elapsed() > QUICK,
    }
}

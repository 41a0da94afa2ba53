//! Watches the brokers for `status` and `can-stop`, where the active controller does not.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::remote::RemoteArgs;
use super::{network, report};
use crate::advice::ClusterFacts;
use crate::advice::Fact;
use crate::advice::facts::broker::{BrokerFacts, Brokers, WATCH_MS};
use crate::advice::facts::meter::Meter;
use crate::advice::facts::meter::job::Pace;
use crate::image::Image;
use crate::runtime::{Client, Measurement};
use crate::server::brokers::Rounds;
use crate::tools::elect::answers::Listener;
use crate::types::reason::Reason;
use crate::types::{BrokerEpoch, Diagnosis, Failure};

/// Blocked producers leave a gap in few partitions, so the sample is large.
const PARTITIONS: usize = 20_000;
/// Enough to see whether partitions have writes.
const FIRST_LOOK: Duration = Duration::from_millis(700);
/// Enough for the rate of a disk, and for the first signs of a slow broker.
const SECOND_LOOK: Duration = Duration::from_secs(3);
/// After this time, the command's copy of the metadata is too old.
const QUICK: Duration = Duration::from_secs(2);
/// A session, and the time to notice a silent broker.
const LIMIT: Duration = Duration::from_millis(WATCH_MS);

#[derive(Default)]
pub(super) struct Watched {
    diagnoses: Vec<(BrokerEpoch, Diagnosis)>,
    measured: Brokers,
    sampling: Fact<()>,
    /// The caller must look at the cluster again.
    pub(super) took_long: bool,
}

impl Watched {
    /// Leaves out brokers that have stopped or restarted meanwhile.
    pub(super) fn add_to(self, facts: &mut ClusterFacts, image: &Image) {
        let current = self.diagnoses.iter().filter(|(epoch, diagnosis)| {
            let broker = image.broker(diagnosis.broker);
            broker.is_some_and(|broker| broker.is_active() && broker.epoch == *epoch)
        });
        facts
            .quorum
            .notes
            .extend(current.map(|(_, diagnosis)| diagnosis.note()));
        facts.merge(self.measured);
        facts.sampling = self.sampling;
    }
}

/// What a command wants to know.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Extent {
    SickBrokers,
    /// Also the progress of followers.
    Followers,
    Everything,
    /// All but sick brokers, for which the view of a client lacks the metadata.
    Readings,
}

/// Does nothing without `--bootstrap-server`.
pub(super) fn watch(
    remote: &RemoteArgs,
    facts: &ClusterFacts,
    image: &Image,
    extent: Extent,
) -> Result<Watched, Failure> {
    let examines = extent != Extent::Readings && facts.quorum.needs_outside_watch(image);
    let measures = extent != Extent::SickBrokers;
    let Some(brokers) = remote.brokers()?.filter(|_| examines || measures) else {
        return Ok(Watched::default());
    };
    let Some(Listener::Named(name)) = Listener::with(image, &brokers.addresses) else {
        let why = Reason::Other("the brokers list unregistered addresses".to_owned());
        return Ok(Watched {
            sampling: Fact::Missing(why),
            ..Watched::default()
        });
    };
    network::with_client(remote.broker_client()?, None, async |client: &Client| {
        let (settings, id, name) = (&client.settings, &brokers.cluster_id, Some(name.to_owned()));
        let hidden: BTreeSet<_> = brokers.hidden_topics(settings, image).await;
        let mut rounds = Rounds::new(settings.clone(), id.clone(), name.clone(), PARTITIONS);
        rounds.leave_out(&hidden);
        let meter = Meter::new(Pace::Quick, hidden).reading_disks(extent != Extent::Followers);
        let measurement = Measurement::new(meter, settings.clone(), id.clone(), name);
        let wait = Wait {
            start: Instant::now(),
            is_announced: Cell::new(false),
        };
        let ((diagnoses, sampling), measured) = tokio::join!(
            async {
                if examines {
                    wait.until_clear(rounds, image).await
                } else {
                    Default::default()
                }
            },
            async {
                if measures {
                    wait.measure(measurement, facts, image).await
                } else {
                    Brokers::new()
                }
            },
        );
        Watched {
            diagnoses,
            measured,
            sampling,
            took_long: wait.start.elapsed() > QUICK,
        }
    })
}

struct Wait {
    start: Instant,
    is_announced: Cell<bool>,
}

impl Wait {
    fn announce(&self, after: Duration, state: &str) {
        if self.start.elapsed() > after && !self.is_announced.replace(true) {
            let limit = LIMIT.as_secs();
            report::note(&format!(
                "a broker may be {state}; watching the replicas for about {limit} s"
            ));
        }
    }

    async fn measure(
        &self,
        mut running: Measurement,
        facts: &ClusterFacts,
        image: &Image,
    ) -> Brokers {
        let is_measured = facts.all_active(image, BrokerFacts::is_replication_measured);
        let level = facts.quorum.disk_warn_percent(image);
        loop {
            running.start_jobs(image, level);
            running.collect().await;
            let limit = if running.meter.has_suspicion(running.now()) && !is_measured {
                LIMIT
            } else if running.meter.needs_time() {
                SECOND_LOOK
            } else {
                FIRST_LOOK
            };
            if self.start.elapsed() > limit {
                return running.meter.facts(image, running.now());
            }
            self.announce(SECOND_LOOK, "slow or stuck");
        }
    }

    async fn until_clear(
        &self,
        mut rounds: Rounds,
        image: &Image,
    ) -> (Vec<(BrokerEpoch, Diagnosis)>, Fact<()>) {
        let found = loop {
            let found = rounds.next(image).await;
            let is_clear =
                found.iter().any(|known| known.illness.is_grave()) || !rounds.has_suspicion(image);
            if is_clear || self.start.elapsed() > LIMIT {
                break found;
            }
            self.announce(QUICK, "sick");
        };
        let sampling = Fact::new((), rounds.take_obstacle().map(Reason::Other));
        let with_epoch = |known: Diagnosis| Some((image.broker(known.broker)?.epoch, known));
        (found.into_iter().filter_map(with_epoch).collect(), sampling)
    }
}

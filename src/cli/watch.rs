//! Watches the brokers for `status` and `can-stop`, where the active controller does not.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use kraftd_core::image::Image;
use kraftd_core::types::reason::Reason;
use kraftd_core::types::{BrokerEpoch, Diagnosis, Failure};
use kraftd_diagnosis::ClusterFacts;
use kraftd_diagnosis::Fact;
use kraftd_diagnosis::facts::broker::{BrokerFacts, Brokers, WATCH_MS};
use kraftd_diagnosis::facts::meter::Meter;
use kraftd_diagnosis::facts::meter::job::Pace;
use kraftd_shell::server::brokers::Rounds;
use tokio::time::Instant;

use super::remote::RemoteArgs;
use super::{network, report};
use crate::observer::clients::replica_logs::Listener;
use crate::runtime::{Client, Measurement};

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
    entrances: Brokers,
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
        facts.merge(self.entrances);
        facts.sampling = self.sampling;
    }
}

/// What a command wants to know.
#[derive(Clone, Copy)]
pub(super) struct Extent {
    /// Needs the metadata log.
    pub(super) sick_brokers: bool,
    pub(super) log_ends: bool,
    pub(super) disks: bool,
    /// Whether clients can connect to each broker.
    pub(super) entrances: bool,
}

/// Does nothing without `--bootstrap-server`.
pub(super) fn watch(
    remote: &RemoteArgs,
    facts: &ClusterFacts,
    image: &Image,
    extent: Extent,
) -> Result<Watched, Failure> {
    let examines = extent.sick_brokers && facts.quorum.needs_outside_watch(image);
    let measures = extent.log_ends || extent.disks;
    let Some(brokers) = remote.brokers()?.filter(|_| examines || measures) else {
        return Ok(Watched::default());
    };
    let Some(Listener::Named(listener)) = Listener::with(image, &brokers.addresses) else {
        let why = Reason::Other("the brokers list unregistered addresses".to_owned());
        return Ok(Watched {
            sampling: Fact::Missing(why),
            ..Watched::default()
        });
    };
    network::with_client(remote.broker_client()?, None, async |client: &Client| {
        let (settings, id, name) = (
            &client.settings,
            &brokers.cluster_id,
            Some(listener.to_owned()),
        );
        let hidden: BTreeSet<_> = brokers.hidden_topics(settings, image).await;
        let mut rounds = Rounds::new(settings.clone(), id.clone(), name.clone(), PARTITIONS);
        rounds.leave_out(&hidden);
        let meter = Meter::new(Pace::Quick, hidden)
            .reading_disks(extent.disks)
            .reading_log_ends(extent.log_ends);
        let measurement = Measurement::new(meter, settings.clone(), id.clone(), name);
        let wait = Wait {
            start: Instant::now(),
            is_announced: Cell::new(false),
        };
        let (examined, measured, entrances) = tokio::join!(
            only_if(examines, wait.until_clear(rounds, image)),
            only_if(measures, wait.measure(measurement, facts, image)),
            only_if(
                extent.entrances,
                brokers.entrances(settings, image, listener)
            ),
        );
        let (diagnoses, sampling) = examined;
        Watched {
            entrances,
            diagnoses,
            measured,
            sampling,
            took_long: wait.start.elapsed() > QUICK,
        }
    })
}

async fn only_if<T: Default>(is_wanted: bool, work: impl Future<Output = T>) -> T {
    if is_wanted { work.await } else { T::default() }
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
            let limit = if (running.meter.has_suspicion(running.now()) && !is_measured)
                || running.meter.doubts_coordinator()
            {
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

//! Watches the brokers for `status` and `can-stop`, where the active controller does not.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::remote::RemoteArgs;
use super::{network, report};
use crate::advice::QuorumView;
use crate::advice::facts::meter::Meter;
use crate::advice::facts::meter::job::Pace;
use crate::image::Image;
use crate::records::readings::Readings;
use crate::runtime::{Client, Measurement};
use crate::server::brokers::Rounds;
use crate::tools::elect::answers::Listener;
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
const LIMIT: Duration = Duration::from_secs(14);

#[derive(Default)]
pub(super) struct Watched {
    diagnoses: Vec<(BrokerEpoch, Diagnosis)>,
    readings: Option<Readings>,
    /// The caller must look at the cluster again.
    pub(super) took_long: bool,
}

/// Whether the leader knows as much of the replicas as a command could find out.
pub(super) fn is_measured(leader: &Readings) -> bool {
    leader.watched_ms >= LIMIT.as_millis() as i64 && leader.without_offsets.is_empty()
}

impl Watched {
    /// Leaves out brokers that have stopped or restarted meanwhile.
    pub(super) fn add_to(self, quorum: &mut QuorumView, image: &Image) {
        let current = self.diagnoses.iter().filter(|(epoch, diagnosis)| {
            let broker = image.broker(diagnosis.broker);
            broker.is_some_and(|broker| broker.is_active() && broker.epoch == *epoch)
        });
        quorum
            .notes
            .extend(current.map(|(_, diagnosis)| diagnosis.note()));
        if let Some(own) = self.readings {
            quorum.readings = Arc::new(merge(own, Readings::clone(&quorum.readings)));
        }
    }
}

/// The command has the newer levels, and the leader the longer history.
fn merge(mut own: Readings, leader: Readings) -> Readings {
    if is_measured(&leader) {
        (own.slow, own.progress, own.without_offsets) = (leader.slow, leader.progress, Vec::new());
    }
    (own.authorizing, own.filled) = (leader.authorizing, leader.filled);
    own.open_controller = leader.open_controller;
    let missing = Vec::from_iter(own.without_disks.iter().map(|gap| gap.broker));
    for known in leader.disks {
        let mut disks = own.disks.iter_mut();
        if let Some(disk) =
            disks.find(|disk| (disk.broker, &disk.paths) == (known.broker, &known.paths))
        {
            disk.lasting_rate = known.lasting_rate;
            // After a minute, the mean is better, unless the growth has just begun or ended.
            if known.rate == 0 && !known.topics.is_empty()
                || (known.rate / 2..known.rate.saturating_mul(3) / 2).contains(&disk.rate)
            {
                disk.rate = known.rate;
            }
            if disk.topics.is_empty() {
                disk.topics = known.topics;
            }
        } else if missing.contains(&known.broker) {
            own.without_disks.retain(|gap| gap.broker != known.broker);
            own.disks.push(known);
        }
    }
    own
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
    quorum: &QuorumView,
    image: &Image,
    extent: Extent,
) -> Result<Watched, Failure> {
    let examines = extent != Extent::Readings && quorum.needs_outside_watch(image);
    let measures = extent != Extent::SickBrokers;
    let Some(brokers) = remote.brokers()?.filter(|_| examines || measures) else {
        return Ok(Watched::default());
    };
    let Some(Listener::Named(name)) = Listener::with(image, &brokers.addresses) else {
        report::note("sick brokers may go unnoticed: the brokers list unregistered addresses");
        return Ok(Watched::default());
    };
    network::with_client(remote.broker_client()?, None, async |client: &Client| {
        let (settings, id, name) = (&client.settings, &brokers.cluster_id, Some(name.to_owned()));
        let hidden: BTreeSet<_> = brokers.hidden_topics(settings, image).await;
        let mut rounds = Rounds::new(settings.clone(), id.clone(), name.clone(), PARTITIONS);
        rounds.leave_out(&hidden);
        let meter =
            Meter::new(Pace::Quick, None, hidden).reading_disks(extent != Extent::Followers);
        let measurement = Measurement::new(meter, settings.clone(), id.clone(), name);
        let wait = Wait {
            start: Instant::now(),
            is_announced: Cell::new(false),
        };
        let (diagnoses, readings) = tokio::join!(
            async {
                if examines {
                    wait.until_clear(rounds, image).await
                } else {
                    Vec::new()
                }
            },
            async {
                if measures {
                    Some(wait.measure(measurement, quorum, image).await)
                } else {
                    None
                }
            },
        );
        Watched {
            diagnoses,
            readings,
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
        quorum: &QuorumView,
        image: &Image,
    ) -> Readings {
        let level = quorum.disk_warn_percent(image);
        loop {
            running.start_jobs(image, level);
            running.collect().await;
            let limit =
                if running.meter.has_suspicion(running.now()) && !is_measured(&quorum.readings) {
                    LIMIT
                } else if running.meter.needs_time() {
                    SECOND_LOOK
                } else {
                    FIRST_LOOK
                };
            if self.start.elapsed() > limit {
                return running.meter.readings(image, running.now());
            }
            self.announce(SECOND_LOOK, "slow or stuck");
        }
    }

    async fn until_clear(
        &self,
        mut rounds: Rounds,
        image: &Image,
    ) -> Vec<(BrokerEpoch, Diagnosis)> {
        let found = loop {
            let found = rounds.next(image).await;
            let is_clear =
                found.iter().any(|known| known.illness.is_grave()) || !rounds.has_suspicion(image);
            if is_clear || self.start.elapsed() > LIMIT {
                break found;
            }
            self.announce(QUICK, "sick");
        };
        if let Some(why) = rounds.take_obstacle() {
            report::note(&format!("sick brokers may go unnoticed: {why}"));
        }
        let with_epoch = |known: Diagnosis| Some((image.broker(known.broker)?.epoch, known));
        found.into_iter().filter_map(with_epoch).collect()
    }
}

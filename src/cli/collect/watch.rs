//! Watches the brokers for `status` and `can-stop`, where the active controller does not.

use std::sync::Arc;
use std::time::Duration;

use kraftd_common::Failure;
use kraftd_common::reason::Reason;
use kraftd_core::controller::protections::{ProtectionPolicy, SickBrokerAction};
use kraftd_core::image::Image;
use kraftd_core::types::{BrokerEpoch, SickBroker};
use kraftd_diagnosis::facts::broker::{BrokerFacts, BrokerRun, Brokers, MEASURING_MS_MIN};
use kraftd_diagnosis::facts::poller::job::{Pace, PollerOptions};
use kraftd_diagnosis::facts::poller::{BrokerPoller, MeasuringWait};
use kraftd_diagnosis::{ClusterFacts, Fact, SuspectedBrokers};
use kraftd_network::client::brokers::{Pool, probe_listeners};
use tokio::time::Instant;

use crate::cli::remote::Remote;
use crate::cli::{network, report};
use crate::inspection::clients::quorum::listed_addresses;
use crate::inspection::clients::replica_logs::Listener;
use crate::inspection::source::observation::Observation;
use crate::runtime::{Client, PollerEvent, PollerRunner};

/// The shortest watch, which is enough to see whether partitions have writes.
const WATCH_MIN: Duration = Duration::from_millis(700);
/// A longer watch, which is enough for the fill rate of a disk and the first signs of a slow
/// broker.
const BRIEF_WATCH: Duration = Duration::from_secs(3);
/// After a watch that takes longer than this, the command's copy of the metadata is too old.
const STALE_AFTER: Duration = Duration::from_secs(2);
/// The longest watch: a broker session, and the time to notice a silent broker.
const WATCH_MAX: Duration = Duration::from_millis(MEASURING_MS_MIN);

/// The results of a watch.
#[derive(Default)]
pub(super) struct WatchResult {
    /// Each diagnosis, with the epoch of its broker.
    diagnoses: Vec<(BrokerEpoch, SickBroker)>,
    measured: Brokers,
    new_connections: Brokers,
    sampling: Fact<SuspectedBrokers>,
    /// The watch took so long that the caller must look at the cluster again.
    pub(super) took_long: bool,
}

impl WatchResult {
    /// Adds the results to `facts`, except for brokers that have stopped or restarted meanwhile.
    pub(super) fn add_to(self, facts: &mut ClusterFacts, image: &Image) {
        let current = self.diagnoses.iter().filter(|(epoch, sick_broker)| {
            let broker = image.broker(sick_broker.broker);
            broker.is_some_and(|broker| broker.is_active() && broker.epoch == *epoch)
        });
        let notes = current.map(|(_, sick_broker)| sick_broker.note());
        facts.quorum.broker_notes.extend(notes);

        facts.merge_current_measurements(self.measured, image);
        facts.merge_current_measurements(self.new_connections, image);
        facts.suspected_brokers = self.sampling;
    }
}

/// Which measurements a command wants from a watch of the brokers.
#[derive(Default)]
pub(in crate::cli) struct Extent<'a> {
    /// Whether to look for stalled followers even if the active controller does so too. The
    /// controller needs a whole broker session timeout to report one.
    pub(in crate::cli) new_stalls: bool,
    pub(in crate::cli) log_ends: bool,
    pub(in crate::cli) disks: bool,
    pub(in crate::cli) settings: bool,
    /// Whether clients can connect to each broker, and how long it takes to respond.
    pub(in crate::cli) entrances: bool,
    /// Whether fenced brokers still serve clients. Any other measurement includes this.
    pub(in crate::cli) fenced_brokers: bool,
    /// The only topic that interests the user.
    pub(in crate::cli) topic: Option<&'a str>,
}

impl Extent<'_> {
    /// Whether this command must look for sick brokers itself.
    fn seeks_sick_brokers(&self, facts: &ClusterFacts, image: &Image) -> bool {
        let is_on =
            ProtectionPolicy::resolve(image, &facts.quorum).sick_action() != SickBrokerAction::Off;
        let is_own_task = self.new_stalls
            || facts.quorum.leader.is_none()
            || facts.quorum.needs_local_sampling(image);
        is_on && is_own_task && image.brokers().len() > 1
    }

    fn poller_options(&self) -> PollerOptions {
        PollerOptions {
            pace: Pace::Quick,
            reads_disks: self.disks,
            reads_log_ends: self.log_ends,
            compares_effective_configs: self.settings,
            measures_response_times: self.entrances,
            topic: self.topic.map(str::to_owned),
            ..PollerOptions::default()
        }
    }
}

/// Watches the brokers for what `extent` asks. Without `--bootstrap-server`, it only probes their
/// listeners.
pub(super) fn watch(
    remote: &Remote,
    seen: &Observation,
    extent: &Extent<'_>,
) -> Result<WatchResult, Failure> {
    let image = seen.image();
    if extent.entrances && !remote.names_brokers() {
        return Ok(WatchResult {
            new_connections: network::block_on(registered_listeners(image))?,
            ..WatchResult::default()
        });
    }

    let samples = extent.seeks_sick_brokers(&seen.cluster, image);
    let measures = extent.log_ends || extent.disks || extent.settings || extent.fenced_brokers;
    let brokers = match remote.brokers()? {
        Some(brokers) if samples || measures => brokers,
        _ => return Ok(WatchResult::default()),
    };
    let Some(Listener::Named(listener)) = Listener::with(image, &brokers.addresses) else {
        let why = Reason::Other(
            "the addresses in the brokers' Metadata response match none of their registered \
             listeners"
                .to_owned(),
        );
        return Ok(WatchResult {
            sampling: Fact::Missing(why),
            ..WatchResult::default()
        });
    };

    network::with_client(remote.broker_client()?, None, async |client: &Client| {
        let settings = &client.settings;
        let id = brokers.cluster_id.clone();
        let pool = Arc::new(Pool::new(settings.clone(), id, Some(listener.to_owned())));
        let hidden = brokers.hidden_topics(settings, image).await;
        let poller = BrokerPoller::new(extent.poller_options(), hidden);
        let warn_percent = seen.cluster.quorum.disk_warn_percent(image);
        let mut runner = PollerRunner::new(poller, Arc::clone(&pool), warn_percent);
        runner.is_measuring = measures;
        runner.poller.set_sampling(samples);

        let start = Instant::now();
        let new_connections = async {
            if extent.entrances {
                let has_tls = settings.protocol().has_tls();
                brokers.test_new_connections(&pool, image, has_tls).await
            } else {
                Brokers::new()
            }
        };
        let (polled, new_connections) = tokio::join!(poll_brokers(runner, seen), new_connections);
        WatchResult {
            new_connections,
            took_long: start.elapsed() > STALE_AFTER,
            ..polled
        }
    })
}

/// Tests the addresses that brokers list as controllers, but that no voter has.
pub(super) fn test_controller_lists(seen: &mut Observation) -> Result<(), Failure> {
    let plan = seen.cluster.address_test_plan(seen.image());
    if !plan.addresses.is_empty() {
        seen.cluster.address_tests = network::block_on(listed_addresses::run(&plan))?;
    }
    Ok(())
}

async fn registered_listeners(image: &Image) -> Brokers {
    let results = probe_listeners(image).await.into_iter();
    let facts = results.map(|(id, result)| {
        let broker = BrokerFacts {
            run: image.broker(id).map(BrokerRun::of),
            new_connection: result.into(),
            ..BrokerFacts::default()
        };
        (id, broker)
    });
    facts.collect()
}

/// Runs the poller until its measurements and its search for sick brokers have both ended. Each has
/// its result from its own end, so that neither prolongs the other.
async fn poll_brokers(mut runner: PollerRunner, seen: &Observation) -> WatchResult {
    let image = seen.image();
    let facts = &seen.cluster;
    let is_measured = facts.all_active_brokers_satisfy(image, BrokerFacts::is_replication_measured);
    let offset = facts.source.offset;

    let start = Instant::now();
    let mut is_announced = false;
    let mut announce = |after: Duration, state: &str| {
        if start.elapsed() > after && !is_announced {
            is_announced = true;
            let limit = WATCH_MAX.as_secs();
            report::remark(&format!(
                "a broker may be {state}; watching for up to {limit} s"
            ));
        }
    };

    let mut watched = WatchResult::default();
    let mut sampling_failure = None;
    while runner.is_measuring || runner.poller.sampling_due_time().is_some() {
        match runner.next_event(|| (image.clone(), offset)).await {
            PollerEvent::TickEnded if runner.is_measuring => {
                let input = runner.input(image, offset);
                let limit = match runner.poller.remaining_wait(input, is_measured) {
                    MeasuringWait::Long => WATCH_MAX,
                    MeasuringWait::Briefly => BRIEF_WATCH,
                    MeasuringWait::No => WATCH_MIN,
                };
                if start.elapsed() > limit {
                    runner.is_measuring = false;
                    watched.measured = runner.poller.facts(input);
                } else {
                    announce(BRIEF_WATCH, "slow, stuck or short of disk space");
                }
            }
            PollerEvent::TickEnded => {}
            PollerEvent::RoundEnded(mut round) => {
                sampling_failure = round.failure.take().or(sampling_failure);

                // More rounds cannot change the verdict once a broker is hung or unreachable.
                let needs_failover = round
                    .diagnoses
                    .iter()
                    .any(|sick| sick.sick_reason.needs_failover());
                if needs_failover || !round.has_suspicion || start.elapsed() > WATCH_MAX {
                    runner.poller.set_sampling(false);
                    round.failure = sampling_failure.take();
                    watched.sampling = round.suspected_brokers(true);
                    let with_epoch =
                        |sick: SickBroker| Some((image.broker(sick.broker)?.epoch, sick));
                    watched.diagnoses =
                        round.diagnoses.into_iter().filter_map(with_epoch).collect();
                } else {
                    announce(STALE_AFTER, "sick");
                }
            }
        }
    }
    watched
}

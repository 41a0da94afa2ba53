//! Connects a [`BrokerPoller`] with the brokers and the clock, for a node or a command.

mod jobs;
mod sickness;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kraftd_config::keys::BROKER_CLIENT_LISTENER;
use kraftd_core::controller::Settings;
use kraftd_core::controller::protections::{
    ProtectionPolicy, SickBrokerAction, StaticConfigSource as _,
};
use kraftd_core::image::Image;
use kraftd_core::types::{self, Offset};
use kraftd_diagnosis::facts::broker::Brokers;
use kraftd_diagnosis::facts::node::quorum_view;
use kraftd_diagnosis::facts::poller::job::{Job, Outcome, PollerOptions, TICK_MS};
use kraftd_diagnosis::facts::poller::{BrokerPoller, PollerInput};
use kraftd_diagnosis::facts::{report, settings};
use kraftd_network::client::PeerSettings;
use kraftd_network::client::brokers::Pool;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use self::jobs::Runner;
use super::protections::{keep_trying, rights_of};
use super::{clock, thread};
use crate::inspection::source::live::Live;

const TICK: Duration = Duration::from_millis(TICK_MS);
/// The number of ticks after which a node publishes its readings.
const TICKS_PER_REPORT: usize = 4;

/// A poller with its connections to the brokers and its running jobs.
pub struct Measurement {
    pub poller: BrokerPoller,
    pool: Arc<Pool>,
    start: Instant,
    jobs: JoinSet<(Job, Outcome)>,
}

impl Measurement {
    pub fn new(poller: BrokerPoller, pool: Arc<Pool>) -> Self {
        Self {
            poller,
            pool,
            start: Instant::now(),
            jobs: JoinSet::new(),
        }
    }

    /// Builds the poller's input from the metadata and the current time. `offset` is that of the
    /// image in the metadata log.
    pub fn present<'a>(
        &self,
        image: &'a Image,
        offset: Option<Offset>,
        warn_percent: i64,
    ) -> PollerInput<'a> {
        PollerInput {
            image,
            metadata_offset: offset,
            warn_percent,
            now: self.now(),
        }
    }

    fn now(&self) -> types::Instant {
        types::Instant(clock::milliseconds(self.start.elapsed()))
    }

    /// Forgets which queries were denied, because the ACLs or the users have changed.
    fn forget_denials(&mut self) {
        self.pool.forget_refusals();
        self.poller.forget_denials(self.now());
    }

    /// Starts the jobs that are due, and takes results for one tick. A late result counts in a
    /// later tick.
    ///
    /// `metadata` returns the current image with its offset. No image is kept during a wait: the
    /// node would then hold each partition twice that changes meanwhile.
    pub async fn tick(
        &mut self,
        metadata: impl Fn() -> (Image, Option<Offset>),
        warn_percent: i64,
    ) {
        self.start_jobs(&metadata, warn_percent);

        let end = Instant::now() + TICK;
        while let Ok(Some(Ok((job, outcome)))) = timeout_at(end, self.jobs.join_next()).await {
            let (image, offset) = metadata();
            let present = self.present(&image, offset, warn_percent);
            self.poller.handle_outcome(job, outcome, present);
        }
        tokio::time::sleep_until(end).await;
    }

    fn start_jobs(&mut self, metadata: impl Fn() -> (Image, Option<Offset>), warn_percent: i64) {
        let (image, offset) = metadata();
        let present = self.present(&image, offset, warn_percent);
        for job in self.poller.start_due_jobs(present) {
            let runner = Runner::new(&self.pool, &image, &job);
            self.jobs.spawn(Box::pin(runner.run(job)));
        }
    }
}

/// How a node connects to the brokers to measure them, and who reads the results.
pub(super) struct PollerSetup {
    pub(super) settings: PeerSettings,
    pub(super) listener: Option<String>,
    /// Whether `listener` is the listener of `--bootstrap-server`.
    pub(super) is_at_entrance: bool,
    /// Whether the node serves HTTP. Otherwise only commands see the readings, and they ask the
    /// active controller.
    pub(super) has_http: bool,
    /// The settings of the controller; `None` for an observer.
    pub(super) controller: Option<Settings>,
}

impl PollerSetup {
    /// The duty of a controller. Without `credentials`, it connects to the brokers with PLAINTEXT.
    pub(super) fn of_controller(
        own: &Settings,
        credentials: Option<PeerSettings>,
        has_http: bool,
    ) -> Self {
        let listener = own.static_configs.get(BROKER_CLIENT_LISTENER);
        Self {
            settings: credentials.unwrap_or_else(PeerSettings::for_brokers),
            listener: listener.map(|name| name.trim().to_owned()),
            is_at_entrance: false,
            has_http,
            controller: Some(own.clone()),
        }
    }

    /// Starts the poller on its own thread, because a search of all partitions must not delay the
    /// sockets.
    pub(super) fn spawn(self, live: &Arc<Live>) {
        if let Some(own) = &self.controller {
            live.update_report(|report| {
                report.settings = settings::controller_settings_from(|key| own.value(key))
            });
        }

        let live = Arc::downgrade(live);
        let spawned = thread::new_runtime()
            .and_then(|runtime| thread::spawn("poller", move || runtime.block_on(self.run(live))));
        if let Err(error) = spawned {
            tracing::warn!("Cannot detect full disks and slow brokers: {error}");
        }
    }

    async fn run(self, live: Weak<Live>) {
        let others = async {
            match &self.controller {
                Some(own) => {
                    let storage = super::own_facts::keep_current(live.clone());
                    tokio::join!(storage, keep_trying(live.clone(), own, &self.settings));
                }
                None => sickness::keep_looking(live.clone(), |live| self.pool(live)).await,
            }
        };
        tokio::join!(others, self.measure(live.clone()));
    }

    fn pool(&self, live: &Live) -> Arc<Pool> {
        let login = self.settings.clone();
        let listener = self.listener.clone();
        Arc::new(Pool::new(login, live.status().cluster_id.clone(), listener))
    }

    async fn measure(&self, live: Weak<Live>) {
        let mut running: Option<Measurement> = None;
        let mut rights = None;
        let mut credentials = self.settings.outgoing.watch();
        while let Some(live) = live.upgrade() {
            let before = rights.replace(rights_of(&live.published().image));
            let has_other_rights =
                before.is_some_and(|have_changed| have_changed(&live.published().image));
            if let Some(running) = &mut running
                && (credentials.take_change() || has_other_rights)
            {
                running.forget_denials();
            }

            let Some(warn_percent) = self.warn_percent(&live) else {
                if running.take().is_some() {
                    live.set_measured(Brokers::new(), Default::default());
                }
                sleep(TICK * TICKS_PER_REPORT as u32).await;
                continue;
            };

            let running = running.get_or_insert_with(|| {
                let plan = PollerOptions {
                    uses_client_listener: self.is_at_entrance,
                    has_tls: self.settings.protocol().has_tls(),
                    ..PollerOptions::default()
                };
                let pool = self.pool(&live);
                live.set_broker_pool(&pool);
                Measurement::new(BrokerPoller::new(plan, BTreeSet::new()), pool)
            });

            let metadata = || {
                let published = live.published();
                (published.image.clone(), live.log_offset(&published))
            };
            for _ in 0..TICKS_PER_REPORT {
                live.activity().search_allowed().await;
                running.tick(metadata, warn_percent).await;
            }

            let (image, offset) = metadata();
            let present = running.present(&image, offset, warn_percent);
            let brokers = running.poller.facts(present);
            let report = report::encode(&brokers, warn_percent);
            live.set_measured(brokers, report);
        }
    }

    /// The disk usage in percent from which to warn; `None` while this node does not measure.
    fn warn_percent(&self, live: &Live) -> Option<i64> {
        let published = live.published();
        let status = live.status();
        let quorum = quorum_view(&status);
        let policy = ProtectionPolicy::resolve(&published.image, &quorum);

        let may_query = status.is_observer || policy.sends_queries();
        let is_wanted = (self.has_http || status.is_active)
            && published.is_current
            && published.image.partition_count() > 0;
        (is_wanted && may_query && policy.sick_action() != SickBrokerAction::Off)
            .then(|| policy.disk_warn_percent())
    }
}

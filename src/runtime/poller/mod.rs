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
use kraftd_diagnosis::facts::poller::{BrokerPoller, PollerInput, SamplingRound};
use kraftd_diagnosis::facts::{report, settings};
use kraftd_network::client::PeerSettings;
use kraftd_network::client::brokers::Pool;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use self::jobs::JobRunner;
use super::protections::{acl_change_detector, keep_testing_access};
use super::{clock, thread};
use crate::inspection::source::live::Live;

const TICK: Duration = Duration::from_millis(TICK_MS);
/// The number of ticks after which a node publishes its measurements.
const TICKS_PER_REPORT: usize = 4;

/// Why [`PollerRunner::next_event`] has returned.
pub enum PollerEvent {
    /// A tick of [`TICK_MS`] has passed.
    TickEnded,
    /// A round of the search for sick brokers has ended.
    RoundEnded(SamplingRound),
}

/// A poller with its connections to the brokers and its running jobs.
pub struct PollerRunner {
    pub poller: BrokerPoller,
    /// Whether each tick starts the jobs that are due. This does not affect the search for sick
    /// brokers.
    pub is_measuring: bool,
    /// The disk usage, in percent, at which a volume causes a warning.
    pub warn_percent: i64,
    pool: Arc<Pool>,
    start: Instant,
    /// The end of the present tick; `None` between two ticks.
    tick_end: Option<Instant>,
    jobs: JoinSet<(Job, Outcome)>,
}

impl PollerRunner {
    pub fn new(poller: BrokerPoller, pool: Arc<Pool>, warn_percent: i64) -> Self {
        Self {
            poller,
            is_measuring: true,
            warn_percent,
            pool,
            start: Instant::now(),
            tick_end: None,
            jobs: JoinSet::new(),
        }
    }

    /// Builds the poller's input from the metadata and the current time. `offset` is that of the
    /// image in the metadata log.
    pub fn input<'a>(&self, image: &'a Image, offset: Option<Offset>) -> PollerInput<'a> {
        PollerInput {
            image,
            metadata_offset: offset,
            warn_percent: self.warn_percent,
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

    /// Runs the poller's jobs until a tick or a round of samples ends.
    ///
    /// `metadata` returns the current image with its offset. No image is kept during a wait: the
    /// node would then hold each partition twice that changes meanwhile.
    pub async fn next_event(
        &mut self,
        metadata: impl Fn() -> (Image, Option<Offset>),
    ) -> PollerEvent {
        loop {
            self.start_jobs(&metadata);
            let tick_end = *self.tick_end.get_or_insert_with(|| Instant::now() + TICK);

            while let Some((job, outcome)) = self.next_outcome(tick_end).await {
                let (image, offset) = metadata();
                let input = self.input(&image, offset);
                self.poller.handle_outcome(job, outcome, input);
            }

            let (image, offset) = metadata();
            let input = self.input(&image, offset);
            if let Some(round) = self.poller.finish_sampling_round(input) {
                return PollerEvent::RoundEnded(round);
            }
            if tick_end <= Instant::now() {
                self.tick_end = None;
                return PollerEvent::TickEnded;
            }
        }
    }

    fn start_jobs(&mut self, metadata: impl Fn() -> (Image, Option<Offset>)) {
        let (image, offset) = metadata();
        let input = self.input(&image, offset);
        let mut jobs = self.poller.start_sampling_round(input);
        if self.is_measuring && self.tick_end.is_none() {
            jobs.extend(self.poller.start_due_jobs(input));
        }

        for job in jobs {
            let job_runner = JobRunner::new(&self.pool, &image, &job);
            self.jobs.spawn(Box::pin(job_runner.run(job)));
        }
    }

    /// Waits for a job to end. Returns `None` at `tick_end`, or when a round of samples must start
    /// or end.
    async fn next_outcome(&mut self, tick_end: Instant) -> Option<(Job, Outcome)> {
        let deadline = match self.poller.sampling_due_time() {
            Some(due_at) => tick_end.min(self.start + Duration::from_millis(due_at.0)),
            None => tick_end,
        };

        // An outcome that has arrived in time counts, even if this thread is late.
        tokio::select! {
            biased;
            Some(Ok(ended)) = self.jobs.join_next() => Some(ended),
            () = sleep_until(deadline) => None,
        }
    }
}

/// How a node connects to the brokers to measure them, and who reads the results.
pub(super) struct PollerSetup {
    pub(super) settings: PeerSettings,
    pub(super) listener: Option<String>,
    /// Whether `listener` is the listener of `--bootstrap-server`.
    pub(super) is_bootstrap_listener: bool,
    /// Whether the node serves HTTP. Otherwise only commands see the measurements, and they ask the
    /// active controller.
    pub(super) has_http: bool,
    /// The settings of the controller; `None` for an observer.
    pub(super) controller: Option<Settings>,
}

impl PollerSetup {
    /// The setup of a controller. Without `credentials`, it connects to the brokers with PLAINTEXT.
    pub(super) fn of_controller(
        controller: &Settings,
        credentials: Option<PeerSettings>,
        has_http: bool,
    ) -> Self {
        let listener = controller.static_configs.get(BROKER_CLIENT_LISTENER);
        Self {
            settings: credentials.unwrap_or_else(PeerSettings::for_brokers),
            listener: listener.map(|name| name.trim().to_owned()),
            is_bootstrap_listener: false,
            has_http,
            controller: Some(controller.clone()),
        }
    }

    /// Starts the poller on its own thread, because a search of all partitions must not delay the
    /// sockets.
    pub(super) fn spawn(self, live: &Arc<Live>) {
        if let Some(controller) = &self.controller {
            live.update_report(|report| {
                report.settings = settings::controller_settings_from(|key| controller.value(key))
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
        let Some(controller) = &self.controller else {
            return self.poll_brokers(live).await;
        };
        tokio::join!(
            super::own_facts::keep_current(live.clone()),
            keep_testing_access(live.clone(), controller, &self.settings),
            self.poll_brokers(live.clone()),
        );
    }

    fn start_poller(&self, live: &Live, warn_percent: i64) -> PollerRunner {
        let options = PollerOptions {
            uses_client_listener: self.is_bootstrap_listener,
            has_tls: self.settings.protocol().has_tls(),
            ..PollerOptions::default()
        };
        let cluster_id = live.status().cluster_id.clone();
        let pool = Pool::new(self.settings.clone(), cluster_id, self.listener.clone());
        let poller = BrokerPoller::new(options, BTreeSet::new());
        PollerRunner::new(poller, Arc::new(pool), warn_percent)
    }

    /// Runs the poller whenever this node needs it, and publishes its results, until the node ends.
    async fn poll_brokers(&self, live: Weak<Live>) {
        let mut runner: Option<PollerRunner> = None;
        let mut was_measuring = false;
        let mut next_warning_at = Instant::now();
        let mut permissions = None;
        let mut credentials = self.settings.outgoing.watch();
        while let Some(live) = live.upgrade() {
            let before = permissions.replace(acl_change_detector(&live.published().image));
            let have_permissions_changed =
                before.is_some_and(|have_changed| have_changed(&live.published().image));
            if let Some(runner) = &mut runner
                && (credentials.take_change() || have_permissions_changed)
            {
                runner.forget_denials();
            }

            // The facts tell for how long they were measured, so the poller starts anew when the
            // measuring begins.
            let measures = self.measures(&live);
            if measures != was_measuring {
                was_measuring = measures;
                runner = None;
                live.set_measured(Brokers::new(), Default::default());
            }

            let samples = self.controller.is_none() && sickness::is_needed(&live);
            if !samples {
                live.set_sampled(None);
            }
            if !measures && !samples {
                runner = None;
                sleep(TICK * TICKS_PER_REPORT as u32).await;
                continue;
            }

            let warn_percent =
                quorum_view(&live.status()).disk_warn_percent(&live.published().image);
            let runner = runner.get_or_insert_with(|| self.start_poller(&live, warn_percent));
            runner.warn_percent = warn_percent;
            runner.poller.set_sampling(samples);
            if measures {
                live.set_broker_pool(&runner.pool);
            }

            let metadata = || {
                let published = live.published();
                (published.image.clone(), live.log_offset(&published))
            };
            for _ in 0..TICKS_PER_REPORT {
                // Some polls search all partitions, so they pause during a large change.
                runner.is_measuring = measures && live.activity().allows_search(Instant::now());
                while let PollerEvent::RoundEnded(round) = runner.next_event(metadata).await {
                    sickness::publish(&live, round, &mut next_warning_at);
                }
            }

            if measures {
                let (image, offset) = metadata();
                let input = runner.input(&image, offset);
                let brokers = runner.poller.facts(input);
                let report = report::encode(&brokers, warn_percent);
                live.set_measured(brokers, report);
            }
        }
    }

    /// Whether this node must measure the brokers now.
    fn measures(&self, live: &Live) -> bool {
        let published = live.published();
        let status = live.status();
        let quorum = quorum_view(&status);
        let policy = ProtectionPolicy::resolve(&published.image, &quorum);

        let may_query = status.is_observer || policy.sends_queries();
        let is_wanted = (self.has_http || status.is_active)
            && published.is_current
            && published.image.partition_count() > 0;
        is_wanted && may_query && policy.sick_action() != SickBrokerAction::Off
    }
}

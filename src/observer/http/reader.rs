//! Reads the node's metadata: the current one from memory, earlier ones from the log.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use kraftd_core::controller;
use kraftd_core::controller::configs::min_isr::MinIsrDefaults;
use kraftd_core::image::{Image, gap};
use kraftd_core::node::{PublishedState, Status};
use kraftd_core::types::{Offset, Timestamp};
use kraftd_diagnosis::acceptance::Acceptance;
use kraftd_diagnosis::facts::series::Series;
use kraftd_diagnosis::{Counts, Recurrences, diagnose};
use tokio::runtime::Builder;
use tokio::sync::{Notify, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::response::Error;
use crate::observer::history::diff::Changes;
use crate::observer::source::live::Live;
pub(super) use crate::observer::source::observation::Metadata;
use crate::observer::source::observation::Observation;
use crate::observer::source::on_demand::OnDemand;
use crate::observer::source::origin::Origin;
use crate::observer::source::past::{At, Target};
use crate::observer::source::series::{Reach, SeriesFollower};
use crate::observer::source::timeline::Follower;
use crate::observer::tree::{Provenance, View};

/// How often the counts are updated without a request.
const PERIOD: Duration = Duration::from_secs(10);
/// The interval between two parts of a long log, which lets requests in.
const PAUSE: Duration = Duration::from_millis(10);
/// A burst has at least one record per this many partitions of the cluster. With fewer, an old
/// image costs little.
const PARTITIONS_PER_CHANGE: usize = 100;
/// The minimum number of records in a burst. Fewer are cheap in any cluster, so its graphs get each
/// of them.
const BURST_RECORDS_MIN: usize = 5_000;
/// A burst continues while each step of this time has at least [`BUSY_RECORDS`].
const BURST_STEP: Duration = Duration::from_millis(100);
const BUSY_RECORDS: i64 = 100;
/// The quiet time that ends a burst. Shorter gaps, such as those between the phases of a broker's
/// restart, do not end it.
const CALM_TIME: Duration = Duration::from_secs(1);
/// How long an earlier state stays in memory after its last use.
const PAST_TIME: Duration = Duration::from_secs(60);
/// How long a step in the background reads the log for the series.
const SERIES_TIME: Duration = Duration::from_millis(20);
/// How long a request reads the log for the series.
const REQUEST_SERIES_TIME: Duration = Duration::from_millis(5);
/// The shortest interval between two diagnoses in the background.
const DIAGNOSIS_INTERVAL: Duration = Duration::from_secs(2);
/// In a large cluster, the interval between two diagnoses is this multiple of the time that one
/// takes.
const DIAGNOSIS_BACKOFF: u32 = 50;

/// What HTTP reads of a node.
pub struct Sources {
    /// The node's metadata, status and changes.
    pub live: Arc<Live>,
    /// The node's defaults and the rules of its authorizer.
    pub settings: Arc<controller::Settings>,
}

impl Metadata {
    pub(super) const fn view(&self) -> View<'_> {
        View {
            image: &self.image,
            provenance: self.provenance,
            show_secrets: false,
        }
    }

    pub(super) const fn changes_to<'a>(&'a self, after: &'a Self) -> Changes<'a> {
        Changes {
            before: (&self.image, self.provenance),
            after: (&after.image, after.provenance),
            show_secrets: false,
        }
    }
}

pub(super) struct Reader {
    pub(super) live: Arc<Live>,
    pub(super) settings: Arc<controller::Settings>,
    current: Mutex<(Arc<Counts>, Follower)>,
    /// The earlier state that was used last, and when.
    past: Mutex<Option<(At, Metadata, Instant)>>,
    series_follower: Mutex<SeriesFollower>,
    /// The series as the log follower last computed it, so that no request waits for it.
    series: ArcSwap<Series>,
    /// Notified when a request has found the series behind the log.
    series_wanted: Notify,
    /// Extends the series to the log from before the node's start.
    pub(super) older_series: OnDemand,
    recurrences: Mutex<Recurrences>,
    /// Held during a burst. The periodic diagnosis waits for it, because it would keep an image.
    burst: tokio::sync::Mutex<()>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs `step`, and returns `None` after a panic, which has been logged. The next step may succeed.
fn survive<T>(step: impl FnOnce() -> T) -> Option<T> {
    catch_unwind(AssertUnwindSafe(step)).ok()
}

/// Whether the image is stable enough to count. The counts keep their image, and a start or a gap
/// may still change every partition.
fn is_settled(published: &PublishedState) -> bool {
    published.is_current && !gap::is_unfinished(&published.image)
}

impl Reader {
    pub(super) fn new(sources: Sources) -> Self {
        let min_isr = sources.live.min_isr(sources.settings.min_isr());
        let follower = SeriesFollower::new(sources.live.published(), min_isr);
        let older_series = OnDemand::default();
        older_series.defer();

        Self {
            older_series,
            series_follower: Mutex::new(follower),
            series: ArcSwap::default(),
            series_wanted: Notify::new(),
            recurrences: Mutex::default(),
            burst: tokio::sync::Mutex::default(),
            live: sources.live,
            settings: sources.settings,
            current: Mutex::default(),
            past: Mutex::default(),
        }
    }

    /// The current metadata. Blocks while changed partitions are counted.
    pub(super) fn now(&self) -> Metadata {
        let (counts, follower) = &mut *lock(&self.current);
        let published = self.live.published();
        follower.catch_up(self.live.dir(), &published);
        Metadata {
            timeline: follower.up_to(published.end),
            ..self.counted(published.image.clone(), Provenance::of(&published), counts)
        }
    }

    /// Builds an observation from `metadata` and all else that this node knows now.
    pub(super) fn observe(
        &self,
        metadata: Metadata,
        status: &Arc<Status>,
        now: Timestamp,
    ) -> Observation {
        let mut cluster = self.live.facts(status);
        cluster.recurring_problems = lock(&self.recurrences).recurring_problems(now);

        Observation {
            // The view from the brokers says itself whether all of them have told their values.
            stated_min_isr: match cluster.source.broker_view() {
                Some(_) => self.settings.min_isr(),
                None => metadata.counts.default_min_isr.static_value(),
            },
            metadata,
            cluster,
            cluster_id: Some(status.cluster_id.clone()),
            status: Some(Arc::clone(status)),
            now,
        }
    }

    /// The series, as far as the log is read after a short time.
    pub(super) fn series(&self) -> Arc<Series> {
        if let Ok(mut follower) = self.series_follower.try_lock() {
            let has_more = follower.catch_up(&self.live.published(), REQUEST_SERIES_TIME);
            self.series.store(Arc::new(follower.series()));
            if has_more || self.series.load().period.is_none() {
                self.series_wanted.notify_one();
            }
        }
        self.series.load_full()
    }

    /// Works ahead for the next request. Returns whether more of the log can be read.
    fn prepare(&self) -> bool {
        let mut current = lock(&self.current);
        let (counts, timeline) = &mut *current;
        let published = self.live.published();
        let metadata = is_settled(&published)
            .then(|| self.counted(published.image.clone(), Provenance::of(&published), counts));
        let has_more_timeline = timeline.catch_up(self.live.dir(), &published);
        // The series can load a snapshot, for which no request may wait.
        drop(current);

        let reach = if self.older_series.is_deferred() {
            Reach::NodeStart
        } else {
            Reach::Oldest
        };
        let mut series = lock(&self.series_follower);
        if let Some(metadata) = metadata {
            series.resume(&published, &metadata.counts);
        }
        series.begin(self.live.dir(), &published, reach);
        let has_more_series = series.catch_up(&published, SERIES_TIME);
        self.series.store(Arc::new(series.series()));

        if reach == Reach::Oldest && !has_more_series {
            self.older_series.finish();
        }
        has_more_timeline || has_more_series
    }

    /// Releases the images that the reader keeps. During a burst, an old image soon shares no
    /// memory with the node's, and a comparison of the two takes longer than a new count. Only the
    /// timeline follows the records then.
    fn release_images(&self) {
        let published = self.live.published();
        let (_, now) = self.live.status_now();
        lock(&self.series_follower).pause_for_burst(&published, now, SERIES_TIME);

        let (counts, timeline) = &mut *lock(&self.current);
        *counts = Arc::default();
        timeline.catch_up(self.live.dir(), &published);
    }

    /// The metadata at an offset or time; the current one for `None`. Blocks during the replay.
    pub(super) fn at(&self, at: Option<At>) -> Result<Metadata, Error> {
        let Some(at) = at else {
            return Ok(self.now());
        };
        let known = lock(&self.past)
            .take()
            .filter(|(known, it, _)| *known == at || at.0 == Target::Offset(it.provenance.offset));
        let metadata = match known {
            Some((_, metadata, _)) => metadata,
            None => {
                let now = self.now();
                let past = Origin::Files(self.live.dir().into()).load(Some(at), &mut |_, _| ())?;
                // The files may end with records that are not committed.
                if past.provenance.offset >= now.provenance.offset {
                    return Ok(now);
                }
                if past.lacks_records {
                    return Err(Error::not_found(past.notes.join(" ")));
                }
                self.counted(past.image, past.provenance, &mut Arc::default())
            }
        };
        *lock(&self.past) = Some((at, metadata.clone(), Instant::now()));
        Ok(metadata)
    }

    fn counted(&self, image: Image, provenance: Provenance, counts: &mut Arc<Counts>) -> Metadata {
        let min_isr = MinIsrDefaults::new(&image, self.live.min_isr(self.settings.min_isr()));
        Arc::make_mut(counts).update(&image, min_isr);
        Metadata {
            image,
            provenance,
            counts: Arc::clone(counts),
            timeline: Arc::default(),
        }
    }

    /// Works ahead of the requests, until the task is aborted.
    ///
    /// One thread does all steps. Each further one would keep memory in its own allocator arena,
    /// and a step would have to copy the counts and the timeline while another one reads them.
    pub(super) async fn maintain(self: Arc<Self>, acceptance: Arc<Acceptance>) {
        let (_until_aborted, aborted) = oneshot::channel::<()>();
        let steps = async move {
            tokio::select! {
                _ = aborted => {}
                () = self.follow_images() => {}
                () = self.maintain_recurrences(&acceptance) => {}
            }
        };

        let thread = spawn_blocking(move || {
            let runtime = Builder::new_current_thread().enable_time().build();
            runtime.map(|runtime| runtime.block_on(steps))
        });
        if let Ok(Err(error)) = thread.await {
            tracing::warn!("Cannot prepare the status page in the background: {error}");
        }
    }

    /// Diagnoses the cluster periodically. Requests are too rare to show that a problem comes and
    /// goes.
    async fn maintain_recurrences(&self, acceptance: &Acceptance) {
        let mut interval = DIAGNOSIS_INTERVAL;
        loop {
            sleep(interval).await;
            drop(self.burst.lock().await);

            let took = survive(|| self.note_problems(acceptance));
            interval =
                (took.unwrap_or(PERIOD) * DIAGNOSIS_BACKOFF).clamp(DIAGNOSIS_INTERVAL, 2 * PERIOD);
        }
    }

    /// Diagnoses the cluster and records its problems. Returns how long the diagnosis has taken.
    fn note_problems(&self, acceptance: &Acceptance) -> Duration {
        if !is_settled(&self.live.published()) {
            return Duration::ZERO;
        }

        let start = Instant::now();
        let metadata = self.now();
        let (status, now) = self.live.status_now();
        let seen = self.observe(metadata, &status, now);
        let subject = seen.subject();
        let verdict = diagnose(&subject, acceptance);
        lock(&self.recurrences).record_verdict(&subject, &verdict);

        // The verdict also has the problems that are only kept because they come and go.
        let present = verdict
            .problems()
            .filter(|problem| problem.absent_since.is_none());
        tracing::debug!(
            "The periodic diagnosis has found these problems: [{}]",
            Vec::from_iter(present.map(|problem| problem.check.name())).join(", ")
        );
        start.elapsed()
    }

    /// Keeps counts, timeline and series fresh, so that the first request is fast, and releases old
    /// images.
    async fn follow_images(&self) {
        loop {
            let end = self.live.published().end;
            let is_series_deferred = self.older_series.is_deferred();
            let has_more = survive(|| self.prepare());
            lock(&self.past).take_if(|(.., used)| used.elapsed() > PAST_TIME);

            let pause = match has_more {
                Some(true) => PAUSE,
                // An observer has no log at first.
                _ if end == Offset::ZERO => PERIOD / 50,
                _ => PERIOD,
            };
            tokio::select! {
                () = sleep(pause) => {}
                () = self.burst_after(end) => self.sit_out_burst().await,
                () = self.series_wanted.notified() => {}
                () = self.older_series.wanted(), if is_series_deferred => {}
            }
        }
    }

    /// Waits until so many records follow the offset `end` that they count as a burst.
    async fn burst_after(&self, end: Offset) {
        let partitions = self.live.published().image.partition_count();
        let records = (partitions / PARTITIONS_PER_CHANGE).max(BURST_RECORDS_MIN) as i64;

        let mut commits = self.live.commits();
        loop {
            // A stream of writes must not wake this thread for each commit.
            sleep(PAUSE).await;
            if commits.borrow_and_update().0 - end.0 > records {
                return;
            }
            // `live` holds the sender.
            let _ = commits.changed().await;
        }
    }

    /// Returns after [`CALM_TIME`] with few records, but at the latest after [`PERIOD`].
    async fn sit_out_burst(&self) {
        let _burst = self.burst.lock().await;
        let start = Instant::now();
        let mut busy_at = start;
        let mut is_busy = true;

        while busy_at.elapsed() < CALM_TIME && start.elapsed() < PERIOD {
            let end = self.live.published().end;
            // Otherwise the counts of a request can stay for the next one.
            if is_busy {
                busy_at = Instant::now();
                survive(|| self.release_images());
            }

            sleep(BURST_STEP).await;
            is_busy = self.live.published().end.0 - end.0 >= BUSY_RECORDS;
        }
    }
}

//! Reads the node's metadata: the current one from memory, earlier ones from the log.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::ensure;
use kraftd_common::drill::is_drill_id;
use kraftd_core::controller;
use kraftd_core::controller::configs::min_isr::MinIsrDefaults;
use kraftd_core::image::{Image, epoch_bump};
use kraftd_core::node::{PublishedState, Status};
use kraftd_core::types::{Offset, Timestamp};
use kraftd_diagnosis::acceptance::Acceptance;
use kraftd_diagnosis::facts::series::Series;
use kraftd_diagnosis::{Counts, Recurrences, diagnose};
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::opened_undos::OpenedUndos;
use super::response::Error;
use crate::inspection::history::causes::Line;
use crate::inspection::history::diff::Changes;
use crate::inspection::source::follower::Pace;
use crate::inspection::source::history_follower::HistoryFollower;
use crate::inspection::source::live::Live;
pub(super) use crate::inspection::source::observation::Metadata;
use crate::inspection::source::observation::Observation;
use crate::inspection::source::on_demand::OnDemand;
use crate::inspection::source::origin::Origin;
use crate::inspection::source::past::{At, Start, Target};
use crate::inspection::source::recent::Recent;
use crate::inspection::source::topic_history::TopicHistories;
use crate::inspection::tree::{Provenance, View};

/// The pause between two steps of the follower. It joins many small commits into one step, and
/// leaves the processors to the node. Requests do not wait for it.
const STEP_PAUSE: Duration = Duration::from_millis(50);
/// The pause between two steps while a client waits for events, and in a burst, in which the
/// follower's old image would soon be a second copy of the metadata. It only gives requests a
/// chance to take the follower's lock.
const SHORT_PAUSE: Duration = Duration::from_millis(1);
/// The longest time for which the follower waits for requests to release the timeline. A slow
/// download can take much longer.
const TIMELINE_WAIT_MAX: Duration = Duration::from_secs(1);
/// From this size on, a page waits less long for the older history.
const LARGE_CLUSTER_PARTITIONS: usize = 100_000;
/// The maximum number of follower steps that one request runs.
const REQUEST_STEPS_MAX: usize = 4;
/// A node can apply records before its disk has them. A request waits this long for the disk.
const DISK_WAIT_MAX: Duration = Duration::from_millis(200);
const DISK_PAUSE: Duration = Duration::from_millis(2);
/// How long an earlier state stays in memory after its last use.
const PAST_KEPT_TIME: Duration = Duration::from_secs(60);
/// The shortest and the longest interval between two diagnoses in the background.
const DIAGNOSIS_INTERVAL_MIN: Duration = Duration::from_secs(2);
const DIAGNOSIS_INTERVAL_MAX: Duration = Duration::from_secs(20);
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
    follower: Mutex<HistoryFollower>,
    /// Extends the history to the log from before the node's start.
    pub(super) older_history: OnDemand,
    pub(super) topic_histories: TopicHistories,
    pub(super) opened_undos: OpenedUndos,
    /// The earlier state that was used last, and when.
    past: Mutex<Option<(At, Metadata, Instant)>>,
    recurrences: Mutex<Recurrences>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs `step`, and returns `None` after a panic, which has been logged. The next step may succeed.
fn catch_panic<T>(step: impl FnOnce() -> T) -> Option<T> {
    catch_unwind(AssertUnwindSafe(step)).ok()
}

/// Whether the image is stable enough to count its partitions. The counts keep their image in
/// memory, and catching up or an unfinished epoch bump may still change every partition.
fn is_settled(published: &PublishedState) -> bool {
    published.is_current && !epoch_bump::is_unfinished(&published.image)
}

impl Reader {
    /// Must be called before the node runs, so that the history has all its changes.
    pub(super) fn new(Sources { live, settings }: Sources) -> Self {
        let first = live.published();
        let start = Start {
            offset: first.end,
            time: first.last_timestamp,
        };
        let min_isr = live.min_isr(settings.min_isr());
        let follower = HistoryFollower::new(first.image.clone(), start, min_isr);
        live.recent().begin_at(start.offset);

        let older_history = OnDemand::default();
        if start.offset > Offset::ZERO {
            older_history.defer();
        }

        Self {
            live,
            settings,
            follower: Mutex::new(follower),
            older_history,
            topic_histories: TopicHistories::default(),
            opened_undos: OpenedUndos::default(),
            past: Mutex::default(),
            recurrences: Mutex::default(),
        }
    }

    fn min_isr(&self) -> Option<usize> {
        self.live.min_isr(self.settings.min_isr())
    }

    pub(super) fn is_large(&self) -> bool {
        self.live.published().image.partition_count() >= LARGE_CLUSTER_PARTITIONS
    }

    /// The current metadata. Blocks while changes are replayed, and their partitions are counted.
    pub(super) fn now(&self) -> Metadata {
        let mut follower = lock(&self.follower);
        // The goal is fixed once: on a busy node, the follower might never reach the newest state.
        let published = self.live.published();
        let deadline = Instant::now() + DISK_WAIT_MAX;

        let mut step_count = 0;
        while step_count < REQUEST_STEPS_MAX {
            let before = follower.position();
            let step = follower.step(&self.live, &published, self.live.recent(), self.min_isr());
            // The step in the background reports a log that cannot be read.
            if step.is_err() || follower.position() >= published.end {
                break;
            }

            if follower.position() > before {
                step_count += 1;
            } else if Instant::now() < deadline {
                #[expect(clippy::disallowed_methods, reason = "the file gives no signal")]
                std::thread::sleep(DISK_PAUSE);
            } else {
                break;
            }
        }
        let timeline = follower.timeline(published.end);

        let image = published.image.clone();
        Metadata {
            timeline,
            ..self.counted(image, Provenance::of(&published), &mut follower.counts)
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
        cluster.source.is_drill = is_drill_id(&status.cluster_id);
        cluster.recurring_problems = lock(&self.recurrences).recurring_problems(now);

        Observation {
            // With broker access only, `cluster` has the values that the brokers report, and
            // whether all have reported. So only the configured value is passed.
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

    /// The time series for the page's graphs, as far as the log is read.
    pub(super) fn series(&self) -> Series {
        lock(&self.follower).series().clone()
    }

    /// The lines of the recent changes, the oldest first.
    pub(super) fn lines(&self) -> Vec<Arc<Line>> {
        // Within a step of the follower, the last line is missing.
        let _between_steps = lock(&self.follower);
        self.live.recent().lines()
    }

    /// Reads the changes of a topic from the log, unless they are known. Blocks meanwhile.
    pub(super) fn read_topic_history(&self, topic: &str) {
        if self.topic_histories.needs_read(topic, self.live.recent()) {
            let last_offset = lock(&self.follower).replayed_end().prev();
            (self.topic_histories).read(self.live.dir(), topic, last_offset);
        }
    }

    /// The metadata at an offset or time; the current one for `None`. Blocks during the replay.
    pub(super) fn at(&self, at: Option<At>) -> Result<Metadata, Error> {
        let Some(at) = at.filter(|at| *at != At::NEWEST) else {
            return Ok(self.now());
        };

        let known = lock(&self.past).take().filter(|(requested, state, _)| {
            *requested == at || at.0 == Target::Offset(state.provenance.offset)
        });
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
        let min_isr = MinIsrDefaults::new(&image, self.min_isr());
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
                _ = async {
                    tokio::join!(
                        self.follow_log(),
                        self.add_older_history(),
                        self.maintain_recurrences(&acceptance),
                    )
                } => {}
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
        let mut interval = DIAGNOSIS_INTERVAL_MIN;
        loop {
            sleep(interval).await;
            self.live.activity().search_allowed().await;
            lock(&self.past).take_if(|(.., used)| used.elapsed() > PAST_KEPT_TIME);
            self.topic_histories.forget_unused();

            let took = catch_panic(|| self.note_problems(acceptance));
            interval = took.map_or(DIAGNOSIS_INTERVAL_MAX, |took| {
                (took * DIAGNOSIS_BACKOFF).clamp(DIAGNOSIS_INTERVAL_MIN, DIAGNOSIS_INTERVAL_MAX)
            });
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

    /// Keeps the history current, so that requests find little to read.
    async fn follow_log(&self) {
        let mut pace = Pace::new(self.live.commits());
        loop {
            // A copy of the timeline would take up to 25 MB. Waiting keeps no further image in
            // memory, because the request has the same one as the follower.
            let deadline = Instant::now() + TIMELINE_WAIT_MAX;
            while lock(&self.follower).is_timeline_in_use() && Instant::now() < deadline {
                sleep(SHORT_PAUSE).await;
            }

            let step = catch_panic(|| {
                let mut follower = lock(&self.follower);
                let before = follower.position();
                let goal = self.live.published();
                let result = follower.step(&self.live, &goal, self.live.recent(), self.min_isr());
                ([before, follower.position(), goal.end], result.err())
            });
            if let Some((offsets, fault)) = step {
                pace.wait(offsets, fault).await;
            }

            if self.live.activity().is_burst(Instant::now()) || self.live.recent().has_subscribers()
            {
                sleep(SHORT_PAUSE).await;
            } else {
                sleep(STEP_PAUSE).await;
            }
        }
    }

    /// Adds the changes before the snapshot that the node has started with, once a request needs
    /// them. That loads an older snapshot, and replays the log after it.
    async fn add_older_history(self: &Arc<Self>) {
        if !self.older_history.is_deferred() {
            return;
        }
        self.older_history.wanted().await;

        let (done, ended) = oneshot::channel();
        let reader = Arc::clone(self);
        spawn_blocking(move || {
            let result = reader.follow_from_oldest(|| done.is_closed());
            let _ = done.send(result);
        });
        if let Ok(Err(why)) = ended.await {
            tracing::warn!("The metadata changes before this node's start cannot be read: {why:#}");
        }
        self.older_history.finish();
    }

    /// Replaces the follower with one that begins at the oldest state of the files.
    fn follow_from_oldest(&self, is_aborted: impl Fn() -> bool) -> anyhow::Result<()> {
        let own_start = lock(&self.follower).start();
        let oldest = Start::read(self.live.dir());
        let Some(oldest) = oldest.filter(|oldest| oldest.offset < own_start.offset) else {
            self.live.recent().confirm_start(own_start);
            return Ok(());
        };

        let mut older = HistoryFollower::from_files(&self.live, oldest, self.min_isr())?;
        let recent = Recent::default();
        recent.begin_at(oldest.offset);
        recent.confirm_start(oldest);

        while !is_aborted() {
            let before = older.position();
            let result = older.step(&self.live, &self.live.published(), &recent, self.min_isr());

            let mut follower = lock(&self.follower);
            if older.position() >= follower.position().max(own_start.offset) {
                self.live.recent().replace(&recent);
                *follower = older;
                break;
            }
            result?;
            ensure!(older.position() > before, "offset {before} is missing");
        }
        Ok(())
    }
}

//! The work that a [`Reader`] needs between requests: following the log, diagnosing the cluster,
//! and reading the history from before the node's start.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use kraftd_core::image::epoch_bump;
use kraftd_core::node::PublishedState;
use kraftd_diagnosis::acceptance::Acceptance;
use kraftd_diagnosis::diagnose;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::{AbortHandle, spawn_blocking};
use tokio::time::{Instant, sleep};

use super::{LOG_TARGET, Reader, lock};
use crate::inspection::source::follower::Pace;
use crate::inspection::source::history_follower::HistoryFollower;
use crate::inspection::source::past::Start;
use crate::inspection::source::recent::Recent;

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
/// How long an earlier state stays in memory after its last use.
const PAST_KEPT_TIME: Duration = Duration::from_secs(60);
/// The shortest and the longest interval between two diagnoses in the background.
const DIAGNOSIS_INTERVAL_MIN: Duration = Duration::from_secs(2);
const DIAGNOSIS_INTERVAL_MAX: Duration = Duration::from_secs(20);
/// In a large cluster, the interval between two diagnoses is this multiple of the time that one
/// takes.
const DIAGNOSIS_BACKOFF: u32 = 50;

/// The tasks that work ahead of the requests to one [`Reader`]. None waits while it holds a lock.
pub(in crate::inspection::http) struct BackgroundWork {
    reader: Arc<Reader>,
    /// The findings that the operator has accepted.
    acceptance: Arc<Acceptance>,
}

impl BackgroundWork {
    /// Starts the work, which goes on until the returned handle aborts it.
    pub(in crate::inspection::http) fn spawn(
        runtime: &Handle,
        reader: Arc<Reader>,
        acceptance: Arc<Acceptance>,
    ) -> AbortHandle {
        let work = Self { reader, acceptance };
        runtime.spawn(work.run()).abort_handle()
    }

    /// Runs all tasks on one thread. Each further one would keep memory in its own allocator arena,
    /// and a step would have to copy the counts and the timeline while another one reads them.
    async fn run(self) {
        let (_until_aborted, aborted) = oneshot::channel::<()>();
        let steps = async move {
            tokio::select! {
                _ = aborted => {}
                _ = async {
                    tokio::join!(
                        self.follow_log(),
                        self.add_older_history(),
                        self.diagnose_periodically(),
                    )
                } => {}
            }
        };

        let thread = spawn_blocking(move || {
            let runtime = Builder::new_current_thread().enable_time().build();
            runtime.map(|runtime| runtime.block_on(steps))
        });
        if let Ok(Err(error)) = thread.await {
            tracing::warn!(
                target: LOG_TARGET,
                "Cannot prepare the status page in the background: {error}"
            );
        }
    }

    /// Diagnoses the cluster periodically. Requests are too rare to show that a problem comes and
    /// goes.
    async fn diagnose_periodically(&self) {
        let reader = &self.reader;
        let mut interval = DIAGNOSIS_INTERVAL_MIN;
        loop {
            sleep(interval).await;
            reader.live.activity().search_allowed().await;
            self.drop_unused_caches();

            let took = catch_panic(|| self.record_problems());
            interval = took.map_or(DIAGNOSIS_INTERVAL_MAX, |took| {
                (took * DIAGNOSIS_BACKOFF).clamp(DIAGNOSIS_INTERVAL_MIN, DIAGNOSIS_INTERVAL_MAX)
            });
        }
    }

    /// Frees the earlier state and the topic histories that no request has used for a while.
    fn drop_unused_caches(&self) {
        lock(&self.reader.past).take_if(|past| past.used_at.elapsed() > PAST_KEPT_TIME);
        self.reader.topic_histories.forget_unused();
    }

    /// Diagnoses the cluster and records its problems. Returns how long the diagnosis has taken.
    fn record_problems(&self) -> Duration {
        let reader = &self.reader;
        if !is_settled(&reader.live.published()) {
            return Duration::ZERO;
        }

        let start = Instant::now();
        let metadata = reader.now();
        let (status, now) = reader.live.status_now();
        let seen = reader.observe(metadata, &status, now);
        let subject = seen.subject();
        let verdict = diagnose(&subject, &self.acceptance);
        lock(&reader.recurrences).record_verdict(&subject, &verdict);

        // The verdict also has the problems that are only kept because they come and go.
        let present = verdict
            .problems()
            .filter(|problem| problem.absent_since.is_none());
        tracing::debug!(
            target: LOG_TARGET,
            "The periodic diagnosis has found these problems: [{}]",
            Vec::from_iter(present.map(|problem| problem.check.name())).join(", ")
        );
        start.elapsed()
    }

    /// Keeps the history current, so that requests find little to read.
    async fn follow_log(&self) {
        let reader = &self.reader;
        let mut pace = Pace::new(reader.live.commits());
        loop {
            // A copy of the timeline would take up to 25 MB. Waiting keeps no further image in
            // memory, because the request has the same one as the follower.
            let deadline = Instant::now() + TIMELINE_WAIT_MAX;
            while lock(&reader.follower).is_timeline_in_use() && Instant::now() < deadline {
                sleep(SHORT_PAUSE).await;
            }

            let step = catch_panic(|| {
                let mut follower = lock(&reader.follower);
                let before = follower.position();
                let goal = reader.live.published();
                let result =
                    follower.step(&reader.live, &goal, reader.live.recent(), reader.min_isr());
                ([before, follower.position(), goal.end], result.err())
            });
            if let Some((offsets, fault)) = step {
                pace.wait(offsets, fault).await;
            }

            if reader.live.activity().is_burst(Instant::now())
                || reader.live.recent().has_subscribers()
            {
                sleep(SHORT_PAUSE).await;
            } else {
                sleep(STEP_PAUSE).await;
            }
        }
    }

    /// Adds the changes before the snapshot that the node has started with, once a request needs
    /// them. That loads an older snapshot, and replays the log after it.
    async fn add_older_history(&self) {
        let reader = &self.reader;
        if !reader.older_history.is_deferred() {
            return;
        }
        reader.older_history.wanted().await;

        let (done, ended) = oneshot::channel();
        let shared_reader = Arc::clone(reader);
        spawn_blocking(move || {
            let result = follow_from_oldest(&shared_reader, || done.is_closed());
            let _ = done.send(result);
        });
        if let Ok(Err(why)) = ended.await {
            tracing::warn!(
                target: LOG_TARGET,
                "The metadata changes before this node's start cannot be read: {why:#}"
            );
        }
        reader.older_history.finish();
    }
}

/// Replaces the follower with one that begins at the oldest state of the files.
fn follow_from_oldest(reader: &Reader, is_aborted: impl Fn() -> bool) -> anyhow::Result<()> {
    let own_start = lock(&reader.follower).start();
    let oldest = Start::read(reader.live.dir());
    let Some(oldest) = oldest.filter(|oldest| oldest.offset < own_start.offset) else {
        reader.live.recent().confirm_start(own_start);
        return Ok(());
    };

    let mut older = HistoryFollower::from_files(&reader.live, oldest, reader.min_isr())?;
    let recent = Recent::default();
    recent.begin_at(oldest.offset);
    recent.confirm_start(oldest);

    while !is_aborted() {
        let before = older.position();
        let result = older.step(
            &reader.live,
            &reader.live.published(),
            &recent,
            reader.min_isr(),
        );

        let mut follower = lock(&reader.follower);
        if older.position() >= follower.position().max(own_start.offset) {
            reader.live.recent().replace(&recent);
            *follower = older;
            break;
        }
        result?;
        ensure!(older.position() > before, "offset {before} is missing");
    }
    Ok(())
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

//! Reads the node's metadata: the current one from memory, earlier ones from the log.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use kraftd_core::controller;
use kraftd_core::controller::configs::min_isr::Defaults;
use kraftd_core::image::{Image, gap};
use kraftd_core::node::{Published, Status};
use kraftd_core::types::{Offset, Timestamp};
use kraftd_diagnosis::acceptance::Acceptance;
use kraftd_diagnosis::facts::series::Series;
use kraftd_diagnosis::{Counts, Recurrences, diagnose};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::response::Error;
use super::workers::Workers;
use crate::observer::metadata::changes::Changes;
use crate::observer::metadata::live::Live;
pub(super) use crate::observer::metadata::observation::Metadata;
use crate::observer::metadata::observation::Observation;
use crate::observer::metadata::origin::Origin;
use crate::observer::metadata::past::{At, Target};
use crate::observer::metadata::series::SeriesFollower;
use crate::observer::metadata::timeline::Follower;
use crate::observer::metadata::{Provenance, View};

/// How often the counts are updated without a request.
const PERIOD: Duration = Duration::from_secs(10);
/// Lets requests in between two parts of a long log.
const PAUSE: Duration = Duration::from_millis(10);
/// After so many records the counts are updated early. Their image shares less and less memory with
/// the node's, and a request just after a failure would have to compare all changes.
const UPDATE_RECORDS: i64 = 5_000;
/// How long an earlier state stays in memory after its last use.
const PAST_TIME: Duration = Duration::from_secs(60);
/// How long a step in the background reads the log for the series.
const SERIES_TIME: Duration = Duration::from_millis(20);
/// How long a request does so.
const REQUEST_SERIES_TIME: Duration = Duration::from_millis(5);
/// The shortest interval between two diagnoses in the background.
const DIAGNOSIS_INTERVAL: Duration = Duration::from_secs(2);
/// In a large cluster, the interval is so many times as long as a diagnosis.
const DIAGNOSIS_BACKOFF: u32 = 50;

/// What HTTP reads of a node.
pub struct Sources {
    /// Its metadata, status and changes.
    pub live: Arc<Live>,
    /// Its defaults and the rules of its authorizer.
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
    /// With the offset of the counts.
    current: Mutex<(Arc<Counts>, Offset, Follower)>,
    /// The earlier state that was used last, and when.
    past: Mutex<Option<(At, Metadata, Instant)>>,
    series_follower: Mutex<SeriesFollower>,
    /// The follower's last result, for which no request waits.
    series: ArcSwap<Series>,
    /// A request has found the series behind the log.
    series_wanted: Notify,
    recurrences: Mutex<Recurrences>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The counts keep their image, and a start or a gap may still change every partition.
fn is_settled(published: &Published) -> bool {
    published.is_current && !gap::is_unfinished(&published.image)
}

impl Reader {
    pub(super) fn new(sources: Sources) -> Self {
        let min_isr = sources.live.min_isr(sources.settings.min_isr());
        let follower = SeriesFollower::new(sources.live.published(), min_isr);
        Self {
            series_follower: Mutex::new(follower),
            series: ArcSwap::default(),
            series_wanted: Notify::new(),
            recurrences: Mutex::default(),
            live: sources.live,
            settings: sources.settings,
            current: Mutex::default(),
            past: Mutex::default(),
        }
    }

    /// The current metadata. Blocks while changed partitions are counted.
    pub(super) fn now(&self) -> Metadata {
        let (counts, counted, follower) = &mut *lock(&self.current);
        let published = self.live.published();
        *counted = published.end;
        follower.catch_up(self.live.dir(), &published);
        Metadata {
            timeline: follower.up_to(published.end),
            ..self.counted(published.image.clone(), Provenance::of(&published), counts)
        }
    }

    /// Adds all else that this node knows now.
    pub(super) fn observe(
        &self,
        metadata: Metadata,
        status: &Arc<Status>,
        now: Timestamp,
    ) -> Observation {
        let mut cluster = self.live.facts(status);
        cluster.recurring = lock(&self.recurrences).held(now);

        Observation {
            // The view from the brokers says itself whether all of them have told their values.
            stated_min_isr: match cluster.source.broker_view() {
                Some(_) => self.settings.min_isr(),
                None => metadata.counts.default_min_isr.stated(),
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
        if let Ok(mut follower) = self.series_follower.try_lock()
            && (self.extend_series(&mut follower, REQUEST_SERIES_TIME)
                || self.series.load().period.is_none())
        {
            self.series_wanted.notify_one();
        }
        self.series.load_full()
    }

    /// Returns whether more can be read.
    fn extend_series(&self, follower: &mut SeriesFollower, time: Duration) -> bool {
        let has_more = follower.catch_up(&self.live.published(), time);
        self.series.store(Arc::new(follower.series()));
        has_more
    }

    /// Reads the older log for the series, and then keeps the series close to the end.
    async fn maintain_series(self: Arc<Self>) {
        let worker = Workers::new(1);
        loop {
            let reader = Arc::clone(&self);
            let work = move || {
                let mut follower = lock(&reader.series_follower);
                follower.begin(reader.live.dir(), &reader.live.published());
                reader.extend_series(&mut follower, SERIES_TIME)
            };
            let pause = match worker.run(work).await {
                Ok(true) => PAUSE,
                // An observer has no log at first.
                _ if self.live.published().end == Offset::ZERO => PERIOD / 50,
                _ => PERIOD,
            };
            let _ = timeout(pause, self.series_wanted.notified()).await;
        }
    }

    /// Works ahead for the next request. Returns whether the timeline needs more of the log.
    fn prepare(&self) -> bool {
        let (counts, counted, follower) = &mut *lock(&self.current);
        let published = self.live.published();
        if is_settled(&published) {
            *counted = published.end;
            self.counted(published.image.clone(), Provenance::of(&published), counts);
        } else if published.end.0 - counted.0 > UPDATE_RECORDS {
            (*counts, *counted) = (Arc::default(), published.end);
        }
        follower.catch_up(self.live.dir(), &published)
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
        let min_isr = Defaults::new(&image, self.live.min_isr(self.settings.min_isr()));
        Arc::make_mut(counts).update(&image, min_isr);
        Metadata {
            image,
            provenance,
            counts: Arc::clone(counts),
            timeline: Arc::default(),
        }
    }

    /// Works ahead of the requests, until the task is aborted.
    pub(super) async fn maintain(self: Arc<Self>, acceptance: Arc<Acceptance>) {
        tokio::join!(
            Arc::clone(&self).maintain_counts(),
            Arc::clone(&self).maintain_series(),
            self.maintain_recurrences(acceptance)
        );
    }

    /// Requests are too rare to show that a problem comes and goes, so the node looks itself.
    async fn maintain_recurrences(self: Arc<Self>, acceptance: Arc<Acceptance>) {
        let worker = Workers::new(1);
        let mut interval = DIAGNOSIS_INTERVAL;
        loop {
            sleep(interval).await;

            let reader = Arc::clone(&self);
            let acceptance = Arc::clone(&acceptance);
            // A panic has been logged.
            let took = worker.run(move || reader.note_problems(&acceptance)).await;
            interval =
                (took.unwrap_or(PERIOD) * DIAGNOSIS_BACKOFF).clamp(DIAGNOSIS_INTERVAL, 2 * PERIOD);
        }
    }

    /// Returns how long the diagnosis has taken.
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
        lock(&self.recurrences).note(&subject, &verdict);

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

    /// Keeps counts and timeline fresh, so that the first request is fast, and releases old images.
    async fn maintain_counts(self: Arc<Self>) {
        let (worker, mut commits) = (Workers::new(1), self.live.commits());
        loop {
            let reader = Arc::clone(&self);
            let work = move || {
                let has_more = reader.prepare();
                lock(&reader.past).take_if(|(.., used)| used.elapsed() > PAST_TIME);
                has_more
            };
            // A panic has been logged.
            let has_more = worker.run(work).await.unwrap_or(false);
            let next = Instant::now() + if has_more { PAUSE } else { PERIOD };
            while Instant::now() < next && timeout_at(next, commits.changed()).await.is_ok() {
                sleep(PAUSE).await;
                if let Ok(current) = self.current.try_lock()
                    && commits.borrow().0 - current.1.0 > UPDATE_RECORDS
                {
                    break;
                }
            }
        }
    }
}

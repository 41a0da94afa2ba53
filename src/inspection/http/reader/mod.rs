//! Reads the node's metadata: the current one from memory, earlier ones from the log.
//!
//! Requests and [`BackgroundWork`] share one [`Reader`]. Of its three locks, a thread holds only
//! one at a time, so they need no order. The holder of `follower` also locks the recent changes in
//! [`Live`], which never call back.

mod background;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kraftd_common::drill::is_drill_id;
use kraftd_core::controller;
use kraftd_core::controller::configs::min_isr::MinIsrDefaults;
use kraftd_core::image::Image;
use kraftd_core::node::Status;
use kraftd_core::types::{Offset, Timestamp};
use kraftd_diagnosis::facts::series::Series;
use kraftd_diagnosis::{Counts, Recurrences};
use tokio::time::Instant;

pub(super) use self::background::BackgroundWork;
use super::opened_undos::OpenedUndos;
use super::response::Error;
use crate::inspection::history::causes::Line;
use crate::inspection::history::diff::Changes;
use crate::inspection::source::history_follower::HistoryFollower;
use crate::inspection::source::live::Live;
pub(super) use crate::inspection::source::observation::Metadata;
use crate::inspection::source::observation::Observation;
use crate::inspection::source::on_demand::OnDemand;
use crate::inspection::source::origin::Origin;
use crate::inspection::source::past::{At, Start, Target};
use crate::inspection::source::topic_history::TopicHistories;
use crate::inspection::tree::{Provenance, View};

/// The logger of this module, which its background work uses too.
const LOG_TARGET: &str = module_path!();
/// From this size on, a page waits less long for the older history.
const LARGE_CLUSTER_PARTITIONS: usize = 100_000;
/// The maximum number of follower steps that one request runs.
const REQUEST_STEPS_MAX: usize = 4;
/// A node can apply records before its disk has them. A request waits this long for the disk.
const DISK_WAIT_MAX: Duration = Duration::from_millis(200);
/// The pause between two attempts to read those records.
const DISK_PAUSE: Duration = Duration::from_millis(2);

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

/// The metadata of one node, and its history, for the requests.
pub(super) struct Reader {
    pub(super) live: Arc<Live>,
    pub(super) settings: Arc<controller::Settings>,
    /// Replays the log for the history. Its steps run under this lock.
    follower: Mutex<HistoryFollower>,
    /// Extends the history to the log from before the node's start.
    pub(super) older_history: OnDemand,
    pub(super) topic_histories: TopicHistories,
    pub(super) opened_undos: OpenedUndos,
    past: Mutex<Option<CachedPast>>,
    /// The problems that the periodic diagnosis has seen come and go.
    recurrences: Mutex<Recurrences>,
}

/// The earlier state that a request has used last. The next request often needs the same one.
struct CachedPast {
    requested: At,
    metadata: Metadata,
    used_at: Instant,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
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
                // The lock stays held on purpose. Another thread could otherwise move the follower
                // beyond `published`, and its timeline would not fit the image of this response.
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
            ..self.count_partitions(image, Provenance::of(&published), &mut follower.counts)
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

        let known = lock(&self.past).take().filter(|past| {
            past.requested == at || at.0 == Target::Offset(past.metadata.provenance.offset)
        });
        let metadata = match known {
            Some(past) => past.metadata,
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
                self.count_partitions(past.image, past.provenance, &mut Arc::default())
            }
        };

        *lock(&self.past) = Some(CachedPast {
            requested: at,
            metadata: metadata.clone(),
            used_at: Instant::now(),
        });
        Ok(metadata)
    }

    /// Updates `counts` to `image`, and returns both as metadata without a timeline.
    fn count_partitions(
        &self,
        image: Image,
        provenance: Provenance,
        counts: &mut Arc<Counts>,
    ) -> Metadata {
        let min_isr = MinIsrDefaults::new(&image, self.min_isr());
        Arc::make_mut(counts).update(&image, min_isr);
        Metadata {
            image,
            provenance,
            counts: Arc::clone(counts),
            timeline: Arc::default(),
        }
    }
}

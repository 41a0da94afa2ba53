//! Runs a [`Feed`] on the files of the node. It reads at its own speed, so a slow reader neither
//! delays the node nor makes it keep events in memory.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use kraftd_core::image::Image;
use kraftd_core::node::PublishedState;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Offset, OffsetAndEpoch};
use kraftd_shell::storage::listing;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};

use super::snapshot;
use crate::observer::history::burst::Burst;
use crate::observer::history::feed::{Event, Feed};
use crate::observer::source::events;
use crate::observer::source::follower::{LogFollower, Read};
use crate::observer::source::live::Live;
use crate::observer::source::past::Start;
use crate::observer::source::recent::{EVENTS_MAX, Recent};
use crate::observer::tree::Provenance;

/// The first and the longest pause while committed records are not on this node's disk.
const PAUSES: (Duration, Duration) = (Duration::from_millis(1), Duration::from_secs(2));

/// The maximum number of reads, of about 1 MiB each, whose newest events go to the recent changes
/// at once.
const READS_MAX: usize = 8;
/// The interval between two reads of the feed of the recent changes during a burst. Meanwhile the
/// feed holds an old image.
const BURST_PAUSE: Duration = Duration::from_millis(50);
/// How many changes of partitions each read keeps during a burst. It keeps more if there is a
/// subscriber, or while the node starts.
const BURST_EVENTS: usize = 100;
/// The number of unread records that begins a burst. It is less than one slice of the controller.
const BURST_RECORDS: usize = 500;

/// Where the events begin.
#[derive(Clone, Copy, Debug)]
pub(super) enum Begin {
    /// The events begin at this offset.
    At(Offset),
    /// The events begin when the node has caught up.
    Now,
    /// The events begin after the snapshot that the node starts with, or gets from the leader.
    Snapshot,
}

/// How far a read goes.
#[derive(Clone, Copy)]
enum Limit<'a> {
    /// The read goes up to the commit offset that the node found at its start.
    Backlog(Offset),
    /// The read goes up to the end of this image, which can save the replay.
    Published(&'a PublishedState),
}

/// A change feed, and the reader of the log files that supply it.
pub(super) struct Reader {
    feed: Feed,
    begin: Begin,
    log: LogFollower,
    /// The events that [`Self::read_ahead`] has read, and that the sink has not received yet.
    pending: Vec<Event>,
    /// The log at the start was committed below this offset.
    backlog_end: Offset,
    live: Arc<Live>,
    /// Only the events that the recent changes can keep are needed.
    fills_recent: bool,
    /// The feed has read the log of the node's start.
    has_caught_up: bool,
}

impl Reader {
    /// Creates the reader. Must be called before the node runs, which may replace its log.
    pub(super) fn new(live: &Arc<Live>, begin: Begin, show_secrets: bool) -> Self {
        let first = live.published();
        let from = match begin {
            Begin::At(from) => from,
            Begin::Now | Begin::Snapshot => first.end,
        };
        let (image, end) = if first.end <= from {
            (first.image.clone(), first.end)
        } else {
            (Image::empty(), Offset::ZERO)
        };

        Self {
            feed: Feed::new(image, end, from, show_secrets),
            begin,
            log: LogFollower::new(live.dir(), end, &first),
            pending: Vec::new(),
            backlog_end: Offset::ZERO,
            live: Arc::clone(live),
            fills_recent: false,
            has_caught_up: false,
        }
    }

    /// Reads up to the first events in the log, which is committed below `committed`. If the
    /// leader's snapshot then replaces the log, the feed still has its image and its open segment.
    pub(super) fn read_ahead(&mut self, committed: Offset) -> anyhow::Result<()> {
        if !matches!(self.begin, Begin::At(_)) {
            return Ok(());
        }

        let published = self.live.published();
        let mut events = Vec::new();
        while events.is_empty() {
            if !self.read_log(Limit::Backlog(committed), &mut events)? {
                let Some(start) = self.log.passed_by(&published) else {
                    break;
                };
                self.jump(start, &mut events)?;
            }
        }

        self.pending = events;
        self.backlog_end = committed;
        Ok(())
    }

    /// Passes events, and the offset from which further ones will come, to `sink` on a new thread,
    /// until `sink` breaks or the sender of `stop` is dropped. Must be called inside a tokio
    /// runtime.
    pub(super) fn spawn(
        mut self,
        mut stop: watch::Receiver<()>,
        mut sink: impl FnMut(Vec<Event>, Offset) -> ControlFlow<()> + Send + 'static,
    ) -> anyhow::Result<oneshot::Receiver<()>> {
        let runtime = Handle::current();
        let mut commits = self.live.commits();
        let (ended, end) = oneshot::channel();

        let run = async move {
            let mut pause = PAUSES.0;
            while stop.has_changed().is_ok() {
                let before = self.feed.end();
                let published = self.live.published();
                let mut events = std::mem::take(&mut self.pending);
                let read = self.read(&published, &mut events);

                let has_begun = !matches!(self.begin, Begin::Now);
                if has_begun
                    && self.feed.end() >= self.feed.from
                    && sink(events, self.feed.position()).is_break()
                {
                    break;
                }

                let is_behind = has_begun && self.feed.end() < published.end.max(self.backlog_end);
                drop(published);
                if self.feed.end() > before {
                    pause = PAUSES.0;
                    if is_behind {
                        continue;
                    }
                } else if is_behind && pause < PAUSES.1 {
                    pause *= 2;
                    if pause >= PAUSES.1 {
                        let why = read.err().unwrap_or_else(|| anyhow!("check the disk"));
                        tracing::warn!(
                            "The metadata changes from offset {before} on cannot be read yet: \
                             {why:#}"
                        );
                    }
                }

                tokio::select! {
                    () = tokio::time::sleep(pause), if is_behind => {}
                    _ = commits.changed(), if !is_behind => {}
                    _ = stop.changed() => {}
                }
                if self.meets_burst() {
                    tokio::time::sleep(BURST_PAUSE).await;
                }
            }
            let _ = ended.send(());
        };

        let thread = std::thread::Builder::new().name("kraftd-feed".to_owned());
        thread
            .spawn(move || runtime.block_on(run))
            .context("Cannot start a thread for the change feed")?;
        Ok(end)
    }

    /// Whether the node is writing many records, and no one waits for their events. Reading at once
    /// would take a core from the node while it moves leaders.
    fn meets_burst(&self) -> bool {
        let unread = self.live.published().end.0 - self.feed.end().0;
        let can_wait = self.fills_recent && !self.live.recent().has_subscribers();
        can_wait && self.has_caught_up && unread >= BURST_RECORDS as i64
    }

    fn read(&mut self, published: &PublishedState, events: &mut Vec<Event>) -> anyhow::Result<()> {
        match self.begin {
            Begin::Now if !published.is_current => return Ok(()),
            Begin::Now => (self.feed.from, self.begin) = (published.end, Begin::At(published.end)),
            Begin::Snapshot if self.feed.end() == Offset::ZERO => {
                self.feed.from = published.log_start;
                self.live.recent().begin_at(self.feed.from);
            }
            Begin::Snapshot | Begin::At(_) => {}
        }
        if self.feed.end() < self.backlog_end
            && self.read_log(Limit::Backlog(self.backlog_end), events)?
        {
            return Ok(());
        }
        self.backlog_end = Offset::ZERO;
        self.share_image(published);
        if !self.read_log(Limit::Published(published), events)?
            && let Some(start) = self.log.passed_by(published)
        {
            self.jump(start, events)?;
        }
        self.share_image(published);
        self.has_caught_up |= published.is_current && self.feed.end() >= published.end;
        Ok(())
    }

    /// Uses the node's image if that skips no event, so that the metadata is in memory only once.
    fn share_image(&mut self, published: &PublishedState) {
        let feed = &mut self.feed;
        if !published.has_open_transaction
            && (feed.end()..=feed.position()).contains(&published.end)
        {
            feed.adopt(published.image.clone(), published.end);
        }
    }

    /// Reads the next batches up to `limit`, and adds their events. Returns whether there were any
    /// batches.
    fn read_log(&mut self, limit: Limit<'_>, events: &mut Vec<Event>) -> anyhow::Result<bool> {
        self.log.skip_to(self.feed.end());
        let mut batches = Vec::new();
        for _ in 0..if self.fills_recent { READS_MAX } else { 1 } {
            let read = match limit {
                Limit::Backlog(committed) => self.log.read_below(committed),
                Limit::Published(published) => self.log.read(published),
            };
            match read {
                Ok(Read::Batches(more)) => batches.extend(more),
                Err(fault) if batches.is_empty() => return Err(fault.into()),
                Ok(Read::Missing { .. } | Read::Nothing) | Err(_) => break,
            }
        }

        let end = batches.last().map(Batch::end_offset);
        let result = match limit {
            Limit::Published(it) if Some(it.end) == end && !it.has_open_transaction => {
                Some(&it.image)
            }
            _ => None,
        };
        let recent = self.live.recent();
        let kept = if self.has_caught_up && !recent.has_subscribers() {
            BURST_EVENTS
        } else {
            EVENTS_MAX
        };

        match self
            .fills_recent
            .then(|| Burst::find(&batches, EVENTS_MAX, kept))
        {
            Some(Some(burst)) => {
                recent.skip(burst.last);
                self.feed.apply_burst(&batches, burst, result, events);
            }
            _ => batches.iter().for_each(|it| self.feed.apply(it, events)),
        }
        Ok(!batches.is_empty())
    }

    /// Continues with the oldest snapshot that the log follows.
    fn jump(&mut self, log_start: Offset, events: &mut Vec<Event>) -> anyhow::Result<()> {
        let dir = self.live.dir();
        let ids = listing::list(dir)?.checkpoints;
        let id = ids.into_iter().filter(|id| id.offset >= log_start).min();
        let id: OffsetAndEpoch = id.context("the snapshot before the log is missing")?;
        let loaded = snapshot::load_whole(dir, id, true)?;
        let at = Provenance {
            offset: id.offset.prev(),
            epoch: id.epoch,
            time: loaded.stored.last_timestamp.unwrap_or_default(),
            committed: None,
        };

        // The recent changes could keep only a part of the net changes.
        let compares = !matches!(self.begin, Begin::Snapshot);
        if !compares && self.feed.end() == Offset::ZERO {
            self.live.recent().start_at(Start {
                offset: id.offset,
                time: at.time,
            });
        }
        self.feed.jump(loaded.image, at, compares, events);
        Ok(())
    }
}

/// Adds the changes before the snapshot that the node starts with, once a request needs them. That
/// loads an older snapshot, and replays the log after it.
fn add_older_on_demand(live: &Arc<Live>, mut stop: watch::Receiver<()>) {
    let first = live.published();
    let begin = Start {
        offset: first.end,
        time: first.last_timestamp,
    };
    if begin.offset == Offset::ZERO {
        return;
    }

    live.older_changes().defer();
    let live = Arc::clone(live);
    tokio::spawn(async move {
        tokio::select! {
            () = live.older_changes().wanted() => {}
            _ = stop.changed() => return,
        }
        let add = move || {
            add_older(&live, begin, &stop);
            live.older_changes().finish();
        };
        let thread = std::thread::Builder::new().name("kraftd-history".to_owned());
        if let Err(why) = thread.spawn(add) {
            tracing::warn!("Cannot start a thread to read older metadata changes: {why}");
        }
    });
}

/// Adds the changes before `begin` that the log still has.
fn add_older(live: &Live, begin: Start, stop: &watch::Receiver<()>) {
    let oldest = Start::read(live.dir()).filter(|oldest| oldest.offset <= begin.offset);
    let start = oldest.unwrap_or(begin);
    let older = Recent::default();
    older.start_at(start);

    let mut sink = |events| {
        older.push(events);
        match stop.has_changed() {
            Ok(_) => ControlFlow::Continue(()),
            Err(_) => ControlFlow::Break(()),
        }
    };
    let end = begin.offset;
    if start.offset < end {
        match events::read_recent(live.dir(), end, &mut sink) {
            Ok(Some(skipped)) => older.skip(skipped),
            Ok(None) => {}
            Err(why) => {
                tracing::warn!("The metadata changes before offset {end} cannot be read: {why}");
                return;
            }
        }
    }

    if stop.has_changed().is_ok() {
        live.recent().prepend(&older, end);
    }
}

/// Keeps the recent changes of `live` current. See [`Reader::spawn`].
pub(super) fn fill_recent(live: &Arc<Live>, stop: watch::Receiver<()>) -> anyhow::Result<()> {
    let newest = live.recent().newest().first().map(|it| it.offset.next());
    if newest.is_none() {
        live.recent().begin_at(live.published().end);
        add_older_on_demand(live, stop.clone());
    }
    let reader = Reader {
        fills_recent: true,
        ..Reader::new(live, newest.map_or(Begin::Snapshot, Begin::At), false)
    };
    let live = Arc::clone(live);
    let sink = move |events, _| {
        live.recent().push(events);
        ControlFlow::Continue(())
    };
    reader.spawn(stop, sink).map(drop)
}

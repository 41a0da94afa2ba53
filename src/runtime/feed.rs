//! Runs a [`Feed`] on the files of the node, for `--follow`. It reads at its own speed, so a slow
//! reader neither delays the node and its page, nor makes it keep events in memory.

use std::ops::ControlFlow;
use std::sync::Arc;

use anyhow::Context as _;
use kraftd_core::image::Image;
use kraftd_core::node::PublishedState;
use kraftd_core::types::Offset;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};

use super::{snapshot, thread};
use crate::inspection::history::feed::{Event, Feed};
use crate::inspection::source::follower::{LogFollower, Pace, Read, snapshot_for};
use crate::inspection::source::live::Live;
use crate::inspection::tree::Provenance;

/// A change feed, and the reader of the log files that supply it.
pub(super) struct FeedReader {
    feed: Feed,
    /// Whether the first offset of the events is known. If not, they begin when the node has caught
    /// up.
    has_begun: bool,
    log: LogFollower,
    /// The events that [`Self::read_ahead`] has read, and that the sink has not received yet.
    pending: Vec<Event>,
    /// The offset below which the log was known to be committed when the node started.
    backlog_end: Offset,
    live: Arc<Live>,
}

impl FeedReader {
    /// Creates a reader whose events start at `begin`, or else when the node has caught up. Must be
    /// called before the node runs, which may replace its log.
    pub(super) fn new(live: &Arc<Live>, begin: Option<Offset>, show_secrets: bool) -> Self {
        let first = live.published();
        let from = begin.unwrap_or(first.end);
        let (image, end) = if first.end <= from {
            (first.image.clone(), first.end)
        } else {
            (Image::empty(), Offset::ZERO)
        };

        Self {
            feed: Feed::new(image, end, from, show_secrets),
            has_begun: begin.is_some(),
            log: LogFollower::new(live.dir(), end, &first),
            pending: Vec::new(),
            backlog_end: Offset::ZERO,
            live: Arc::clone(live),
        }
    }

    /// Reads up to the first events in the log, which is committed below `committed`. If the
    /// leader's snapshot then replaces the log, the feed still has its image and its open segment.
    pub(super) fn read_ahead(&mut self, committed: Offset) -> anyhow::Result<()> {
        if !self.has_begun {
            return Ok(());
        }

        let published = self.live.published();
        let mut events = Vec::new();
        while events.is_empty() {
            if !self.read_backlog(committed, &mut events)? {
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
        let mut pace = Pace::new(self.live.commits());
        let (ended, end) = oneshot::channel();

        let run = async move {
            while stop.has_changed().is_ok() {
                let before = self.feed.end();
                let published = self.live.published();
                let mut events = std::mem::take(&mut self.pending);
                let read = self.read(&published, &mut events);

                let has_reached_start = self.has_begun && self.feed.end() >= self.feed.from;
                if has_reached_start && sink(events, self.feed.position()).is_break() {
                    break;
                }

                let after = self.feed.end();
                let goal = if self.has_begun {
                    published.end.max(self.backlog_end)
                } else {
                    after
                };
                drop(published);
                tokio::select! {
                    () = pace.wait([before, after, goal], read.err()) => {}
                    _ = stop.changed() => {}
                }
            }
            let _ = ended.send(());
        };

        thread::spawn("kraftd-feed", move || runtime.block_on(run))
            .context("Cannot start a thread for the change feed")?;
        Ok(end)
    }

    fn read(&mut self, published: &PublishedState, events: &mut Vec<Event>) -> anyhow::Result<()> {
        if !self.has_begun {
            if !published.is_current {
                return Ok(());
            }
            (self.feed.from, self.has_begun) = (published.end, true);
        }

        if self.feed.end() < self.backlog_end && self.read_backlog(self.backlog_end, events)? {
            return Ok(());
        }
        self.backlog_end = Offset::ZERO;

        self.share_image(published);
        self.log.skip_to(self.feed.end());
        let read = self.log.read(published)?;
        if !self.apply(read, events)
            && let Some(start) = self.log.passed_by(published)
        {
            self.jump(start, events)?;
        }
        self.share_image(published);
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

    /// Reads the next batches below the commit offset that the node found at its start. Returns
    /// whether there were any.
    fn read_backlog(&mut self, committed: Offset, events: &mut Vec<Event>) -> anyhow::Result<bool> {
        self.log.skip_to(self.feed.end());
        let read = self.log.read_below(committed)?;
        Ok(self.apply(read, events))
    }

    /// Adds the events of the batches that were read. Returns whether there were any batches.
    fn apply(&mut self, read: Read, events: &mut Vec<Event>) -> bool {
        let Read::Batches(batches) = read else {
            return false;
        };
        for batch in &batches {
            self.feed.apply(batch, events);
        }
        true
    }

    /// Continues the feed from a snapshot, because the log now starts at `log_start` and no longer
    /// has the next records.
    fn jump(&mut self, log_start: Offset, events: &mut Vec<Event>) -> anyhow::Result<()> {
        let dir = self.live.dir();
        let id = snapshot_for(dir, log_start)?;
        let loaded = snapshot::load_whole(dir, id, true)?;
        let at = Provenance {
            offset: id.offset.prev(),
            epoch: id.epoch,
            time: loaded.stored.last_timestamp.unwrap_or_default(),
            committed: None,
        };

        self.feed.jump(loaded.image, at, true, events);
        Ok(())
    }
}

//! All changes of one topic, as `kraftd history --topic` reads them from the log of a running node.
//!
//! A node keeps only the newest events of the whole cluster. So the log is read when someone asks
//! about a topic, and the node's events then keep that history current.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kraftd_common::Failure;
use kraftd_core::types::{Offset, Timestamp};
use tokio::time::Instant;

use super::events::{self, Span};
use super::past::Start;
use super::recent::Recent;
use crate::inspection::history::causes::{Causes, Line};
use crate::inspection::history::feed::Event;
use crate::inspection::history::filter::Filter;
use crate::inspection::history::undo;

/// How many topics stay in memory, and how long after their last use.
const CACHED_TOPICS_MAX: usize = 8;
const CACHE_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of lines, and of events, that are kept of one topic.
const ENTRIES_MAX: usize = 5_000;
/// In a burst, the node drops events, so each refresh of a page would read the log again. The next
/// read waits for this multiple of the time that the last one took.
const READ_BACKOFF_FACTOR: u32 = 10;

/// What is known of a topic.
#[derive(Clone, Debug, Default)]
pub struct TopicHistory {
    /// The lines, the oldest first.
    pub lines: VecDeque<Arc<Line>>,
    /// The events for which `--undo` prints a command or a note, the oldest first.
    pub events: VecDeque<Arc<Event>>,
    /// Where `lines` and `events` begin; `None` for a log without records.
    pub start: Option<Start>,
    /// The log has older changes than these, or some that cannot be read.
    pub lacks_changes: bool,
    /// The last offset that was read, if later changes are missing until the next read.
    pub outdated_after: Option<Offset>,
}

/// Builds the history of one topic from the log, and extends it with newer events.
struct HistoryCollector {
    filter: Filter,
    causes: Causes,
    history: TopicHistory,
    last_offset: Offset,
}

impl HistoryCollector {
    fn read(dir: &Path, topic: &str, last_offset: Offset) -> Result<Self, Failure> {
        let filter = Filter {
            topic: Some(topic.to_owned()),
            ..Filter::ALL
        };
        let mut collector = Self {
            causes: Causes::new(&filter),
            filter,
            history: TopicHistory::default(),
            last_offset,
        };

        let span = Span {
            topic: Some(topic),
            end: Some(last_offset),
            ..Span::default()
        };
        let mut sink = |batch: Vec<Event>| {
            collector.add_batch(&Vec::from_iter(batch.into_iter().map(Arc::new)));
            ControlFlow::Continue(())
        };
        let whole = events::read(dir, span, &mut sink, &mut |_, _| ())?;

        let history = &mut collector.history;
        history.start = history.start.or(whole.start);
        history.lacks_changes |= whole.end.lacks_records;
        Ok(collector)
    }

    fn add_batch(&mut self, batch: &[Arc<Event>]) {
        let history = &mut self.history;
        let lines = self.causes.push(batch.iter().map(Arc::as_ref));
        history.lines.extend(lines.into_iter().map(Arc::new));

        let is_kept = |event: &&Arc<Event>| {
            self.filter.accepts(&event.change) && undo::is_relevant(&event.change)
        };
        history.events.extend(batch.iter().filter(is_kept).cloned());

        while history.lines.len() > ENTRIES_MAX
            && let Some(oldest) = history.lines.pop_front()
        {
            history.start_after(oldest.offset, oldest.time);
        }
        while history.events.len() > ENTRIES_MAX
            && let Some(oldest) = history.events.pop_front()
        {
            history.start_after(oldest.offset, oldest.time);
        }
    }

    /// Adds the events that the node has seen since the last call. Returns false, and adds none, if
    /// the node has already dropped some of them.
    fn catch_up(&mut self, recent: &Recent) -> bool {
        let (events, is_complete) = recent.after(self.last_offset);
        if is_complete {
            for batch in events.chunk_by(|a, b| a.time == b.time) {
                self.add_batch(batch);
            }
            self.last_offset = events.last().map_or(self.last_offset, |last| last.offset);
        }
        is_complete
    }
}

impl TopicHistory {
    fn start_after(&mut self, offset: Offset, time: Timestamp) {
        let offset = offset.next();
        if self.start.is_none_or(|start| start.offset < offset) {
            self.start = Some(Start { offset, time });
        }
        self.lacks_changes = true;
    }
}

struct CachedHistory {
    topic: String,
    /// The history, or why the log cannot be read.
    collector: Result<HistoryCollector, String>,
    used_at: Instant,
    next_read_at: Instant,
}

/// The histories that were used last.
#[derive(Default)]
pub struct TopicHistories(Mutex<Vec<CachedHistory>>);

impl TopicHistories {
    /// Whether the topic's history must be read from the log now, because the node's recent events
    /// do not cover it.
    pub fn needs_read(&self, topic: &str, recent: &Recent) -> bool {
        let mut entries = self.lock();
        let Some(entry) = entries.iter_mut().find(|entry| entry.topic == topic) else {
            return !recent.has_whole_log();
        };

        let is_current = (entry.collector.as_mut()).is_ok_and(|known| known.catch_up(recent));
        !is_current && Instant::now() >= entry.next_read_at
    }

    /// Reads the log in `dir` up to `last_offset`, which can take seconds.
    pub fn read(&self, dir: &Path, topic: &str, last_offset: Offset) {
        let began = Instant::now();
        let collector = HistoryCollector::read(dir, topic, last_offset);
        let entry = CachedHistory {
            topic: topic.to_owned(),
            collector: collector.map_err(|failure| failure.to_string()),
            used_at: Instant::now(),
            next_read_at: began + began.elapsed() * READ_BACKOFF_FACTOR,
        };

        let mut entries = self.lock();
        entries.retain(|other| other.topic != topic);
        entries.sort_by_key(|other| Reverse(other.used_at));
        entries.truncate(CACHED_TOPICS_MAX - 1);
        entries.push(entry);
    }

    /// The history of a topic, or why it cannot be read. `None` if it was not read.
    pub fn get(&self, topic: &str, recent: &Recent) -> Option<Result<TopicHistory, String>> {
        let mut entries = self.lock();
        let entry = entries.iter_mut().find(|entry| entry.topic == topic)?;
        entry.used_at = Instant::now();

        let collector = match &mut entry.collector {
            Ok(collector) => collector,
            Err(why) => return Some(Err(why.clone())),
        };
        let is_current = collector.catch_up(recent);

        let mut history = collector.history.clone();
        (history.lines).extend(collector.causes.open_line().map(Arc::new));
        history.outdated_after = (!is_current).then_some(collector.last_offset);
        Some(Ok(history))
    }

    pub fn forget_unused(&self) {
        let is_used = |entry: &CachedHistory| entry.used_at.elapsed() < CACHE_IDLE_TIMEOUT;
        self.lock().retain(is_used);
    }

    fn lock(&self) -> MutexGuard<'_, Vec<CachedHistory>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

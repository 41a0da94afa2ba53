//! The newest events of the feed and their lines, in memory.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kraftd_core::types::{Offset, Timestamp};
use tokio::sync::watch;

use super::past::Start;
use crate::inspection::history::causes::Line;
use crate::inspection::history::change::Change;
use crate::inspection::history::feed::Event;

/// The maximum number of entries in each ring.
pub const EVENTS_MAX: usize = 2_000;
const RING_BYTES_MAX: usize = 2 << 20;

/// The newest events, and the newest lines. A line also counts the events that are gone. Each kind
/// has its own limit, so that changes of partitions do not displace their cause, nor a tool's many
/// quotas the one harmful config.
#[derive(Debug, Default)]
pub struct Recent {
    kept: Mutex<RecentEvents>,
    last: watch::Sender<Offset>,
}

#[derive(Debug, Default)]
struct RecentEvents {
    /// The events by kind. Each has a sequence number, which restores the order of events that have
    /// the same offset but different kinds.
    events: BTreeMap<&'static str, Ring<(u64, Arc<Event>)>>,
    event_count: u64,
    lines: BTreeMap<&'static str, Ring<Arc<Line>>>,
    /// The last line, which may still grow.
    open_line: Option<Arc<Line>>,
    /// Events below this offset may be missing.
    complete_from: Offset,
    /// Lines below this offset were displaced.
    lines_from: Offset,
    start: Option<Start>,
    /// An event was displaced or left out.
    has_missed: bool,
    is_closed: bool,
}

/// A ring buffer, limited in entries and bytes. Each entry is stored with its approximate size.
#[derive(Debug)]
struct Ring<T> {
    entries: VecDeque<(T, usize)>,
    bytes: usize,
}

impl<T> Default for Ring<T> {
    fn default() -> Self {
        Self {
            entries: VecDeque::new(),
            bytes: 0,
        }
    }
}

impl<T> Ring<T> {
    /// Adds an entry, and returns the newest of those that it has displaced.
    fn push(&mut self, entry: T, bytes: usize) -> Option<T> {
        self.entries.push_back((entry, bytes));
        self.bytes += bytes;

        let mut displaced = None;
        while (self.entries.len() > EVENTS_MAX || self.bytes > RING_BYTES_MAX)
            && let Some((oldest, bytes)) = self.entries.pop_front()
        {
            self.bytes -= bytes;
            displaced = Some(oldest);
        }
        displaced
    }

    fn iter(&self) -> impl Iterator<Item = &T> {
        self.entries.iter().map(|(entry, _)| entry)
    }
}

/// The approximate memory of an event. Changes of partitions come in bursts, so they are not
/// rendered to measure them.
fn event_bytes(event: &Event) -> usize {
    match &event.change {
        Change::Partition(change) => {
            let states = change.values.iter();
            states.map(|state| 200 + 30 * state.replicas.len()).sum()
        }
        Change::Topic(_, topic) => {
            let definitions = topic.iter().map(|definition| definition.bytes());
            event.line().len() + definitions.sum::<usize>()
        }
        _ => event.line().len(),
    }
}

impl RecentEvents {
    fn add_event(&mut self, event: Event) {
        let Event { offset, time, .. } = event;
        if offset == Offset::ZERO {
            self.start = Some(Start { offset, time });
        }

        // An event of this size would displace the others.
        let bytes = event_bytes(&event);
        if bytes > RING_BYTES_MAX / 8 {
            return self.note_dropped(offset);
        }

        let is_partition = event.change.partition().is_some();
        let ring = self.events.entry(event.change.kind()).or_default();
        self.event_count += 1;
        match ring.push((self.event_count, Arc::new(event)), bytes) {
            Some((_, oldest)) if is_partition => self.note_dropped(oldest.offset),
            Some((_, oldest)) => self.start_after(oldest.offset, oldest.time),
            None => {}
        }
    }

    fn add_line(&mut self, line: Line) {
        let bytes = line.sentence.rest.len() + line.searched_bytes();
        let ring = self.lines.entry(line.kind).or_default();
        if let Some(oldest) = ring.push(Arc::new(line), bytes) {
            self.lines_from = self.lines_from.max(oldest.offset.next());
        }
    }

    /// Notes that an event at `offset` is not kept.
    fn note_dropped(&mut self, offset: Offset) {
        self.has_missed = true;
        self.complete_from = self.complete_from.max(offset.next());
    }

    /// Notes that the event at `offset`, which is not about a partition, is missing. The complete
    /// history then starts after it.
    fn start_after(&mut self, offset: Offset, time: Timestamp) {
        self.note_dropped(offset);
        let offset = offset.next();
        if self.start.is_none_or(|start| start.offset < offset) {
            self.start = Some(Start { offset, time });
        }
    }
}

impl Recent {
    /// Adds events, with all others of their offsets, and the lines that they have completed.
    pub fn push(&self, events: Vec<Event>, lines: Vec<Line>) {
        let last = events.last().map(|event| event.offset);

        let mut kept = self.lock();
        events.into_iter().for_each(|event| kept.add_event(event));
        for line in lines {
            kept.open_line = None;
            kept.add_line(line);
        }
        drop(kept);

        if let Some(last) = last {
            self.last.send_replace(last);
        }
    }

    pub fn set_open_line(&self, line: Option<Line>) {
        self.lock().open_line = line.map(Arc::new);
    }

    /// Discards all events and lines. The events are complete again from `offset` on.
    pub fn begin_at(&self, offset: Offset) {
        let empty = Self::default();
        empty.lock().complete_from = offset;
        self.replace(&empty);
    }

    /// Notes that there is no log before `start`.
    pub fn confirm_start(&self, start: Start) {
        self.lock().start.get_or_insert(start);
    }

    /// Replaces the events and lines with those of `other`, which is left empty.
    pub fn replace(&self, other: &Self) {
        let taken = std::mem::take(&mut *other.lock());
        let mut kept = self.lock();
        *kept = RecentEvents {
            is_closed: kept.is_closed,
            ..taken
        };
        drop(kept);

        self.last
            .send_modify(|last| *last = other.last().max(*last));
    }

    /// The lines, the oldest first.
    pub fn lines(&self) -> Vec<Arc<Line>> {
        let kept = self.lock();
        let complete = kept.lines.values().flat_map(Ring::iter);
        let mut lines = Vec::from_iter(complete.chain(&kept.open_line).cloned());
        lines.sort_by_key(|line| line.first_offset);
        lines
    }

    /// The offset below which lines were displaced.
    pub fn lines_from(&self) -> Offset {
        self.lock().lines_from
    }

    /// The point from which no event is missing, apart from partition changes; [`Self::after`]
    /// tells whether those are complete. `None` while the older log is being read, or if that
    /// failed.
    pub fn start(&self) -> Option<Start> {
        self.lock().start
    }

    /// Whether there is an event for each change in the node's log.
    pub fn has_whole_log(&self) -> bool {
        let kept = self.lock();
        kept.start.is_some() && !kept.has_missed
    }

    /// All events, the newest first.
    pub fn newest(&self) -> Vec<Arc<Event>> {
        let (mut events, _) = self.after(Offset(-1));
        events.reverse();
        events
    }

    /// The events that are not changes of partitions, the oldest first.
    pub fn without_partitions(&self) -> Vec<Arc<Event>> {
        let (mut events, _) = self.after(Offset(-1));
        events.retain(|event| event.change.partition().is_none());
        events
    }

    /// The events after `offset`, the oldest first, and whether none is missing.
    pub fn after(&self, offset: Offset) -> (Vec<Arc<Event>>, bool) {
        let kept = self.lock();
        let newer = kept.events.values().flat_map(|ring| {
            let first = (ring.entries).partition_point(|((_, event), _)| event.offset <= offset);
            ring.entries.range(first..).map(|(numbered, _)| numbered)
        });
        let mut numbered = Vec::from_iter(newer);
        numbered.sort_by_key(|(number, _)| number);

        let events = Vec::from_iter(numbered.into_iter().map(|(_, event)| Arc::clone(event)));
        (events, offset.next() >= kept.complete_from)
    }

    /// Ends the feed when its source is replaced, for example because the log has lost some of
    /// these events. No further ones come.
    pub fn close(&self) {
        self.lock().is_closed = true;
        self.last.send_modify(|_| ());
    }

    pub fn is_closed(&self) -> bool {
        self.lock().is_closed
    }

    /// The offset of the last event.
    pub fn last(&self) -> Offset {
        *self.last.borrow()
    }

    /// Notifies a client that wants every event, with the offset of the last one.
    pub fn subscribe(&self) -> watch::Receiver<Offset> {
        self.last.subscribe()
    }

    pub fn has_subscribers(&self) -> bool {
        self.last.receiver_count() > 0
    }

    fn lock(&self) -> MutexGuard<'_, RecentEvents> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use kraftd_core::types::{PartitionId, Uuid};

    use super::*;
    use crate::inspection::history::change::{Pair, PartitionChange};
    use crate::inspection::tree::Provenance;

    fn event_at(offset: i64, change: Change) -> Event {
        let offset = Offset(offset);
        Event::new(
            Provenance {
                offset,
                ..Provenance::NONE
            },
            change,
        )
    }

    #[test]
    fn partitions_do_not_displace_other_events_and_loss_is_reported() {
        let partition = PartitionChange {
            topic: "t".to_owned(),
            topic_id: Uuid::nil(),
            index: PartitionId(0),
            values: Pair {
                before: None,
                after: Some(Default::default()),
            },
            fields: Vec::new(),
            is_unclean: false,
            rescue: None,
            comparison: None,
        };
        let event = |offset| match offset {
            0 => event_at(0, Change::KraftVersion(1)),
            _ => event_at(offset, Change::Partition(partition.clone().into())),
        };
        let recent = Recent::default();
        recent.push((0..=2_500).map(event).collect(), Vec::new());
        assert_eq!(recent.newest().pop().unwrap().offset, Offset::ZERO);
        assert!(!recent.after(Offset(499)).1);
        let (events, is_complete) = recent.after(Offset(500));
        assert_eq!((events.len(), is_complete), (2_000, true));

        let (older, newer) = (Recent::default(), Recent::default());
        older.push((0..8).map(event).collect(), Vec::new());
        newer.begin_at(Offset(5));
        newer.push((5..8).map(event).collect(), Vec::new());
        assert_eq!((newer.start(), newer.after(Offset(-1)).1), (None, false));
        newer.replace(&older);
        let (events, is_complete) = newer.after(Offset(-1));
        assert!(events.iter().map(|it| it.offset.0).eq(0..8) && is_complete);
        assert_eq!(newer.start().unwrap().offset, Offset::ZERO);
    }

    #[test]
    fn many_events_of_one_kind_displace_no_other_kind() {
        let recent = Recent::default();
        let flood = (1..=2_500).map(|offset| event_at(offset, Change::Unknown(String::new())));
        recent.push(vec![event_at(0, Change::KraftVersion(1))], Vec::new());
        assert!(recent.has_whole_log());

        recent.push(flood.collect(), Vec::new());
        assert_eq!(recent.without_partitions()[0].offset, Offset::ZERO);
        assert_eq!(recent.start().unwrap().offset, Offset(501));
        assert!(!recent.has_whole_log());
    }

    #[test]
    fn oversized_event_does_not_hide_a_later_loss() {
        let recent = Recent::default();
        recent.begin_at(Offset(51));
        let oversized = event_at(3, Change::Unknown(" ".repeat(RING_BYTES_MAX)));
        recent.push(vec![oversized], Vec::new());
        let is_complete = [2, 3, 49, 50].map(|it| recent.after(Offset(it)).1);
        assert_eq!(is_complete, [false, false, false, true]);
    }
}

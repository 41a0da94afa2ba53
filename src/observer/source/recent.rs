//! The newest events of the feed, in memory.

use std::collections::VecDeque;
use std::sync::Arc;

use kraftd_core::types::Offset;
use tokio::sync::watch;

use super::past::Start;
use crate::observer::history::change::Change;
use crate::observer::history::feed::Event;

/// The maximum number of events in each ring.
pub const EVENTS_MAX: usize = 2_000;
const BYTES_MAX: usize = 2 << 20;

/// The newest events. Changes of partitions have their own limit, so that they do not displace
/// their cause.
#[derive(Debug, Default)]
pub struct Recent {
    kept: std::sync::Mutex<Kept>,
    last: watch::Sender<Offset>,
}

#[derive(Debug, Default)]
struct Kept {
    /// Other events and those of partitions, each with their size.
    rings: [(VecDeque<Arc<Event>>, usize); 2],
    /// Events below this offset may be missing.
    complete_from: Offset,
    start: Option<Start>,
    is_closed: bool,
}

/// The approximate memory of an event. Changes of partitions come in bursts, so they are not
/// rendered to measure them.
fn size(event: &Event) -> usize {
    match &event.change {
        Change::Partition(it) => it
            .values
            .iter()
            .map(|it| 200 + 30 * it.replicas.len())
            .sum(),
        Change::Topic(_, it) => event.line().len() + it.iter().map(|it| it.bytes()).sum::<usize>(),
        _ => event.line().len(),
    }
}

impl Kept {
    fn add(&mut self, events: impl Iterator<Item = Arc<Event>>) {
        for event in events {
            let offset = event.offset;
            let time = event.time;
            if offset == Offset::ZERO {
                self.start = Some(Start { offset, time });
            }

            // An event of this size would displace the others.
            if size(&event) > BYTES_MAX / 8 {
                self.complete_from = self.complete_from.max(offset.next());
                continue;
            }

            let is_partition = event.change.partition().is_some();
            let (ring, bytes) = &mut self.rings[usize::from(is_partition)];
            *bytes += size(&event);
            ring.push_back(event);
            while (ring.len() > EVENTS_MAX || *bytes > BYTES_MAX)
                && let Some(oldest) = ring.pop_front()
            {
                *bytes -= size(&oldest);
                let offset = oldest.offset.next();
                let time = oldest.time;
                self.complete_from = self.complete_from.max(offset);
                if !is_partition {
                    self.start = Some(Start { offset, time });
                }
            }
        }
    }
}

impl Recent {
    /// Adds events, with all others of their offsets.
    pub fn push(&self, events: Vec<Event>) {
        let Some(last) = events.last().map(|event| event.offset) else {
            return;
        };
        self.lock().add(events.into_iter().map(Arc::new));
        self.last.send_replace(last);
    }

    /// Notes that the feed has left out changes of partitions up to this offset.
    pub fn skip(&self, last: Offset) {
        let mut kept = self.lock();
        kept.complete_from = kept.complete_from.max(last.next());
    }

    /// Notes that the feed has no events below `offset`.
    pub fn begin_at(&self, offset: Offset) {
        self.lock().complete_from = offset;
    }

    /// Notes that the feed begins at `start`, and that there is no older log.
    pub fn start_at(&self, start: Start) {
        let mut kept = self.lock();
        (kept.complete_from, kept.start) = (start.offset, Some(start));
    }

    /// Adds the events of `older`, which end where these begin, at the offset `begin`.
    pub fn prepend(&self, older: &Self, begin: Offset) {
        let mut merged = std::mem::take(&mut *older.lock());
        let mut kept = self.lock();

        if kept.complete_from > begin {
            merged.complete_from = kept.complete_from;
        }
        merged.start = kept.start.or(merged.start);
        for (ring, _) in &mut kept.rings {
            merged.add(ring.drain(..));
        }
        *kept = merged;
    }

    /// Where the events begin; those of partitions may begin later, see [`Self::after`]. `None`
    /// while the older log is being read, or if that failed.
    pub fn start(&self) -> Option<Start> {
        self.lock().start
    }

    /// All events, the newest first.
    pub fn newest(&self) -> Vec<Arc<Event>> {
        let (mut events, _) = self.after(Offset(-1));
        events.reverse();
        events
    }

    /// The events that are not changes of partitions, the oldest first.
    pub fn without_partitions(&self) -> Vec<Arc<Event>> {
        let kept = self.lock();
        let [(others, _), _] = &kept.rings;
        others.iter().cloned().collect()
    }

    /// The events after `offset`, the oldest first, and whether none is missing.
    pub fn after(&self, offset: Offset) -> (Vec<Arc<Event>>, bool) {
        let kept = self.lock();
        let rings = kept.rings.iter();
        let newer = rings
            .flat_map(|(ring, _)| ring.range(ring.partition_point(|it| it.offset <= offset)..));
        let mut events: Vec<_> = newer.cloned().collect();
        events.sort_by_key(|event| event.offset);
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

    fn lock(&self) -> std::sync::MutexGuard<'_, Kept> {
        self.kept
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use kraftd_core::types::{PartitionId, Uuid};

    use super::*;
    use crate::observer::history::change::{Pair, PartitionChange};
    use crate::observer::tree::Provenance;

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
        recent.push((0..=2_500).map(event).collect());
        assert_eq!(recent.newest().pop().unwrap().offset, Offset::ZERO);
        assert!(!recent.after(Offset(499)).1);
        let (events, is_complete) = recent.after(Offset(500));
        assert_eq!((events.len(), is_complete), (2_000, true));

        let (older, newer) = (Recent::default(), Recent::default());
        older.push((0..5).map(event).collect());
        newer.begin_at(Offset(5));
        newer.push((5..8).map(event).collect());
        assert_eq!((newer.start(), newer.after(Offset(-1)).1), (None, false));
        newer.prepend(&older, Offset(5));
        let (events, is_complete) = newer.after(Offset(-1));
        assert!(events.iter().map(|it| it.offset.0).eq(0..8) && is_complete);
        assert_eq!(newer.start().unwrap().offset, Offset::ZERO);
    }

    #[test]
    fn oversized_event_does_not_hide_a_later_loss() {
        let recent = Recent::default();
        recent.skip(Offset(50));
        recent.push(vec![event_at(3, Change::Unknown(" ".repeat(BYTES_MAX)))]);
        let is_complete = [2, 3, 49, 50].map(|it| recent.after(Offset(it)).1);
        assert_eq!(is_complete, [false, false, false, true]);
    }
}

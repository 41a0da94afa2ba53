//! The newest events of the feed, in memory.

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::sync::watch;

use super::feed::Event;
use crate::types::Offset;

/// Limits of each ring.
const EVENTS_MAX: usize = 2_000;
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
}

impl Recent {
    /// Adds events, with all others of their offsets.
    pub fn push(&self, events: Vec<Event>) {
        let Some(last) = events.last().map(|event| event.offset) else {
            return;
        };
        let mut guard = self.lock();
        let kept = &mut *guard;
        for event in events {
            // It would displace the others.
            if event.json.len() > BYTES_MAX / 8 {
                kept.complete_from = event.offset.next();
                continue;
            }
            let (ring, bytes) = &mut kept.rings[usize::from(event.what.kind == "partition")];
            *bytes += event.json.len();
            ring.push_back(Arc::new(event));
            while (ring.len() > EVENTS_MAX || *bytes > BYTES_MAX)
                && let Some(oldest) = ring.pop_front()
            {
                *bytes -= oldest.json.len();
                kept.complete_from = kept.complete_from.max(oldest.offset.next());
            }
        }
        drop(guard);
        self.last.send_replace(last);
    }

    /// The feed has no events below `offset`.
    pub fn begin_at(&self, offset: Offset) {
        self.lock().complete_from = offset;
    }

    /// All events, the newest first.
    pub fn newest(&self) -> Vec<Arc<Event>> {
        let (mut events, _) = self.after(Offset(-1));
        events.reverse();
        events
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

    /// Notifies of new events, with the offset of the last one.
    pub fn subscribe(&self) -> watch::Receiver<Offset> {
        self.last.subscribe()
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Kept> {
        self.kept
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observe::described::Described;
    use crate::types::Timestamp;

    #[test]
    fn partitions_do_not_displace_other_events_and_loss_is_reported() {
        let event = |offset| Event {
            offset: Offset(offset),
            time: Timestamp(0),
            what: Described {
                kind: if offset == 0 { "broker" } else { "partition" },
                ..Described::default()
            },
            json: String::new(),
        };
        let recent = Recent::default();
        recent.push((0..=2_500).map(event).collect());
        assert_eq!(recent.newest().pop().unwrap().what.kind, "broker");
        assert!(!recent.after(Offset(499)).1);
        let (events, is_complete) = recent.after(Offset(500));
        assert_eq!((events.len(), is_complete), (2_000, true));
    }
}

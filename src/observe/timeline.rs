//! Feeds a [`Timeline`] from the segments of a log, also from those before the newest snapshot.

use std::path::Path;
use std::sync::Arc;

use crate::advice::Timeline;
use crate::node::Published;
use crate::storage::listing;
use crate::storage::reader::{Cursor, Item, Source};
use crate::types::Offset;

/// Reads of about 1 MiB in one call of [`Follower::catch_up`].
const READS_MAX: usize = 8;

/// The timeline of the files at `path` below `until`. Damage counts as a gap.
///
/// # Errors
/// One sentence: the files cannot be read.
pub fn read(path: &Path, until: Offset) -> Result<Timeline, String> {
    let source = Source::open(path).map_err(|fault| fault.sentence)?;
    let mut timeline = Timeline::default();
    for item in source.walk_log() {
        match item.map_err(|fault| fault.sentence)? {
            (_, Item::Batch { batch, .. }) if batch.base_offset() >= until => break,
            (_, Item::Batch { batch, .. }) => timeline.add_batch(&batch, until),
            (_, Item::Damage(_)) => {}
        }
    }
    Ok(timeline)
}

/// The timeline of a running node. It reads the log on demand, so commits cost nothing.
#[derive(Debug, Default)]
pub struct Follower {
    timeline: Arc<Timeline>,
    /// The log, the next offset in it, and [`Published::replaced_end`] of that log.
    place: Option<(Cursor, Offset, Offset)>,
}

impl Follower {
    /// Reads a limited part of the log in `dir`. Returns whether more can be read.
    pub fn catch_up(&mut self, dir: &Path, published: &Published) -> bool {
        let replaced_end = published.replaced_end;
        let (cursor, next, known_end) = self.place.get_or_insert_with(|| {
            let first = listing::list(dir).ok();
            let first = first.and_then(|it| it.logs.into_iter().min());
            let next = first.unwrap_or(published.log_start);
            (Cursor::new(dir), next, replaced_end)
        });
        if *known_end != replaced_end {
            (*cursor, *next, *known_end) =
                (Cursor::new(dir), replaced_end.max(*next), replaced_end);
        }
        for _ in 0..READS_MAX {
            // The feed of the changes reports a log that cannot be read.
            let batches = cursor.read(*next, published.end).unwrap_or_default();
            for batch in &batches {
                Arc::make_mut(&mut self.timeline).add_batch(batch, published.end);
            }
            match batches.last() {
                Some(last) => *next = last.end_offset(),
                None if *next < published.log_start => *next = published.log_start,
                None => return false,
            }
        }
        true
    }

    /// The timeline of an image that ends at `end`; an empty one if the log is not read that far.
    pub fn up_to(&self, end: Offset) -> Arc<Timeline> {
        match self.timeline.end() == end {
            true => Arc::clone(&self.timeline),
            false => Arc::default(),
        }
    }
}

//! Feeds a [`Timeline`] from the segments of a log, also from those before the newest snapshot.

use std::path::Path;
use std::sync::Arc;

use kraftd_common::Failure;
use kraftd_core::node::Published;
use kraftd_core::types::Offset;
use kraftd_diagnosis::Timeline;
use kraftd_shell::storage::listing;
use kraftd_shell::storage::named::NamedPath;
use kraftd_shell::storage::reader::{Item, Source};

use super::follower::{LogFollower, Read};

/// Reads of about 1 MiB in one call of [`Follower::catch_up`].
const READS_MAX: usize = 8;

/// The timeline of the files at `path` below `until`. Damage counts as a gap.
///
/// # Errors
/// One sentence: the files cannot be read.
pub fn read<'a>(path: impl Into<NamedPath<'a>>, until: Offset) -> Result<Timeline, Failure> {
    let source = Source::open(path)?;
    let mut timeline = Timeline::default();
    for item in source.walk_log() {
        match item? {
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
    /// The offset at which reading began.
    first: Offset,
    log: Option<LogFollower>,
}

impl Follower {
    /// Reads a limited part of the log in `dir`. Returns whether more can be read.
    pub fn catch_up(&mut self, dir: &Path, published: &Published) -> bool {
        let may_lack_older = self.log.is_none() || self.first > Offset::ZERO;
        let oldest = may_lack_older.then(|| listing::list(dir).ok()?.logs.into_iter().min());
        let oldest = oldest.flatten();
        // An observer that copies the log again can get older segments.
        if oldest.is_some_and(|it| it < self.first) {
            *self = Self::default();
        }
        let log = self.log.get_or_insert_with(|| {
            self.first = oldest.unwrap_or(published.log_start);
            LogFollower::new(dir, self.first, published)
        });
        for _ in 0..READS_MAX {
            match (log.read(published), log.passed_by(published)) {
                (Ok(Read::Batches(batches)), _) => {
                    for batch in &batches {
                        Arc::make_mut(&mut self.timeline).add_batch(batch, published.end);
                    }
                }
                (Ok(Read::Missing { until }), _) | (Err(_), Some(until)) => log.skip_to(until),
                // The feed of the changes reports a log that cannot be read.
                (Ok(Read::Nothing) | Err(_), _) => return false,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn follower_reads_older_segments_that_appear_later() {
        let all = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("fixtures/4.4.0/full/cleaned/__cluster_metadata-0");
        let whole = read(&all, Offset(i64::MAX)).unwrap();
        let bases = Vec::from_iter(listing::list(&all).unwrap().logs);
        let (dir, mut follower) = (tempfile::tempdir().unwrap(), Follower::default());
        let published = Published {
            end: whole.end(),
            ..Published::nothing()
        };
        for base in bases.iter().rev() {
            let name = format!("{:020}.log", base.0);
            std::fs::copy(all.join(&name), dir.path().join(name)).unwrap();
            while follower.catch_up(dir.path(), &published) {}
            let is_whole = format!("{:?}", follower.up_to(whole.end())) == format!("{whole:?}");
            assert_eq!(is_whole, *base == bases[0], "{base}");
        }
    }
}

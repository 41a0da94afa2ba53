//! Images that are ahead of the high watermark, one for each uncommitted batch.
//!
//! The leader decides requests on the working image. For each proposed batch it keeps a copy of
//! that image, called a fork; copying takes constant time. A commit publishes the newest fork whose
//! records are all committed. A loss of leadership discards all forks.

use std::collections::VecDeque;

use crate::node::load::replayer::NodeImage;
use crate::types::statistics::Series;
use crate::types::{Instant, Offset};

/// A copy of the working image at the end of an uncommitted batch.
pub(in crate::node) struct Fork {
    pub(in crate::node) image: NodeImage,
    /// The size of the batch in bytes.
    pub(in crate::node) bytes: usize,
    /// When the batch was proposed to raft.
    appended_at: Instant,
}

/// One copy of the working image for each uncommitted batch, oldest first.
#[derive(Default)]
pub(crate) struct Forks {
    queue: VecDeque<Fork>,
    /// The total size of the uncommitted batches.
    uncommitted_bytes: usize,
}

impl Forks {
    /// The limit of uncommitted batches. At this limit, requests fail with a retriable error.
    pub(crate) const UNCOMMITTED_BATCHES_MAX: usize = 1_000;
    /// The limit of uncommitted bytes, with the same effect as [`Self::UNCOMMITTED_BATCHES_MAX`].
    pub(crate) const UNCOMMITTED_BYTES_MAX: usize = 64 << 20;

    /// Periodic work waits while this many bytes are uncommitted, because each change is in memory
    /// twice until its commit.
    const PAUSE_PERIODIC_WORK_BYTES: usize = 4 << 20;

    /// Adds `image`, the image after a newly proposed batch of `bytes` bytes.
    pub(super) fn push(&mut self, bytes: usize, image: NodeImage, appended_at: Instant) {
        debug_assert!(self.end().is_none_or(|last| last < image.end()));
        self.uncommitted_bytes += bytes;
        self.queue.push_back(Fork {
            bytes,
            image,
            appended_at,
        });
    }

    /// Removes the image copies of the batches below `high_watermark`, and records the commit
    /// latency of each batch. Returns the newest removed copy, with `bytes` set to the total size
    /// of all these batches.
    pub(in crate::node) fn commit(
        &mut self,
        high_watermark: Offset,
        now: Instant,
        latency_ms: &mut Series,
    ) -> Option<Fork> {
        let mut newest: Option<Fork> = None;
        while let Some(fork) = self
            .queue
            .pop_front_if(|fork| fork.image.end() <= high_watermark)
        {
            self.uncommitted_bytes -= fork.bytes;
            latency_ms.add(now.since(fork.appended_at));
            let bytes = fork.bytes + newest.map_or(0, |older| older.bytes);
            newest = Some(Fork { bytes, ..fork });
        }
        newest
    }

    pub(super) const fn uncommitted_bytes(&self) -> usize {
        self.uncommitted_bytes
    }

    /// The image after the newest uncommitted batch.
    pub(super) fn newest(&self) -> Option<&NodeImage> {
        self.queue.back().map(|fork| &fork.image)
    }

    /// The end offset of the newest uncommitted batch.
    pub(crate) fn end(&self) -> Option<Offset> {
        self.newest().map(|image| image.end())
    }

    /// Whether so much is uncommitted that new requests must fail.
    pub(crate) fn is_full(&self) -> bool {
        self.queue.len() >= Self::UNCOMMITTED_BATCHES_MAX
            || self.uncommitted_bytes >= Self::UNCOMMITTED_BYTES_MAX
    }

    /// Whether so much is uncommitted that periodic work must wait.
    pub(crate) fn is_busy(&self) -> bool {
        self.is_full() || self.uncommitted_bytes >= Self::PAUSE_PERIODIC_WORK_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::Image;
    use crate::node::load::replayer::ReplayPolicy;
    use crate::types::Timestamp;

    /// Batches of these sizes, which end at 10, 20 and so on.
    fn forks_of(sizes: &[usize]) -> Forks {
        let mut forks = Forks::default();
        for (number, bytes) in (1..).zip(sizes) {
            let end = Offset(10 * number);
            let state = NodeImage::new(Image::empty(), end, Timestamp(0), None, ReplayPolicy::Skip);
            forks.push(*bytes, state, Instant(0));
        }
        forks
    }

    fn commit(forks: &mut Forks, end: i64) -> Option<(i64, usize)> {
        let fork = forks.commit(Offset(end), Instant(0), &mut Series::default())?;
        Some((fork.image.end().0, fork.bytes))
    }

    /// The bytes determine when the next snapshot is due.
    #[test]
    fn commit_returns_the_newest_whole_batch_with_the_bytes_of_all() {
        let mut forks = forks_of(&[100, 20, 3]);
        assert_eq!(commit(&mut forks, 9), None);
        assert_eq!(commit(&mut forks, 29), Some((20, 120)));
        assert_eq!(forks.end(), Some(Offset(30)));
        assert_eq!(commit(&mut forks, 30), Some((30, 3)));
        assert_eq!(forks.end(), None);
    }

    #[test]
    fn limits_count_only_uncommitted_bytes() {
        let load = |forks: &Forks| (forks.is_busy(), forks.is_full());
        let mut forks = forks_of(&[60 << 20, 1, (4 << 20) - 1]);
        assert_eq!(load(&forks), (true, true));
        commit(&mut forks, 10);
        assert_eq!(load(&forks), (true, false));
        commit(&mut forks, 20);
        assert_eq!(load(&forks), (false, false));
    }
}

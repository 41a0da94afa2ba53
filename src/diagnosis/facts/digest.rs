//! Maintains a digest of the topic ids in a node's committed metadata, and the range of offsets
//! over which that digest has not changed.

use kraftd_core::image::TopicSet;
use kraftd_core::node::PublishedState;
use kraftd_core::types::report::TopicDigest;

/// Tracks the digest of the topic ids in a node's published images.
#[derive(Default)]
pub struct TopicDigestTracker {
    last_digest: Option<(TopicSet, TopicDigest)>,
}

impl TopicDigestTracker {
    /// Updates the digest for a published image, and returns the latest digest. The digest's offset
    /// range restarts whenever the set of topics has changed, even if a topic was only created and
    /// deleted again between two calls.
    pub fn update(&mut self, published: &PublishedState) -> Option<TopicDigest> {
        if published.is_current && !published.has_open_transaction {
            self.advance(published);
        }
        self.last_digest.as_ref().map(|(_, digest)| *digest)
    }

    fn advance(&mut self, published: &PublishedState) {
        let image = &published.image;
        if let Some((topics, digest)) = &mut self.last_digest
            && topics.is_same(&image.topic_set())
        {
            digest.to = published.end;
            return;
        }

        let digest = TopicDigest {
            sum: image.topic_id_sum(),
            from: published.end,
            to: published.end,
        };
        self.last_digest = Some((image.topic_set(), digest));
    }
}

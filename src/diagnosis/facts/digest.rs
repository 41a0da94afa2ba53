//! Keeps the digest of a node's committed topics, with the offsets for which it holds.

use kraftd_core::image::TopicSet;
use kraftd_core::node::Published;
use kraftd_core::types::report::TopicDigest;

#[derive(Default)]
pub struct Digester {
    last: Option<(TopicSet, TopicDigest)>,
}

impl Digester {
    /// A topic that came and went between two calls begins a new range, too.
    pub fn follow(&mut self, published: &Published) -> Option<TopicDigest> {
        let (image, end) = (&published.image, published.end);
        match &mut self.last {
            _ if !published.is_current || published.has_open_transaction => {}
            Some((topics, digest)) if topics.is_same(&image.topic_set()) => digest.to = end,
            last => {
                *last = Some((
                    image.topic_set(),
                    TopicDigest {
                        sum: image.topic_id_sum(),
                        from: end,
                        to: end,
                    },
                ))
            }
        }
        self.last.as_ref().map(|(_, digest)| *digest)
    }
}

//! Finds the topic name patterns in a config that match no topic. The result is cached, and after a
//! metadata change only the new topics are searched.

use std::sync::{Arc, OnceLock};

use kraftd_core::image::diff::Diff;
use kraftd_core::image::{Image, TopicRef, configs};
use kraftd_core::keys;

/// A valid topic name pattern, and one topic that matches it. `topic` is `None` if no topic
/// matches.
#[derive(Clone, Debug, PartialEq)]
struct PatternMatch {
    pattern: String,
    topic: Option<Arc<str>>,
}

impl PatternMatch {
    /// Searches `topics` for the first match. `None` if the pattern is invalid.
    fn find<'a>(pattern: String, mut topics: impl Iterator<Item = TopicRef<'a>>) -> Option<Self> {
        let regex = keys::pattern::whole(&pattern).ok()?;
        let topic = topics.find(|topic| regex.is_match(topic.name()));
        Some(Self {
            pattern,
            topic: topic.map(TopicRef::shared_name),
        })
    }
}

/// Caches a matching topic for each pattern in a config value. Only the first value that is passed
/// to [`Self::unmatched_patterns`] is cached.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TopicPatternCache(OnceLock<(String, Vec<PatternMatch>)>);

impl TopicPatternCache {
    /// The valid patterns in the config value `pattern_list` that match no topic. `image` must be
    /// the image that the last [`Self::update`] led to.
    pub(crate) fn unmatched_patterns(&self, image: &Image, pattern_list: &str) -> Vec<String> {
        let find_matches = || {
            let patterns = keys::split_list(pattern_list).into_iter();
            Vec::from_iter(
                patterns.filter_map(|text| PatternMatch::find(text, image.topics_unordered())),
            )
        };
        let (cached_pattern_list, cached_matches) = self
            .0
            .get_or_init(|| (pattern_list.to_owned(), find_matches()));
        let matches = if cached_pattern_list == pattern_list {
            cached_matches
        } else {
            &find_matches()
        };

        let unmatched_entries = matches.iter().filter(|entry| entry.topic.is_none());
        unmatched_entries
            .map(|entry| entry.pattern.clone())
            .collect()
    }

    pub(super) fn update(&mut self, diff: &Diff<'_>) {
        let Some((_, matches)) = self.0.get_mut() else {
            return;
        };

        // The cache is dropped if a pattern has lost its matching topic, or if a change of a broker
        // config may have replaced the patterns.
        let is_matched_topic = |name| {
            matches
                .iter()
                .any(|entry| entry.topic.as_deref() == Some(name))
        };
        let deletions = diff.topics.iter().filter(|change| change.after.is_none());
        if deletions.map(|change| change.name).any(is_matched_topic)
            || (diff.configs.iter()).any(|change| change.key.kind == configs::BROKER)
        {
            self.0.take();
            return;
        }

        let creations = diff.topics.iter().filter(|change| change.before.is_none());
        let new_topics = Vec::from_iter(creations.filter_map(|change| change.after));
        if new_topics.is_empty() {
            return;
        }
        for unmatched_entry in matches.iter_mut().filter(|entry| entry.topic.is_none()) {
            let new_match =
                PatternMatch::find(unmatched_entry.pattern.clone(), new_topics.iter().copied());
            unmatched_entry.topic = new_match.and_then(|entry| entry.topic);
        }
    }
}

#[cfg(test)]
mod tests {
    use kraftd_core::records::{Record, RemoveTopicRecord, TopicRecord};
    use kraftd_core::types::{Offset, Uuid};

    use super::*;

    #[test]
    fn unused_patterns_follow_the_topics() {
        let created = |name: &str, id| {
            Record::from(TopicRecord {
                name: name.to_owned(),
                topic_id: Uuid::from_u128(id),
                ..TopicRecord::default()
            })
        };
        let deleted = |id| {
            Record::from(RemoveTopicRecord {
                topic_id: Uuid::from_u128(id),
                ..RemoveTopicRecord::default()
            })
        };
        let (mut image, mut matches) = (Image::empty(), TopicPatternCache::default());
        for (record, unused) in [
            (created("other", 101), "a.*,b"),
            (created("a1", 102), "b"),
            (created("a2", 103), "b"),
            (deleted(102), "b"),
            (created("b", 104), ""),
            (deleted(103), "a.*"),
        ] {
            let before = image.clone();
            image.replay(&record, Offset::ZERO).unwrap();
            matches.update(&before.diff(&image));
            assert_eq!(
                matches.unmatched_patterns(&image, "a.*,b,(").join(","),
                unused
            );
            assert_eq!(matches.unmatched_patterns(&image, "other,c"), ["c"]);
        }
    }
}

//! Finds the topic patterns in a config that match no topic. An update reads only the new topics.

use std::sync::{Arc, OnceLock};

use kraftd_core::image::diff::Diff;
use kraftd_core::image::{Image, TopicRef, configs};
use kraftd_core::keys;

/// A valid topic pattern, with one of the topics that it matches, if there is any.
#[derive(Clone, Debug, PartialEq)]
struct PatternMatch {
    pattern: String,
    topic: Option<Arc<str>>,
}

impl PatternMatch {
    /// Searches `topics` for the first match. `None` if the pattern is invalid.
    fn find<'a>(pattern: String, mut topics: impl Iterator<Item = TopicRef<'a>>) -> Option<Self> {
        let compiled = keys::pattern::whole(&pattern).ok()?;
        let topic = topics.find(|topic| compiled.is_match(topic.name()));
        Some(Self {
            pattern,
            topic: topic.map(TopicRef::shared_name),
        })
    }
}

/// Caches the first list of patterns that was asked for, with a matching topic for each pattern.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TopicPatternCache(OnceLock<(String, Vec<PatternMatch>)>);

impl TopicPatternCache {
    /// The valid patterns in the list `setting` that match no topic. `image` must be the image of
    /// the last update.
    pub(crate) fn unmatched_patterns(&self, image: &Image, setting: &str) -> Vec<String> {
        let search = || {
            let patterns = keys::split_list(setting).into_iter();
            Vec::from_iter(
                patterns.filter_map(|text| PatternMatch::find(text, image.topics_unordered())),
            )
        };
        let (cached_setting, cached) = self.0.get_or_init(|| (setting.to_owned(), search()));
        let matches = if cached_setting == setting {
            cached
        } else {
            &search()
        };

        let unmatched = matches.iter().filter(|entry| entry.topic.is_none());
        unmatched.map(|entry| entry.pattern.clone()).collect()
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
        let deleted = diff.topics.iter().filter(|change| change.after.is_none());
        if deleted.map(|change| change.name).any(is_matched_topic)
            || (diff.configs.iter()).any(|change| change.key.kind == configs::BROKER)
        {
            self.0.take();
            return;
        }

        let created = diff.topics.iter().filter(|change| change.before.is_none());
        let created = Vec::from_iter(created.filter_map(|change| change.after));
        if created.is_empty() {
            return;
        }
        for unmatched in matches.iter_mut().filter(|entry| entry.topic.is_none()) {
            let retried = PatternMatch::find(unmatched.pattern.clone(), created.iter().copied());
            unmatched.topic = retried.and_then(|entry| entry.topic);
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

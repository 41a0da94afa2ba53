//! Which patterns of a setting match no topic. An update reads only the new topics.

use std::sync::{Arc, OnceLock};

use kraftd_core::image::diff::Diff;
use kraftd_core::image::{Image, TopicRef, configs};
use kraftd_core::keys;

/// A valid pattern, with one of the topics that it matches.
#[derive(Clone, Debug, PartialEq)]
struct Match {
    pattern: String,
    topic: Option<Arc<str>>,
}

impl Match {
    fn find<'a>(pattern: String, mut topics: impl Iterator<Item = TopicRef<'a>>) -> Option<Self> {
        let compiled = keys::pattern::whole(&pattern).ok()?;
        let topic = topics.find(|topic| compiled.is_match(topic.name()));
        Some(Self {
            pattern,
            topic: topic.map(TopicRef::shared_name),
        })
    }
}

/// The first setting that was asked for, with its matches.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Matches(OnceLock<(String, Vec<Match>)>);

impl Matches {
    /// `image` is that of the last update.
    pub(crate) fn unused(&self, image: &Image, setting: &str) -> Vec<String> {
        let search = || {
            let patterns = keys::split_list(setting).into_iter();
            Vec::from_iter(patterns.filter_map(|text| Match::find(text, image.topics_unordered())))
        };
        let (known, matches) = self.0.get_or_init(|| (setting.to_owned(), search()));
        let matches = if known == setting { matches } else { &search() };
        let unused = matches.iter().filter(|found| found.topic.is_none());
        unused.map(|found| found.pattern.clone()).collect()
    }

    pub(super) fn update(&mut self, diff: &Diff<'_>) {
        let Some((_, matches)) = self.0.get_mut() else {
            return;
        };
        let deleted = diff.topics.iter().filter(|change| change.after.is_none());
        let is_example = |name| {
            matches
                .iter()
                .any(|found| found.topic.as_deref() == Some(name))
        };
        if deleted.map(|change| change.name).any(is_example)
            || (diff.configs.iter()).any(|change| change.key.kind == configs::BROKER)
        {
            self.0.take();
            return;
        }
        let created = diff.topics.iter().filter(|change| change.before.is_none());
        let created = Vec::from_iter(created.filter_map(|change| change.after));
        let unused = matches.iter_mut().filter(|found| found.topic.is_none());
        for old in unused.filter(|_| !created.is_empty()) {
            let new = Match::find(old.pattern.clone(), created.iter().copied());
            old.topic = new.and_then(|found| found.topic);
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
        let (mut image, mut matches) = (Image::empty(), Matches::default());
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
            assert_eq!(matches.unused(&image, "a.*,b,(").join(","), unused);
            assert_eq!(matches.unused(&image, "other,c"), ["c"]);
        }
    }
}

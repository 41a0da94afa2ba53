//! What only a broker can answer: whether the login works, and whether it may read the topics whose
//! ACLs do not clearly allow that. An update reads only the topics and ACLs that have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kraftd_core::image::{Acls, Broker, Image, TopicRef, TopicSet};
use kraftd_core::types::Offset;
use kraftd_core::types::protection::{Sample, Terms, Trial};

use super::rights::{PATTERNS_TRIED, Scope, TopicTerms, sample_with, terms_of_login};

/// The topics with the same terms.
struct Group {
    topics: usize,
    /// One of them, with its slot.
    example: (usize, Arc<str>),
}

/// The doubts about one image.
#[derive(Default)]
pub struct Doubts {
    login: Option<Terms>,
    groups: BTreeMap<Terms, Group>,
    /// The terms of the doubted topic in each slot. Without ACLs, one topic stands for all.
    of_slots: Vec<Option<Terms>>,
    /// Has all doubts that no trial has ended.
    open: BTreeSet<Terms>,
    terms: TopicTerms,
    /// What the last update has read.
    known: Option<(TopicSet, Acls)>,
}

/// The terms that an update has added, and those that it has removed.
#[derive(Default)]
struct Changes {
    began: BTreeSet<Terms>,
    ended: BTreeSet<Terms>,
    /// Groups whose example has left.
    orphans: BTreeSet<Terms>,
}

impl Changes {
    fn begin(&mut self, terms: Terms) {
        if !self.ended.remove(&terms) {
            self.began.insert(terms);
        }
    }

    fn end(&mut self, terms: Terms) {
        if !self.began.remove(&terms) {
            self.ended.insert(terms);
        }
    }
}

impl Doubts {
    pub fn of(image: &Image, user: Option<&str>) -> Self {
        let mut doubts = Self::default();
        doubts.update(image, user, &mut BTreeMap::new());
        doubts
    }

    /// Makes these the doubts about `image`, for the same user as before. The trials forget the
    /// terms that have ended. Returns whether the doubts have changed.
    pub fn update(
        &mut self,
        image: &Image,
        user: Option<&str>,
        trials: &mut BTreeMap<i32, Trial>,
    ) -> bool {
        let mut changes = Changes::default();
        let login = terms_of_login(image, user);
        self.login.replace(login).inspect(|old| changes.end(*old));
        changes.begin(login);
        let known = self
            .known
            .replace((image.topic_set(), image.acls().clone()));
        let has_acls = |acls: &Acls| !acls.by_id().is_empty();
        let known = known.filter(|(_, acls)| has_acls(acls) && has_acls(image.acls()));
        match known.and_then(|(topics, acls)| changed_slots(&topics, &acls, image)) {
            Some(slots) => {
                for slot in slots {
                    self.read(image, slot, user, &mut changes);
                }
            }
            None => self.read_all(image, user, &mut changes),
        }
        self.replace_examples(image, &changes.orphans);
        for terms in &changes.ended {
            self.open.remove(terms);
            for trial in trials.values_mut() {
                trial.passed.remove(terms);
            }
        }
        self.open.extend(&changes.began);
        !changes.began.is_empty() || !changes.ended.is_empty()
    }

    fn read_all(&mut self, image: &Image, user: Option<&str>, changes: &mut Changes) {
        let groups = std::mem::take(&mut self.groups);
        groups.into_keys().for_each(|terms| changes.end(terms));
        (self.of_slots, self.terms) = Default::default();
        let mut topics = image.topics_in_slots();
        if !image.acls().by_id().is_empty() {
            return topics.for_each(|(slot, _)| self.read(image, slot, user, changes));
        }
        let led = topics.clone().find(|(_, topic)| has_leader(*topic));
        if let Some((slot, _)) = led.or_else(|| topics.next()) {
            self.read(image, slot, user, changes);
        }
    }

    fn read(&mut self, image: &Image, slot: usize, user: Option<&str>, changes: &mut Changes) {
        if let Some(old) = self.of_slots.get_mut(slot).and_then(Option::take)
            && let Some(group) = self.groups.get_mut(&old)
        {
            group.topics -= 1;
            let (example, _) = group.example;
            if group.topics == 0 {
                self.groups.remove(&old);
                changes.end(old);
            } else if example == slot {
                changes.orphans.insert(old);
            }
        }
        let Some(topic) = image.topic_in_slot(slot) else {
            return;
        };
        let Some(terms) = self.terms.if_doubted(image.acls(), user, topic.name()) else {
            return;
        };
        self.of_slots
            .resize(self.of_slots.len().max(slot + 1), None);
        self.of_slots[slot] = Some(terms);
        let group = self.groups.entry(terms).or_insert_with(|| {
            changes.begin(terms);
            let example = (slot, topic.shared_name());
            Group { topics: 0, example }
        });
        group.topics += 1;
    }

    /// Only a topic with a leader can be tried.
    fn replace_examples(&mut self, image: &Image, orphans: &BTreeSet<Terms>) {
        let is_offline = |group: &Group| {
            let (slot, _) = group.example;
            group.topics > 1 && !image.topic_in_slot(slot).is_some_and(has_leader)
        };
        let all = (image.leaderless_count() > 0).then_some(&self.groups);
        let offline = all
            .into_iter()
            .flatten()
            .filter(|(_, group)| is_offline(group));
        let mut wanted = BTreeSet::from_iter(offline.map(|(terms, _)| *terms));
        wanted.extend(orphans);
        for (slot, terms) in self.of_slots.iter().enumerate() {
            if wanted.is_empty() {
                return;
            }
            if let Some(terms) = terms.filter(|terms| wanted.contains(terms))
                && let Some(topic) = image.topic_in_slot(slot)
                && let Some(group) = self.groups.get_mut(&terms)
            {
                group.example = (slot, topic.shared_name());
                if has_leader(topic) {
                    wanted.remove(&terms);
                }
            }
        }
    }

    /// What a short trial of this broker reads: a few topics, and one for each untried doubt that
    /// it can end. `taken` has the doubts of the trials that start at the same time.
    pub fn sample(
        &mut self,
        image: &Image,
        offset: Offset,
        broker: &Broker,
        user: Option<&str>,
        taken: &mut BTreeSet<Terms>,
    ) -> Sample {
        let doubted = self.open.iter().filter_map(|terms| {
            let (slot, _) = self.groups.get(terms)?.example;
            let mut partitions = image.topic_in_slot(slot)?.found_partitions();
            let led = partitions.find(|found| found.state.leader() == broker.id.0)?;
            taken.insert(*terms).then_some(led)
        });
        let doubted = doubted.take(PATTERNS_TRIED);
        sample_with(image, offset, broker, user, doubted, &mut self.terms)
    }

    /// A trial has ended. It keeps only the terms that are doubts.
    pub fn learn(&mut self, trial: &mut Trial) {
        let is_doubt =
            |terms: &Terms| self.groups.contains_key(terms) || self.login == Some(*terms);
        trial.passed.retain(is_doubt);
        for terms in &trial.passed {
            self.open.remove(terms);
        }
    }

    /// Only these trials count from now on. Reads all doubts.
    pub fn compare_with(&mut self, trials: &BTreeMap<i32, Trial>) {
        let open = self.all().filter(|terms| !has_passed(trials, *terms));
        self.open = open.collect();
    }

    pub fn all(&self) -> impl Iterator<Item = Terms> {
        self.groups.keys().chain(&self.login).copied()
    }

    /// A topic for each doubt that none of the trials has ended; the login has none.
    pub fn untried<'a>(
        &'a self,
        trials: &'a BTreeMap<i32, Trial>,
    ) -> impl Iterator<Item = Option<&'a str>> {
        let open = self
            .open
            .iter()
            .filter(|terms| !has_passed(trials, **terms));
        open.map(|terms| {
            let (_, name) = &self.groups.get(terms)?.example;
            Some(&**name)
        })
    }
}

fn has_passed(trials: &BTreeMap<i32, Trial>, terms: Terms) -> bool {
    trials.values().any(|trial| trial.passed.contains(&terms))
}

fn has_leader(topic: TopicRef<'_>) -> bool {
    topic.partitions().any(|(_, state)| state.leader() >= 0)
}

/// The slots whose topic, or whose topic's ACLs, may differ. `None` if that can be all of them.
fn changed_slots(topics: &TopicSet, acls: &Acls, image: &Image) -> Option<BTreeSet<usize>> {
    let mut slots = BTreeSet::from_iter(topics.changed_slots(&image.topic_set()));
    for acl in acls.changed(image.acls()) {
        match Scope::of(acl) {
            Scope::NoTopic => {}
            Scope::Topic(name) => slots.extend(image.slot_of(name)),
            Scope::ManyTopics => return None,
        }
    }
    Some(slots)
}

//! Tracks the controller's access that the metadata leaves in doubt, so that only a broker can
//! confirm it: whether the credentials work, and whether they may read the topics whose ACLs do not
//! clearly allow that.
//!
//! Each doubt is identified by its [`Terms`], a hash of the ACLs or credentials that decide it. An
//! update reads only the topics and ACLs that have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kraftd_core::image::{Acls, Broker, FoundPartition, Image, TopicRef, TopicSet};
use kraftd_core::types::Offset;
use kraftd_core::types::protection::{Sample, Terms, Trial};

use super::rights::{
    AclScope, PATTERNS_PER_TRIAL_MAX, TopicTerms, sample_including, terms_of_credentials,
};

/// The topics that have the same ACLs, so that an access test on one of them counts for all.
struct TopicGroup {
    topic_count: usize,
    /// The slot in the image of the topic that is tested for the group.
    example_slot: usize,
    /// The name of the topic that is tested for the group.
    example_name: Arc<str>,
}

/// The controller's credentials and topic permissions that the metadata cannot confirm. Each such
/// doubt needs an access test at a broker.
#[derive(Default)]
pub struct AccessDoubts {
    /// The hash of the controller's credentials. `None` before the first update.
    credentials: Option<Terms>,
    /// The topics that the ACLs do not clearly allow the controller to read, by the hash of their
    /// ACLs.
    groups: BTreeMap<Terms, TopicGroup>,
    /// For each topic slot of the image, the group of its topic, if it is in one. In a cluster
    /// without ACLs, one topic stands for all.
    terms_by_slot: Vec<Option<Terms>>,
    /// The doubts that no access test has cleared yet. The set may also hold some cleared ones.
    unconfirmed: BTreeSet<Terms>,
    topic_terms: TopicTerms,
    /// The topics and ACLs at the last update, against which the next update finds the changes.
    last_seen: Option<(TopicSet, Acls)>,
}

/// The doubts that one update adds and removes. A doubt that is removed and added again is in
/// neither set, so its access test stays valid.
#[derive(Default)]
struct DoubtChanges {
    added: BTreeSet<Terms>,
    removed: BTreeSet<Terms>,
    /// The groups that need a new example topic, because the old one was deleted or has other ACLs.
    without_example: BTreeSet<Terms>,
}

impl DoubtChanges {
    fn add(&mut self, terms: Terms) {
        if !self.removed.remove(&terms) {
            self.added.insert(terms);
        }
    }

    fn remove(&mut self, terms: Terms) {
        if !self.added.remove(&terms) {
            self.removed.insert(terms);
        }
    }
}

impl AccessDoubts {
    pub fn of(image: &Image, user: Option<&str>) -> Self {
        let mut doubts = Self::default();
        doubts.update(image, user, &mut BTreeMap::new());
        doubts
    }

    /// Brings the doubts up to date with `image`, for the same user as before. The `trials` forget
    /// what they had confirmed about ACLs that no longer exist. Returns whether the doubts have
    /// changed.
    pub fn update(
        &mut self,
        image: &Image,
        user: Option<&str>,
        trials: &mut BTreeMap<i32, Trial>,
    ) -> bool {
        let mut changes = DoubtChanges::default();
        let credentials = terms_of_credentials(image, user);
        if let Some(old) = self.credentials.replace(credentials) {
            changes.remove(old);
        }
        changes.add(credentials);

        // Without ACLs, one topic stands for all. So only an update between two states with ACLs
        // can be limited to the topics that have changed.
        let last_seen = self
            .last_seen
            .replace((image.topic_set(), image.acls().clone()));
        let has_acls = |acls: &Acls| !acls.by_id().is_empty();
        let comparable = last_seen.filter(|(_, acls)| has_acls(acls) && has_acls(image.acls()));
        match comparable.and_then(|(topics, acls)| changed_slots(&topics, &acls, image)) {
            Some(slots) => {
                for slot in slots {
                    self.reread_topic(image, slot, user, &mut changes);
                }
            }
            None => self.reread_all_topics(image, user, &mut changes),
        }
        self.replace_examples(image, &changes.without_example);

        for terms in &changes.removed {
            self.unconfirmed.remove(terms);
            for trial in trials.values_mut() {
                trial.passed.remove(terms);
            }
        }
        self.unconfirmed.extend(&changes.added);
        !changes.added.is_empty() || !changes.removed.is_empty()
    }

    /// Builds the groups anew from all topics of the image.
    fn reread_all_topics(&mut self, image: &Image, user: Option<&str>, changes: &mut DoubtChanges) {
        for terms in std::mem::take(&mut self.groups).into_keys() {
            changes.remove(terms);
        }
        self.terms_by_slot = Vec::new();
        self.topic_terms = TopicTerms::default();

        let mut topics = image.topics_in_slots();
        if !image.acls().by_id().is_empty() {
            for (slot, _) in topics {
                self.reread_topic(image, slot, user, changes);
            }
            return;
        }

        // Without ACLs, one topic stands for all. Only one with a leader can be tested.
        let with_leader = topics.clone().find(|(_, topic)| has_leader(*topic));
        if let Some((slot, _)) = with_leader.or_else(|| topics.next()) {
            self.reread_topic(image, slot, user, changes);
        }
    }

    /// Moves the topic in `slot` from its old group to the one for its present ACLs, if any.
    fn reread_topic(
        &mut self,
        image: &Image,
        slot: usize,
        user: Option<&str>,
        changes: &mut DoubtChanges,
    ) {
        if let Some(old) = self.terms_by_slot.get_mut(slot).and_then(Option::take)
            && let Some(group) = self.groups.get_mut(&old)
        {
            group.topic_count -= 1;
            if group.topic_count == 0 {
                self.groups.remove(&old);
                changes.remove(old);
            } else if group.example_slot == slot {
                changes.without_example.insert(old);
            }
        }

        let Some(topic) = image.topic_in_slot(slot) else {
            return;
        };
        let Some(terms) = self
            .topic_terms
            .terms_if_in_doubt(image.acls(), user, topic.name())
        else {
            return;
        };

        self.terms_by_slot
            .resize(self.terms_by_slot.len().max(slot + 1), None);
        self.terms_by_slot[slot] = Some(terms);
        let group = self.groups.entry(terms).or_insert_with(|| {
            changes.add(terms);
            TopicGroup {
                topic_count: 0,
                example_slot: slot,
                example_name: topic.shared_name(),
            }
        });
        group.topic_count += 1;
    }

    /// Picks a new example topic for the groups `without_example`, and for those whose example is
    /// offline, because only a topic with a leader can be tested.
    fn replace_examples(&mut self, image: &Image, without_example: &BTreeSet<Terms>) {
        let has_offline_example = |group: &TopicGroup| {
            group.topic_count > 1
                && !image
                    .topic_in_slot(group.example_slot)
                    .is_some_and(has_leader)
        };
        let mut needing_example = without_example.clone();
        if image.leaderless_count() > 0 {
            let offline = self
                .groups
                .iter()
                .filter(|(_, group)| has_offline_example(group));
            needing_example.extend(offline.map(|(terms, _)| *terms));
        }

        // An offline topic serves as the example only until one with a leader is found.
        for (slot, terms) in self.terms_by_slot.iter().enumerate() {
            if needing_example.is_empty() {
                return;
            }
            if let Some(terms) = terms.filter(|terms| needing_example.contains(terms))
                && let Some(topic) = image.topic_in_slot(slot)
                && let Some(group) = self.groups.get_mut(&terms)
            {
                group.example_slot = slot;
                group.example_name = topic.shared_name();
                if has_leader(topic) {
                    needing_example.remove(&terms);
                }
            }
        }
    }

    /// Chooses what a short access test at this broker reads: a few of its topics, and one topic
    /// for each unconfirmed doubt that it can clear. `taken` has the doubts that the simultaneous
    /// tests of other brokers cover; this adds the chosen ones.
    pub fn short_trial_sample(
        &mut self,
        image: &Image,
        offset: Offset,
        broker: &Broker,
        user: Option<&str>,
        taken: &mut BTreeSet<Terms>,
    ) -> Sample {
        let mut doubted = Vec::new();
        for terms in &self.unconfirmed {
            if doubted.len() == PATTERNS_PER_TRIAL_MAX {
                break;
            }
            if let Some(partition) = self.example_led_by(image, *terms, broker)
                && taken.insert(*terms)
            {
                doubted.push(partition);
            }
        }

        sample_including(
            image,
            offset,
            broker,
            user,
            doubted.into_iter(),
            &mut self.topic_terms,
        )
    }

    /// A partition that `broker` leads, of the example topic of the group with these terms.
    fn example_led_by<'a>(
        &self,
        image: &'a Image,
        terms: Terms,
        broker: &Broker,
    ) -> Option<FoundPartition<'a>> {
        let slot = self.groups.get(&terms)?.example_slot;
        let mut partitions = image.topic_in_slot(slot)?.found_partitions();
        partitions.find(|partition| partition.state.leader() == broker.id.0)
    }

    /// Clears the doubts that a finished access test has confirmed. The `trial` forgets its results
    /// that concern no present doubt.
    pub fn record_trial(&mut self, trial: &mut Trial) {
        let is_doubt =
            |terms: &Terms| self.groups.contains_key(terms) || self.credentials == Some(*terms);
        trial.passed.retain(is_doubt);
        for terms in &trial.passed {
            self.unconfirmed.remove(terms);
        }
    }

    /// Recomputes the unconfirmed doubts, so that only these `trials` count from here on. This
    /// reads all doubts.
    pub fn reset_to_trials(&mut self, trials: &BTreeMap<i32, Trial>) {
        let unconfirmed = self.all().filter(|terms| !has_passed(trials, *terms));
        self.unconfirmed = unconfirmed.collect();
    }

    /// All doubts, whether an access test has cleared them or not.
    pub fn all(&self) -> impl Iterator<Item = Terms> {
        self.groups.keys().chain(&self.credentials).copied()
    }

    /// For each doubt that none of the `trials` has cleared, the name of an affected topic. The
    /// item for the credentials is `None`.
    pub fn untried<'a>(
        &'a self,
        trials: &'a BTreeMap<i32, Trial>,
    ) -> impl Iterator<Item = Option<&'a str>> {
        let unconfirmed = self
            .unconfirmed
            .iter()
            .filter(|terms| !has_passed(trials, **terms));
        unconfirmed.map(|terms| Some(&*self.groups.get(terms)?.example_name))
    }
}

fn has_passed(trials: &BTreeMap<i32, Trial>, terms: Terms) -> bool {
    trials.values().any(|trial| trial.passed.contains(&terms))
}

fn has_leader(topic: TopicRef<'_>) -> bool {
    topic.partitions().any(|(_, state)| state.leader() >= 0)
}

/// The slots whose topic, or whose topic's ACLs, may differ between the old `topics` and `acls` and
/// the new `image`. `None` if any topic may be affected.
fn changed_slots(topics: &TopicSet, acls: &Acls, image: &Image) -> Option<BTreeSet<usize>> {
    let mut slots = BTreeSet::from_iter(topics.changed_slots(&image.topic_set()));
    for acl in acls.changed(image.acls()) {
        match AclScope::of(acl) {
            AclScope::NoTopic => {}
            AclScope::Topic(name) => slots.extend(image.slot_of(name)),
            AclScope::ManyTopics => return None,
        }
    }
    Some(slots)
}

//! Tracks which of the controller's permissions the metadata cannot confirm, so that they must be
//! tested at a broker. There are two kinds: whether the controller's credentials work, and whether
//! it may read a topic whose ACLs do not clearly allow that. This file calls each such question a
//! *doubt*.
//!
//! Each doubt is identified by its [`Terms`], a hash of the ACLs or credentials that decide it. An
//! update reads only the topics and ACLs that have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kraftd_core::image::{Acls, Broker, FoundPartition, Image, TopicRef, TopicSet};
use kraftd_core::types::protection::{AccessTest, Sample, Terms};
use kraftd_core::types::{NodeId, Offset};

use super::permissions::{
    AclScope, PATTERNS_PER_TEST_MAX, TopicAclHasher, build_test_sample, hash_credentials,
};

/// The topics that have the same ACLs, so that an access test on one of them counts for all.
struct TopicGroup {
    topic_count: usize,
    /// The image's slot (its index in the table of topics) of the topic that is tested for the
    /// group.
    test_topic_slot: usize,
    /// The name of the topic that is tested for the group.
    test_topic_name: Arc<str>,
}

/// The controller's credentials and topic permissions that the metadata cannot confirm. Each of
/// these *doubts* must be cleared by an access test at a broker.
#[derive(Default)]
pub struct AccessDoubts {
    /// The hash of the controller's credentials. `None` before the first update.
    credentials_hash: Option<Terms>,
    /// The topics that the ACLs do not clearly allow the controller to read, grouped by the hash of
    /// their ACLs.
    groups: BTreeMap<Terms, TopicGroup>,
    /// For each topic slot of the image, the key of the topic's group in `groups`, if the topic is
    /// in a group. In a cluster without ACLs, only one topic is tracked, and its test counts for
    /// all.
    acl_hash_by_slot: Vec<Option<Terms>>,
    /// The hashes of the credentials and ACLs that no access test has confirmed yet. The set may
    /// also hold some confirmed hashes.
    unconfirmed_hashes: BTreeSet<Terms>,
    acl_hasher: TopicAclHasher,
    /// The topics and ACLs at the last update, against which the next update finds the changes.
    previous_metadata: Option<(TopicSet, Acls)>,
}

/// The hashes of credentials and ACLs that one update adds to and removes from those that need an
/// access test. A hash that is removed and added again is in neither set, so its access test stays
/// valid.
#[derive(Default)]
struct DoubtChanges {
    added: BTreeSet<Terms>,
    removed: BTreeSet<Terms>,
    /// The topic groups that need a new topic to test, because the old topic was deleted or its
    /// ACLs have changed.
    groups_without_test_topic: BTreeSet<Terms>,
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

    /// Recomputes from `image` which credentials and ACLs need an access test. `user` must be the
    /// same as in earlier calls. Results about credentials or ACLs that no longer exist are removed
    /// from `access_tests`, which has them by broker id. Returns whether the set of needed tests
    /// has changed.
    pub fn update(
        &mut self,
        image: &Image,
        user: Option<&str>,
        access_tests: &mut BTreeMap<NodeId, AccessTest>,
    ) -> bool {
        let mut changes = DoubtChanges::default();
        let credentials_hash = hash_credentials(image, user);
        if let Some(old_hash) = self.credentials_hash.replace(credentials_hash) {
            changes.remove(old_hash);
        }
        changes.add(credentials_hash);

        // Reread only the changed topics if both the old and the new image have ACLs. For an image
        // without ACLs, only one topic is tracked, so the groups must be built again.
        let previous_metadata = self
            .previous_metadata
            .replace((image.topic_set(), image.acls().clone()));
        let has_acls = |acls: &Acls| !acls.by_id().is_empty();
        let diff_base =
            previous_metadata.filter(|(_, acls)| has_acls(acls) && has_acls(image.acls()));
        match diff_base.and_then(|(topics, acls)| changed_slots(&topics, &acls, image)) {
            Some(slots) => {
                for slot in slots {
                    self.reread_topic(image, slot, user, &mut changes);
                }
            }
            None => self.reread_all_topics(image, user, &mut changes),
        }
        self.replace_test_topics(image, &changes.groups_without_test_topic);

        for terms in &changes.removed {
            self.unconfirmed_hashes.remove(terms);
            for access_test in access_tests.values_mut() {
                access_test.passed.remove(terms);
            }
        }
        self.unconfirmed_hashes.extend(&changes.added);
        !changes.added.is_empty() || !changes.removed.is_empty()
    }

    /// Builds the groups anew from all topics of the image.
    fn reread_all_topics(&mut self, image: &Image, user: Option<&str>, changes: &mut DoubtChanges) {
        for terms in std::mem::take(&mut self.groups).into_keys() {
            changes.remove(terms);
        }
        self.acl_hash_by_slot = Vec::new();
        self.acl_hasher = TopicAclHasher::default();

        let mut topics = image.topics_in_slots();
        if !image.acls().by_id().is_empty() {
            for (slot, _) in topics {
                self.reread_topic(image, slot, user, changes);
            }
            return;
        }

        // Without ACLs, a test on one topic counts for all. Prefer a topic with a leader, because
        // no other can be tested.
        let online_topic = topics.clone().find(|(_, topic)| has_leader(*topic));
        if let Some((slot, _)) = online_topic.or_else(|| topics.next()) {
            self.reread_topic(image, slot, user, changes);
        }
    }

    /// Removes the topic in `slot` from its old group. If its present ACLs need an access test,
    /// adds it to the group for those ACLs.
    fn reread_topic(
        &mut self,
        image: &Image,
        slot: usize,
        user: Option<&str>,
        changes: &mut DoubtChanges,
    ) {
        if let Some(old_terms) = self.acl_hash_by_slot.get_mut(slot).and_then(Option::take)
            && let Some(group) = self.groups.get_mut(&old_terms)
        {
            group.topic_count -= 1;
            if group.topic_count == 0 {
                self.groups.remove(&old_terms);
                changes.remove(old_terms);
            } else if group.test_topic_slot == slot {
                changes.groups_without_test_topic.insert(old_terms);
            }
        }

        let Some(topic) = image.topic_in_slot(slot) else {
            return;
        };
        let Some(terms) = self
            .acl_hasher
            .hash_if_test_needed(image.acls(), user, topic.name())
        else {
            return;
        };

        self.acl_hash_by_slot
            .resize(self.acl_hash_by_slot.len().max(slot + 1), None);
        self.acl_hash_by_slot[slot] = Some(terms);
        let group = self.groups.entry(terms).or_insert_with(|| {
            changes.add(terms);
            TopicGroup {
                topic_count: 0,
                test_topic_slot: slot,
                test_topic_name: topic.shared_name(),
            }
        });
        group.topic_count += 1;
    }

    /// Picks a new topic to test for each of the `groups_without_example`. Also does so for each
    /// group whose test topic is offline, because only a topic with a leader can be tested.
    fn replace_test_topics(&mut self, image: &Image, groups_without_example: &BTreeSet<Terms>) {
        let has_offline_example = |group: &TopicGroup| {
            group.topic_count > 1
                && !image
                    .topic_in_slot(group.test_topic_slot)
                    .is_some_and(has_leader)
        };
        let mut groups_to_update = groups_without_example.clone();
        if image.leaderless_count() > 0 {
            let offline_groups = self
                .groups
                .iter()
                .filter(|(_, group)| has_offline_example(group));
            groups_to_update.extend(offline_groups.map(|(terms, _)| *terms));
        }

        // Take the group's first topic that has a leader. If there is none, an offline topic
        // remains as the topic to test.
        for (slot, terms) in self.acl_hash_by_slot.iter().enumerate() {
            if groups_to_update.is_empty() {
                return;
            }
            if let Some(terms) = terms.filter(|terms| groups_to_update.contains(terms))
                && let Some(topic) = image.topic_in_slot(slot)
                && let Some(group) = self.groups.get_mut(&terms)
            {
                group.test_topic_slot = slot;
                group.test_topic_name = topic.shared_name();
                if has_leader(topic) {
                    groups_to_update.remove(&terms);
                }
            }
        }
    }

    /// Chooses the topics that a short access test at this broker reads: a few that the broker
    /// leads, and one for each unconfirmed set of ACLs that can be tested there. `claimed_terms`
    /// has the ACL hashes that concurrent tests at other brokers already cover; this function adds
    /// the hashes that it chooses.
    pub fn short_test_sample(
        &mut self,
        image: &Image,
        offset: Offset,
        broker: &Broker,
        user: Option<&str>,
        claimed_terms: &mut BTreeSet<Terms>,
    ) -> Sample {
        let mut partitions_to_test = Vec::new();
        for terms in &self.unconfirmed_hashes {
            if partitions_to_test.len() == PATTERNS_PER_TEST_MAX {
                break;
            }
            if let Some(partition) = self.test_partition_led_by(image, *terms, broker)
                && claimed_terms.insert(*terms)
            {
                partitions_to_test.push(partition);
            }
        }

        build_test_sample(
            image,
            offset,
            broker,
            user,
            partitions_to_test.into_iter(),
            &mut self.acl_hasher,
        )
    }

    /// A partition that `broker` leads, in the topic that is tested for the group with the ACL hash
    /// `terms`.
    fn test_partition_led_by<'a>(
        &self,
        image: &'a Image,
        terms: Terms,
        broker: &Broker,
    ) -> Option<FoundPartition<'a>> {
        let slot = self.groups.get(&terms)?.test_topic_slot;
        let mut partitions = image.topic_in_slot(slot)?.found_partitions();
        partitions.find(|partition| partition.state.leader() == broker.id.0)
    }

    /// Marks the credentials and ACLs that a finished access test has passed as confirmed. Also
    /// removes from `access_test` the results about credentials and ACLs that no longer need a
    /// test.
    pub fn record_test(&mut self, access_test: &mut AccessTest) {
        let needs_test = |terms: &Terms| {
            self.groups.contains_key(terms) || self.credentials_hash == Some(*terms)
        };
        access_test.passed.retain(needs_test);
        for terms in &access_test.passed {
            self.unconfirmed_hashes.remove(terms);
        }
    }

    /// Recomputes which credentials and ACLs are unconfirmed, counting only the access tests in
    /// `access_tests`. This iterates over all topic groups.
    pub fn reset_to_tests(&mut self, access_tests: &BTreeMap<NodeId, AccessTest>) {
        let unconfirmed_hashes = self
            .all_hashes()
            .filter(|terms| !has_passed(access_tests, *terms));
        self.unconfirmed_hashes = unconfirmed_hashes.collect();
    }

    /// The hashes of all credentials and ACLs that need an access test, whether or not they have
    /// passed it.
    pub fn all_hashes(&self) -> impl Iterator<Item = Terms> {
        self.groups.keys().chain(&self.credentials_hash).copied()
    }

    /// What has not passed any of the `access_tests` yet. An item is the name of a
    /// topic for each untested set of ACLs, or `None` for untested credentials.
    pub fn untested_access<'a>(
        &'a self,
        access_tests: &'a BTreeMap<NodeId, AccessTest>,
    ) -> impl Iterator<Item = Option<&'a str>> {
        let unconfirmed_hashes = self
            .unconfirmed_hashes
            .iter()
            .filter(|terms| !has_passed(access_tests, **terms));
        unconfirmed_hashes.map(|terms| Some(&*self.groups.get(terms)?.test_topic_name))
    }
}

fn has_passed(access_tests: &BTreeMap<NodeId, AccessTest>, terms: Terms) -> bool {
    access_tests
        .values()
        .any(|access_test| access_test.passed.contains(&terms))
}

fn has_leader(topic: TopicRef<'_>) -> bool {
    topic.partitions().any(|(_, state)| state.leader() >= 0)
}

/// The slots of the topics that may have changed, or whose ACLs may have changed, between
/// `old_topics` and `old_acls` and the new `image`. `None` if any topic may be affected.
fn changed_slots(old_topics: &TopicSet, old_acls: &Acls, image: &Image) -> Option<BTreeSet<usize>> {
    let mut slots = BTreeSet::from_iter(old_topics.changed_slots(&image.topic_set()));
    for acl in old_acls.changed(image.acls()) {
        match AclScope::of(acl) {
            AclScope::NoTopic => {}
            AclScope::Topic(name) => slots.extend(image.slot_of(name)),
            AclScope::ManyTopics => return None,
        }
    }
    Some(slots)
}

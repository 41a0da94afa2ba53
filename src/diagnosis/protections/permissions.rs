//! The controller's permissions at the brokers: on which topics to test them, and which ACL to add
//! if one is missing.
//!
//! With `allow.everyone.if.no.acl.found=true`, the first ACL on a resource locks all other users
//! out. So a remedy only uses a resource pattern that already has an ACL, unless that config is
//! known to be false.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use kraftd_core::controller::protections::queried_partition;
use kraftd_core::controller::security::authorize::{
    ALLOW, AuthorizerRules, Operation, Reason, Resource, WILDCARD, decide,
};
use kraftd_core::image::{Acl, Acls, Broker, FoundPartition, Image, ScanPosition};
use kraftd_core::types::log_end::Question;
use kraftd_core::types::protection::{AccessTest, CheckResources, Sample, Terms};
use kraftd_core::types::shell::word;
use kraftd_core::types::{Offset, Principal};

use crate::access::describe_acl;
use crate::facts::poller::PROBE_GROUP_PREFIX;

/// Each access test at a broker reads up to this many topics that the broker leads.
const SAMPLED_TOPICS_MAX: usize = 8;
/// An access test picks its topics from the partitions that the broker leads, and looks at no more
/// than this many partitions.
const SCANNED_PARTITIONS_MAX: usize = 2_000;
/// The maximum number of additional topics that an access test reads, one for each ACL resource
/// pattern that may deny the controller. That many topics still fit into one query.
pub const PATTERNS_PER_TEST_MAX: usize = 1_000;
/// Topic names with which to test whether a broker allows access if no ACL matches. The topics need
/// not exist, because a broker checks the ACLs first. The names start with different characters, so
/// a prefixed ACL matches at most one of them.
const PROBE_TOPICS: [&str; 3] = ["kraftd-probe", "probe-kraftd", "0-kraftd-probe"];
/// The length in bytes at which an advised `kafka-acls.sh` command gets no further `--topic`
/// options. The advice for all protections must fit into a node's report.
const OPTIONS_BYTES_MAX: usize = 4_000;
const READ_OPERATIONS: [Operation; 2] = [Operation::Describe, Operation::Read];
const DESCRIBE_OPERATIONS: [Operation; 2] = [Operation::Describe, Operation::DescribeConfigs];
/// The group id on which DESCRIBE is tested. It has the same prefix as the made-up groups with
/// which the check `coordinator-failed` probes the group coordinators.
const PROBE_GROUP: &str = "kraftd-probe-trial";
const FIRST_ACL_DOC: &str = "docs/security.md#the-first-acl-on-a-resource";

fn matching_acls<'a>(acls: &'a Acls, resource: Resource<'a>) -> impl Iterator<Item = &'a Acl> {
    let (kind, name) = resource.type_and_name();
    acls.matching(kind, name)
}

/// Whether no ACL matches the resource, so that `allow.everyone.if.no.acl.found` decides.
pub fn has_no_acl(acls: &Acls, resource: Resource<'_>) -> bool {
    matching_acls(acls, resource).next().is_none()
}

/// What the ACLs alone say about a user's access, without knowing the client's address.
enum AclVerdict<'a> {
    Allowed,
    DeniedBy(&'a Acl),
    /// The ACLs do not decide: the result depends on the broker's static config, or the user name
    /// is unknown.
    Undecided,
}

/// Whether the ACLs allow `user` all of the `operations` on the resource.
fn acl_verdict<'a>(
    acls: &'a Acls,
    user: Option<&str>,
    operations: impl IntoIterator<Item = Operation>,
    resource: Resource<'a>,
) -> AclVerdict<'a> {
    // An unknown user gets the empty name, which only the ACLs for `User:*` match.
    let principal = Principal {
        name: user.unwrap_or_default().to_owned(),
        ..Principal::default()
    };
    let principal_name = principal.to_string();
    let (kind, name) = resource.type_and_name();

    // The controller's IP address is unknown, so assume the worst: an ACL for a specific host
    // applies if it is a DENY, and does not apply if it is an ALLOW.
    let may_apply = |acl: &Acl| acl.host == WILDCARD || acl.permission_type != ALLOW;
    let mut verdict = user.map_or(AclVerdict::Undecided, |_| AclVerdict::Allowed);
    for operation in operations {
        let rules = AuthorizerRules::default();
        let entries = acls.matching_for_principals(kind, name, Some([&principal_name, "User:*"]));
        match decide(&rules, entries, &principal, operation, may_apply) {
            Reason::MatchingAcl(acl) if acl.permission_type != ALLOW => {
                return AclVerdict::DeniedBy(acl);
            }
            Reason::MatchingAcl(_) => {}
            Reason::SuperUser | Reason::Default(_) => verdict = AclVerdict::Undecided,
        }
    }
    verdict
}

/// Whether the ACLs clearly allow `user` all of the `operations` on the resource.
fn is_allowed(
    acls: &Acls,
    user: Option<&str>,
    operations: &[Operation],
    resource: Resource<'_>,
) -> bool {
    let verdict = acl_verdict(acls, user, operations.iter().copied(), resource);
    matches!(verdict, AclVerdict::Allowed)
}

/// The topics to which an ACL applies.
pub(super) enum AclScope<'a> {
    NoTopic,
    Topic(&'a str),
    ManyTopics,
}

impl<'a> AclScope<'a> {
    pub(super) fn of(acl: &'a Acl) -> Self {
        let (kind, _) = Resource::Topic("").type_and_name();
        match Pattern::of(acl) {
            _ if acl.resource_type != kind => Self::NoTopic,
            Pattern::Literal(name) => Self::Topic(name),
            Pattern::Prefixed(_) | Pattern::All => Self::ManyTopics,
        }
    }
}

/// Computes the [`Terms`] of topics: a hash of all ACLs that match a topic.
///
/// Thousands of ACLs can have the same prefix or the wildcard, so the hash of each such pattern is
/// cached. If a prefixed or wildcard ACL changes, the caller must replace this cache with an empty
/// one.
#[derive(Default)]
pub(super) struct TopicAclHasher {
    wildcard_hash: Option<u64>,
    prefix_hashes: BTreeMap<String, u64>,
}

impl TopicAclHasher {
    /// The hash of the topic's ACLs, or `None` if they clearly allow the user to read the topic.
    pub(super) fn hash_if_test_needed(
        &mut self,
        acls: &Acls,
        user: Option<&str>,
        name: &str,
    ) -> Option<Terms> {
        let may_read = is_allowed(acls, user, &READ_OPERATIONS, Resource::Topic(name));
        (!may_read).then(|| self.hash_acls_of(acls, name))
    }

    fn hash_acls_of(&mut self, acls: &Acls, topic: &str) -> Terms {
        let (kind, _) = Resource::Topic(topic).type_and_name();
        let mut hasher = DefaultHasher::new();
        for pattern in BTreeSet::from_iter(Pattern::matching(acls, topic)) {
            let hash_pattern = |name| {
                let mut pattern_hasher = DefaultHasher::new();
                for (_, acl) in acls.with_resource_name(kind, name) {
                    if Pattern::of(acl) == pattern {
                        acl.hash(&mut pattern_hasher);
                    }
                }
                pattern_hasher.finish()
            };

            hasher.write_u64(match pattern {
                Pattern::Literal(name) => hash_pattern(name),
                Pattern::Prefixed(std::cmp::Reverse(name)) => {
                    let cached = self.prefix_hashes.entry(name.to_owned());
                    *cached.or_insert_with(|| hash_pattern(name))
                }
                Pattern::All => *self
                    .wildcard_hash
                    .get_or_insert_with(|| hash_pattern(WILDCARD)),
            });
        }
        Terms(hasher.finish())
    }
}

/// A hash of the metadata that decides whether the user can authenticate and describe the cluster.
pub(super) fn hash_credentials(image: &Image, user: Option<&str>) -> Terms {
    let acls = image.acls();
    let mut hasher = DefaultHasher::new();

    // Hash the cluster's ACLs only if they do not clearly allow the access. While they do, changing
    // them needs no new access test.
    let may_describe = is_allowed(acls, user, &DESCRIBE_OPERATIONS, Resource::Cluster);
    let deciding_acls =
        (!may_describe).then(|| Vec::from_iter(matching_acls(acls, Resource::Cluster)));
    deciding_acls.hash(&mut hasher);

    // Hash the SCRAM salt to detect a new password, which always comes with a new salt.
    for (_, credential) in user.into_iter().flat_map(|name| image.scram_of(name)) {
        credential.salt.hash(&mut hasher);
    }
    Terms(hasher.finish())
}

/// Chooses the topics that a full access test at this broker reads: a few that the broker leads,
/// and one for each ACL resource pattern that may deny the user. A pattern whose ACL hash is in
/// `passed_terms` has passed an earlier test, and gets the lowest priority. `offset` is the last
/// offset of the image.
pub fn full_test_sample(
    image: &Image,
    offset: Offset,
    broker: &Broker,
    user: Option<&str>,
    passed_terms: &BTreeSet<Terms>,
) -> Sample {
    let acls = image.acls();
    let mut acl_hasher = TopicAclHasher::default();
    let mut last_topic = None;
    let mut seen_patterns = BTreeSet::new();
    let mut untested_partitions = Vec::new();
    let mut tested_partitions = Vec::new();
    let mut describe_configs_topics = BTreeSet::new();

    // Without any ACL, all topics have the same permissions, so the loop is skipped. The few topics
    // that `build_test_sample` adds are then enough.
    let has_acls = !acls.by_id().is_empty();
    for partition in partitions_led_by(image, broker).take_while(|_| has_acls) {
        if last_topic == Some(partition.topic.id()) {
            continue;
        }
        last_topic = Some(partition.topic.id());

        // Test one topic for each narrowest matching pattern, because topics that share that
        // pattern have the same ACLs.
        let name = partition.topic.name();
        if !seen_patterns.insert(Pattern::matching(acls, name).min()) {
            continue;
        }

        if describe_configs_topics.len() < PATTERNS_PER_TEST_MAX
            && !may_describe_configs(acls, user, name)
        {
            describe_configs_topics.insert(name.to_owned());
        }
        if let Some(topic_terms) = acl_hasher.hash_if_test_needed(acls, user, name) {
            if passed_terms.contains(&topic_terms) {
                tested_partitions.push(partition);
            } else {
                untested_partitions.push(partition);
            }
        }
        if untested_partitions.len() == PATTERNS_PER_TEST_MAX {
            break;
        }
    }

    let partitions_to_test = untested_partitions
        .into_iter()
        .chain(tested_partitions)
        .take(PATTERNS_PER_TEST_MAX);
    let mut sample = build_test_sample(
        image,
        offset,
        broker,
        user,
        partitions_to_test,
        &mut acl_hasher,
    );
    sample.check_resources = Some(CheckResources {
        topics: Vec::from_iter(describe_configs_topics),
        group: Some(PROBE_GROUP),
    });
    sample
}

/// Whether an ACL allows the user DESCRIBE_CONFIGS on the topic.
pub(super) fn may_describe_configs(acls: &Acls, user: Option<&str>, topic: &str) -> bool {
    let topic = Resource::Topic(topic);
    is_allowed(acls, user, &[Operation::DescribeConfigs], topic)
}

/// Whether an ACL allows the user DESCRIBE on the group.
pub(super) fn may_describe_group(acls: &Acls, user: Option<&str>, group: &str) -> bool {
    is_allowed(acls, user, &[Operation::Describe], Resource::Group(group))
}

fn partitions_led_by<'a>(
    image: &'a Image,
    broker: &Broker,
) -> impl Iterator<Item = FoundPartition<'a>> + use<'a> {
    let partitions = image.partitions_with_leader_from(broker.id, ScanPosition::default());
    partitions.map(|(_, partition)| partition)
}

/// Builds the description of what an access test reads: the `partitions_to_test`, and a few more
/// topics that the broker leads.
pub(super) fn build_test_sample<'a>(
    image: &'a Image,
    offset: Offset,
    broker: &Broker,
    user: Option<&str>,
    partitions_to_test: impl Iterator<Item = FoundPartition<'a>>,
    acl_hasher: &mut TopicAclHasher,
) -> Sample {
    // Pick evenly spaced topics among those that the broker leads, and add `partitions_to_test`.
    // Keep one partition of each topic.
    let mut led_partitions =
        Vec::from_iter(partitions_led_by(image, broker).take(SCANNED_PARTITIONS_MAX));
    led_partitions.dedup_by_key(|partition| partition.topic.id());
    let step = led_partitions.len().div_ceil(SAMPLED_TOPICS_MAX).max(1);
    let chosen_partitions = led_partitions
        .into_iter()
        .step_by(step)
        .chain(partitions_to_test);
    let partition_by_topic =
        BTreeMap::from_iter(chosen_partitions.map(|partition| (partition.topic.name(), partition)));

    let acls = image.acls();
    let lacks_acl = |name: &&str| has_no_acl(acls, Resource::Topic(name));
    let queries = partition_by_topic
        .values()
        .map(|partition| queried_partition(*partition, [Question::Details]));
    Sample {
        terms: Vec::from_iter(
            partition_by_topic
                .keys()
                .map(|name| acl_hasher.hash_acls_of(acls, name)),
        ),
        login: hash_credentials(image, user),
        has_unlisted_topic: partition_by_topic.keys().any(lacks_acl),
        is_cluster_unlisted: has_no_acl(acls, Resource::Cluster),
        probe: PROBE_TOPICS.into_iter().find(lacks_acl),
        partitions: Vec::from_iter(queries),
        check_resources: None,
        offset,
    }
}

/// The resource pattern of an ACL. Of the patterns that match one topic, the narrowest sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Pattern<'a> {
    Literal(&'a str),
    Prefixed(std::cmp::Reverse<&'a str>),
    All,
}

impl<'a> Pattern<'a> {
    /// The resource patterns of the ACLs that match the topic. A pattern can occur more than once.
    fn matching(acls: &'a Acls, topic: &'a str) -> impl Iterator<Item = Self> {
        // Pass principals that match no ACL, so that the lookup reads only a few ACLs of each
        // pattern. Otherwise it could read thousands: many users may have an ACL for all topics.
        let no_principals = [""; 2];
        let (kind, name) = Resource::Topic(topic).type_and_name();
        acls.matching_for_principals(kind, name, Some(no_principals))
            .map(Self::of)
    }

    fn of(acl: &'a Acl) -> Self {
        match acl.resource_name.as_str() {
            name if acl.is_prefixed() => Self::Prefixed(std::cmp::Reverse(name)),
            WILDCARD => Self::All,
            name => Self::Literal(name),
        }
    }
}

/// Writes the advice for a permission that a broker has denied to the controller.
pub(super) struct PermissionAdvisor<'a> {
    pub acls: &'a Acls,
    pub user: Option<&'a str>,
    /// Whether the brokers are known to deny access to a resource that has no ACL. If so, adding
    /// the first ACL to a resource locks nobody out.
    pub denies_without_acl: bool,
}

/// Whether `allow.everyone.if.no.acl.found` appears to be false everywhere. That requires that some
/// broker has denied access to a resource without an ACL, that no broker has allowed such access,
/// and that this controller's own config does not allow it.
pub(super) fn denies_without_acl<'a>(
    local_rules: Option<&AuthorizerRules>,
    access_tests: impl Iterator<Item = &'a AccessTest>,
) -> bool {
    let all_brokers_deny = access_tests
        .filter_map(|access_test| access_test.denies_unlisted)
        .min();
    all_brokers_deny == Some(true)
        && local_rules.is_none_or(|rules| !rules.allow_everyone_if_no_acl_found)
}

impl PermissionAdvisor<'_> {
    /// The advice if DESCRIBE or DESCRIBE_CONFIGS on the cluster is denied.
    pub(super) fn remedy_for_cluster(&self) -> String {
        match acl_verdict(self.acls, self.user, DESCRIBE_OPERATIONS, Resource::Cluster) {
            AclVerdict::DeniedBy(acl) => deny_acl_advice(acl),
            AclVerdict::Allowed => self.already_allowed_advice(),
            AclVerdict::Undecided
                if !self.denies_without_acl && has_no_acl(self.acls, Resource::Cluster) =>
            {
                first_acl_warning("the cluster", "stop the brokers")
            }
            AclVerdict::Undecided => {
                self.add_acl_advice("--operation Describe --operation DescribeConfigs --cluster")
            }
        }
    }

    /// The advice if DESCRIBE is denied on the made-up groups with which kraftd probes the group
    /// coordinators. No client's group has their prefix, so even the first ACL on that prefix locks
    /// nobody out.
    pub(super) fn remedy_for_probe_groups(&self) -> String {
        let group = Resource::Group(PROBE_GROUP);
        match acl_verdict(self.acls, self.user, [Operation::Describe], group) {
            AclVerdict::DeniedBy(acl) => deny_acl_advice(acl),
            AclVerdict::Allowed => self.already_allowed_advice(),
            AclVerdict::Undecided => self.add_acl_advice(&format!(
                "--operation Describe --group {PROBE_GROUP_PREFIX} --resource-pattern-type prefixed"
            )),
        }
    }

    /// The advice if brokers have denied `operation` on the `denied_topics`, with a line for each
    /// command.
    pub(super) fn remedy_for_topics(
        &self,
        operation: Operation,
        denied_topics: &BTreeSet<&str>,
    ) -> String {
        // Each query about a topic also needs DESCRIBE, which an ACL can deny separately.
        let needed_operations = [Operation::Describe, operation];
        let mut patterns = BTreeSet::new();
        let mut why_no_acl_helps = None;
        for name in denied_topics {
            let topic = Resource::Topic(name);
            let widest_pattern = Pattern::matching(self.acls, name).max();
            match (
                acl_verdict(self.acls, self.user, needed_operations, topic),
                widest_pattern,
            ) {
                (AclVerdict::DeniedBy(acl), _) => why_no_acl_helps = Some(deny_acl_advice(acl)),
                (AclVerdict::Allowed, _) => {}
                (AclVerdict::Undecided, _) if self.denies_without_acl => {
                    _ = patterns.insert(Pattern::All)
                }
                (AclVerdict::Undecided, Some(pattern)) => _ = patterns.insert(pattern),
                (AclVerdict::Undecided, None) => {
                    why_no_acl_helps = Some(first_acl_warning("a topic", "stop its clients"))
                }
            }
        }

        // An ACL for all topics makes the narrower ones needless.
        if patterns.contains(&Pattern::All) {
            patterns = BTreeSet::from([Pattern::All]);
        }

        let mut literal_options = String::new();
        let mut prefixed_options = String::new();
        for pattern in patterns.iter().rev() {
            if literal_options.len() + prefixed_options.len() >= OPTIONS_BYTES_MAX {
                break;
            }
            let (options, name) = match pattern {
                Pattern::All => (&mut literal_options, WILDCARD),
                Pattern::Literal(name) => (&mut literal_options, *name),
                Pattern::Prefixed(prefix) => (&mut prefixed_options, prefix.0),
            };
            options.insert_str(0, &format!(" --topic {}", word(name)));
        }

        // One `kafka-acls.sh` command cannot name both prefixes and literal topics.
        let mut lines = Vec::from_iter(why_no_acl_helps);
        for (topics, pattern_type) in [
            (literal_options, ""),
            (prefixed_options, " --resource-pattern-type prefixed"),
        ] {
            if !topics.is_empty() {
                let options = format!("--operation {operation:?}{topics}{pattern_type}");
                lines.push(self.add_acl_advice(&options));
            }
        }
        if lines.is_empty() {
            return self.already_allowed_advice();
        }
        lines.join("\n")
    }

    fn add_acl_advice(&self, options: &str) -> String {
        let principal = word(&format!("User:{}", self.user.unwrap_or("NAME")));
        let name_hint = match self.user {
            Some(_) => "",
            None => "NAME is the controller's principal, as the brokers' logs show it. ",
        };
        format!(
            "This ACL locks no client out. {name_hint}Run kafka-acls.sh with your connection flags \
             and --add --allow-principal {principal} {options}"
        )
    }

    /// The advice if the ACLs already allow what a broker has denied.
    fn already_allowed_advice(&self) -> String {
        format!(
            "The ACLs now allow that to User:{}, so try again. If the denial stays, the brokers' \
             logs show the principal or the authorizer that causes it.",
            self.user.unwrap_or_default()
        )
    }
}

/// The advice if a DENY ACL applies to the controller.
fn deny_acl_advice(acl: &Acl) -> String {
    format!(
        "No further ACL helps while this ACL applies to the controller's principal: {}.",
        describe_acl(acl)
    )
}

/// The advice if the needed ACL would be the first on its resource, and could lock others out.
fn first_acl_warning(resource: &str, harm: &str) -> String {
    format!(
        "Some node may have allow.everyone.if.no.acl.found=true, so the first ACL on {resource} \
         can {harm}. Give that config the same value on all brokers and controllers, and try \
         again. See {FIRST_ACL_DOC}"
    )
}

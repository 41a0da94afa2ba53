//! The rights of a controller's login at the brokers: which topics to try, and which ACL to add.
//!
//! With `allow.everyone.if.no.acl.found=true`, the first ACL on a resource locks all other users
//! out. So a remedy repeats a pattern that already has an ACL, unless that key is provably off.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use kraftd_core::controller::safeguards::queried_partition;
use kraftd_core::controller::security::authorize::{
    ALLOW, AuthorizerRules, Operation, Reason, Resource, WILDCARD, decide,
};
use kraftd_core::image::{Acl, Acls, Broker, FoundPartition, Image, ScanPosition};
use kraftd_core::types::log_end::Question;
use kraftd_core::types::protection::{CheckResources, Sample, Terms, Trial};
use kraftd_core::types::shell::word;
use kraftd_core::types::{Offset, Principal};

use crate::access::describe;
use crate::facts::meter::GROUP_PREFIX;

/// A trial reads so many topics, from among the first partitions that the broker leads.
const TOPICS_TRIED: usize = 8;
const PARTITIONS_SEEN: usize = 2_000;
/// The further topics for their ACLs. All fit into one query.
pub const PATTERNS_TRIED: usize = 1_000;
/// A broker checks the ACLs before it looks for the topic. No prefix matches two of these names.
const PROBES: [&str; 3] = ["kraftd-probe", "probe-kraftd", "0-kraftd-probe"];
/// The remedies of all protections must fit into a node's own view.
const NAMES_BYTES_MAX: usize = 4_000;
const READING: [Operation; 2] = [Operation::Describe, Operation::Read];
const DESCRIBING: [Operation; 2] = [Operation::Describe, Operation::DescribeConfigs];
/// Has the prefix of the groups that the check `coordinator-failed` invents.
const PROBE_GROUP: &str = "kraftd-probe-trial";
const FIRST_ACL: &str = "docs/security.md#the-first-acl-on-a-resource";

fn about<'a>(acls: &'a Acls, resource: Resource<'a>) -> impl Iterator<Item = &'a Acl> {
    let (kind, name) = resource.parts();
    acls.about(kind, name)
}

/// Whether no ACL matches the resource, so that `allow.everyone.if.no.acl.found` decides.
pub fn is_unlisted(acls: &Acls, resource: Resource<'_>) -> bool {
    about(acls, resource).next().is_none()
}

/// What the ACLs say about a user, whose address is unknown.
enum Listed<'a> {
    Allowed,
    DeniedBy(&'a Acl),
    Nothing,
}

fn listed<'a>(
    acls: &'a Acls,
    user: Option<&str>,
    operations: impl IntoIterator<Item = Operation>,
    resource: Resource<'a>,
) -> Listed<'a> {
    // Only the entries of `User:*` match the empty name.
    let principal = Principal {
        name: user.unwrap_or_default().to_owned(),
        ..Principal::default()
    };
    let may_apply = |acl: &Acl| acl.host == WILDCARD || acl.permission_type != ALLOW;
    let (own, (kind, name)) = (principal.to_string(), resource.parts());
    let mut result = user.map_or(Listed::Nothing, |_| Listed::Allowed);
    for operation in operations {
        let rules = AuthorizerRules::default();
        let entries = acls.about_for(kind, name, Some([&own, "User:*"]));
        match decide(&rules, entries, &principal, operation, may_apply) {
            Reason::Entry(acl) if acl.permission_type != ALLOW => return Listed::DeniedBy(acl),
            Reason::Entry(_) => {}
            Reason::SuperUser | Reason::Default(_) => result = Listed::Nothing,
        }
    }
    result
}

/// The topics whose terms an ACL is a part of.
pub(super) enum Scope<'a> {
    NoTopic,
    Topic(&'a str),
    ManyTopics,
}

impl<'a> Scope<'a> {
    pub(super) fn of(acl: &'a Acl) -> Self {
        let (kind, _) = Resource::Topic("").parts();
        match Pattern::of(acl) {
            _ if acl.resource_type != kind => Self::NoTopic,
            Pattern::Literal(name) => Self::Topic(name),
            Pattern::Prefixed(_) | Pattern::All => Self::ManyTopics,
        }
    }
}

/// Computes the terms of topics. Thousands of entries can have one wide pattern, so their hash is
/// kept: use a new value after a change of such an entry.
#[derive(Default)]
pub(super) struct TopicTerms {
    of_all: Option<u64>,
    of_prefixes: BTreeMap<String, u64>,
}

impl TopicTerms {
    /// `None` if the ACLs allow the user to read the topic.
    pub(super) fn if_doubted(
        &mut self,
        acls: &Acls,
        user: Option<&str>,
        name: &str,
    ) -> Option<Terms> {
        let verdict = listed(acls, user, READING, Resource::Topic(name));
        (!matches!(verdict, Listed::Allowed)).then(|| self.of(acls, name))
    }

    fn of(&mut self, acls: &Acls, topic: &str) -> Terms {
        let (kind, _) = Resource::Topic(topic).parts();
        let mut hasher = DefaultHasher::new();
        for pattern in BTreeSet::from_iter(Pattern::matching(acls, topic)) {
            let hash = |name| {
                let (mut hasher, named) = (DefaultHasher::new(), acls.named(kind, name));
                let own = named.filter(|(_, acl)| Pattern::of(acl) == pattern);
                own.for_each(|(_, acl)| acl.hash(&mut hasher));
                hasher.finish()
            };
            hasher.write_u64(match pattern {
                Pattern::Literal(name) => hash(name),
                Pattern::Prefixed(std::cmp::Reverse(name)) => {
                    let known = self.of_prefixes.entry(name.to_owned());
                    *known.or_insert_with(|| hash(name))
                }
                Pattern::All => *self.of_all.get_or_insert_with(|| hash(WILDCARD)),
            });
        }
        Terms(hasher.finish())
    }
}

pub(super) fn terms_of_login(image: &Image, user: Option<&str>) -> Terms {
    let (acls, mut hasher) = (image.acls(), DefaultHasher::new());
    let is_allowed = matches!(
        listed(acls, user, DESCRIBING, Resource::Cluster),
        Listed::Allowed
    );
    (!is_allowed)
        .then(|| Vec::from_iter(about(acls, Resource::Cluster)))
        .hash(&mut hasher);
    let own = user.into_iter().flat_map(|name| image.scram_of(name));
    own.for_each(|(_, credential)| credential.salt.hash(&mut hasher));
    Terms(hasher.finish())
}

/// What a whole trial of this broker reads: a few topics, and one for each pattern whose ACLs may
/// deny the user, the `passed` ones last. `offset` is the last one of the image.
pub fn sample(
    image: &Image,
    offset: Offset,
    broker: &Broker,
    user: Option<&str>,
    passed: &BTreeSet<Terms>,
) -> Sample {
    let acls = image.acls();
    let mut terms = TopicTerms::default();
    let mut last_topic = None;
    let mut patterns = BTreeSet::new();
    let mut new = Vec::new();
    let mut known = Vec::new();
    let mut config_topics = BTreeSet::new();

    for found in led_by(image, broker).take_while(|_| !acls.by_id().is_empty()) {
        if last_topic.replace(found.topic.id()) == Some(found.topic.id()) {
            continue;
        }

        // The topics with the same narrowest pattern have the same ACLs.
        let name = found.topic.name();
        if !patterns.insert(Pattern::matching(acls, name).min()) {
            continue;
        }

        if config_topics.len() < PATTERNS_TRIED && !may_describe_configs(acls, user, name) {
            config_topics.insert(name.to_owned());
        }
        if let Some(own) = terms.if_doubted(acls, user, name) {
            let list = if passed.contains(&own) {
                &mut known
            } else {
                &mut new
            };
            list.push(found);
        }
        if new.len() == PATTERNS_TRIED {
            break;
        }
    }

    let doubted = new.into_iter().chain(known).take(PATTERNS_TRIED);
    let mut sample = sample_with(image, offset, broker, user, doubted, &mut terms);
    sample.check_resources = Some(CheckResources {
        topics: Vec::from_iter(config_topics),
        group: Some(PROBE_GROUP),
    });
    sample
}

/// Whether an ACL allows the user DESCRIBE_CONFIGS on the topic.
pub(super) fn may_describe_configs(acls: &Acls, user: Option<&str>, topic: &str) -> bool {
    let verdict = listed(
        acls,
        user,
        [Operation::DescribeConfigs],
        Resource::Topic(topic),
    );
    matches!(verdict, Listed::Allowed)
}

/// Whether an ACL allows the user DESCRIBE on the group.
pub(super) fn may_describe_group(acls: &Acls, user: Option<&str>, group: &str) -> bool {
    let verdict = listed(acls, user, [Operation::Describe], Resource::Group(group));
    matches!(verdict, Listed::Allowed)
}

fn led_by<'a>(
    image: &'a Image,
    broker: &Broker,
) -> impl Iterator<Item = FoundPartition<'a>> + use<'a> {
    let all = image.partitions_with_leader_from(broker.id, ScanPosition::default());
    all.map(|(_, found)| found)
}

/// A few topics that the broker leads, and the `doubted` partitions.
pub(super) fn sample_with<'a>(
    image: &'a Image,
    offset: Offset,
    broker: &Broker,
    user: Option<&str>,
    doubted: impl Iterator<Item = FoundPartition<'a>>,
    terms: &mut TopicTerms,
) -> Sample {
    let acls = image.acls();
    let mut first = Vec::from_iter(led_by(image, broker).take(PARTITIONS_SEEN));
    first.dedup_by_key(|found| found.topic.id());
    let step = first.len().div_ceil(TOPICS_TRIED).max(1);
    let all = first.into_iter().step_by(step).chain(doubted);
    let chosen = BTreeMap::from_iter(all.map(|found| (found.topic.name(), found)));
    let is_open = |name: &&str| is_unlisted(acls, Resource::Topic(name));
    let partitions = chosen.values();
    Sample {
        terms: Vec::from_iter(chosen.keys().map(|name| terms.of(acls, name))),
        login: terms_of_login(image, user),
        has_unlisted_topic: chosen.keys().any(is_open),
        is_cluster_unlisted: is_unlisted(acls, Resource::Cluster),
        probe: PROBES.into_iter().find(is_open),
        partitions: Vec::from_iter(
            partitions.map(|found| queried_partition(*found, [Question::Details])),
        ),
        check_resources: None,
        offset,
    }
}

/// Of the patterns that match one topic, the narrowest comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Pattern<'a> {
    Literal(&'a str),
    Prefixed(std::cmp::Reverse<&'a str>),
    All,
}

impl<'a> Pattern<'a> {
    /// Reads only a few entries of each pattern: thousands of users may have one for all topics.
    fn matching(acls: &'a Acls, topic: &'a str) -> impl Iterator<Item = Self> {
        let ((kind, name), no_user) = (Resource::Topic(topic).parts(), [""; 2]);
        acls.about_for(kind, name, Some(no_user)).map(Self::of)
    }

    fn of(acl: &'a Acl) -> Self {
        match acl.resource_name.as_str() {
            name if acl.is_prefixed() => Self::Prefixed(std::cmp::Reverse(name)),
            WILDCARD => Self::All,
            name => Self::Literal(name),
        }
    }
}

/// What decides the remedy for a denial.
pub(super) struct Rights<'a> {
    pub acls: &'a Acls,
    pub user: Option<&'a str>,
    /// See [`is_closed`].
    pub is_closed: bool,
}

/// Whether a broker has denied a resource without an ACL, and no node is known to allow one.
pub(super) fn is_closed<'a>(
    own_rules: Option<&AuthorizerRules>,
    trials: impl Iterator<Item = &'a Trial>,
) -> bool {
    let at_brokers = trials.filter_map(|trial| trial.denies_unlisted).min();
    at_brokers == Some(true) && own_rules.is_none_or(|own| !own.allow_everyone_if_no_acl_found)
}

impl Rights<'_> {
    pub(super) fn for_cluster(&self) -> String {
        match listed(self.acls, self.user, DESCRIBING, Resource::Cluster) {
            Listed::DeniedBy(acl) => denial(acl),
            Listed::Allowed => self.already_allowed(),
            Listed::Nothing if !self.is_closed && is_unlisted(self.acls, Resource::Cluster) => {
                risk("the cluster", "stop the brokers")
            }
            Listed::Nothing => {
                self.command("--operation Describe --operation DescribeConfigs --cluster")
            }
        }
    }

    /// No client has a group with this prefix, so even the first ACL on it locks none out.
    pub(super) fn for_probe_groups(&self) -> String {
        let group = Resource::Group(PROBE_GROUP);
        match listed(self.acls, self.user, [Operation::Describe], group) {
            Listed::DeniedBy(acl) => denial(acl),
            Listed::Allowed => self.already_allowed(),
            Listed::Nothing => self.command(&format!(
                "--operation Describe --group {GROUP_PREFIX} --resource-pattern-type prefixed"
            )),
        }
    }

    /// One command cannot name both prefixes and topics, so the widest kind comes first.
    pub(super) fn for_topics(&self, operation: Operation, denied: &BTreeSet<&str>) -> String {
        // Each query about a topic also needs DESCRIBE, which an ACL can deny separately.
        let needed = [Operation::Describe, operation];
        let mut patterns = BTreeSet::new();
        let mut obstacle = None;
        for name in denied {
            let topic = Resource::Topic(name);
            let widest = Pattern::matching(self.acls, name).max();
            match (listed(self.acls, self.user, needed, topic), widest) {
                (Listed::DeniedBy(acl), _) => obstacle = Some(denial(acl)),
                (Listed::Allowed, _) => {}
                (Listed::Nothing, _) if self.is_closed => _ = patterns.insert(Pattern::All),
                (Listed::Nothing, Some(pattern)) => _ = patterns.insert(pattern),
                (Listed::Nothing, None) => obstacle = Some(risk("a topic", "stop its clients")),
            }
        }

        let Some(widest) = patterns.last() else {
            return obstacle.unwrap_or_else(|| self.already_allowed());
        };

        let mut options = format!("--operation {operation:?}");
        for pattern in &patterns {
            let name = match (pattern, widest) {
                (Pattern::All, _) => WILDCARD,
                (Pattern::Prefixed(prefix), Pattern::Prefixed(_)) => prefix.0,
                (Pattern::Literal(name), Pattern::Literal(_)) => name,
                _ => continue,
            };
            if options.len() < NAMES_BYTES_MAX {
                let _ = write!(options, " --topic {}", word(name));
            }
        }
        if matches!(widest, Pattern::Prefixed(_)) {
            options += " --resource-pattern-type prefixed";
        }
        self.command(&options)
    }

    fn command(&self, options: &str) -> String {
        let principal = word(&format!("User:{}", self.user.unwrap_or("NAME")));
        let name = match self.user {
            Some(_) => "",
            None => "NAME is the controller's principal, as the brokers' logs show it. ",
        };
        format!(
            "This ACL locks no client out. {name}Run kafka-acls.sh with your connection flags and \
             --add --allow-principal {principal} {options}"
        )
    }

    fn already_allowed(&self) -> String {
        format!(
            "The ACLs now allow that to User:{}, so try again. If the denial stays, the brokers' \
             logs show the principal or the authorizer that causes it.",
            self.user.unwrap_or_default()
        )
    }
}

fn denial(acl: &Acl) -> String {
    format!(
        "No further ACL helps while this ACL applies to the controller's principal: {}.",
        describe(acl)
    )
}

fn risk(resource: &str, harm: &str) -> String {
    format!(
        "Some node may have allow.everyone.if.no.acl.found=true, so the first ACL on {resource} \
         can {harm}. Give that config the same value on all brokers and controllers, and try \
         again. See {FIRST_ACL}"
    )
}

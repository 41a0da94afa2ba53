//! The tree of an image: directories, leaves, and paths that select them.
//!
//! It equals the tree that Kafka's metadata shell shows below `/image`, except:
//! - The default entity of a client quota is `user(<default>)`. The shell shows an empty name for
//!   every default, without its quotas.
//! - A migration from ZooKeeper in progress is shown (`features/zkMigrationState`), as in the
//!   shells of the releases that support it.
//! - `local`, the version of the shell itself, is missing.
//!
//! A selector is a path, optionally with a leading `/` or `image/`. `brokers` and `controllers` are
//! short for those in `cluster`, `delegationTokens` for `delegationToken`. `topics/NAME`
//! and `NAME` are short for `topics/byName/NAME`. Names may contain slashes (group ids and user
//! names can).

use std::borrow::Cow;
use std::fmt;

use kraftd_core::image::{ConfigMap, ConfigResource, Image, QuotaValues, TopicRef, ZkMigration};
use kraftd_core::types::features::METADATA_VERSION;
use kraftd_core::types::{NodeId, PartitionId, counted, edit_distance, ids};

use super::leaf::Leaf;
use super::names::{self, SCRAM_MECHANISMS, one_line};
use super::provenance::Provenance;

/// An image to show.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    /// The image. An open metadata transaction in it is not shown.
    pub image: &'a Image,
    /// The image's position in the log.
    pub provenance: Provenance,
    /// Whether secrets are shown.
    pub show_secrets: bool,
}

/// A directory of the tree.
#[derive(Clone, Copy, Debug)]
pub enum Directory<'a> {
    /// The root.
    Root,
    /// `acls`
    Acls,
    /// `acls/byId`
    AclsById,
    /// `clientQuotas`
    ClientQuotas,
    /// `clientQuotas/user(a)`
    Quota(&'a QuotaValues),
    /// `cluster`
    Cluster,
    /// `cluster/brokers`
    Brokers,
    /// `cluster/controllers`
    Controllers,
    /// `configs`
    Configs,
    /// `configs/TOPIC:a`, with the type of the resource
    Config(i8, &'a ConfigMap),
    /// `delegationToken`
    DelegationToken,
    /// `features`
    Features,
    /// `producerIds`
    ProducerIds,
    /// `scram`
    Scram,
    /// `scram/SCRAM-SHA-256`
    ScramMechanism(i8),
    /// `topics`
    Topics,
    /// `topics/byId`
    TopicsById,
    /// `topics/byName`
    TopicsByName,
    /// `topics/byName/a`
    Topic(TopicRef<'a>),
}

/// A node of the tree.
#[derive(Clone, Copy, Debug)]
pub enum Node<'a> {
    /// A node with children.
    Directory(Directory<'a>),
    /// A node with a value.
    Leaf(Leaf<'a>),
}

/// A node and its name.
pub type Named<'a> = (Cow<'a, str>, Node<'a>);

type Children<'a> = Box<dyn Iterator<Item = Named<'a>> + 'a>;

fn directories<'a, N: Into<Cow<'a, str>>>(
    each: impl IntoIterator<Item = (N, Directory<'a>), IntoIter: 'a>,
) -> Children<'a> {
    let each = each.into_iter();
    Box::new(each.map(|(name, directory)| (name.into(), Node::Directory(directory))))
}

fn leaves<'a, N: Into<Cow<'a, str>>>(
    each: impl Iterator<Item = (N, Leaf<'a>)> + 'a,
) -> Children<'a> {
    Box::new(each.map(|(name, leaf)| (name.into(), Node::Leaf(leaf))))
}

impl<'a> View<'a> {
    /// The root of the tree.
    #[must_use]
    pub const fn root(self) -> Node<'a> {
        Node::Directory(Directory::Root)
    }

    fn visible_image(self) -> &'a Image {
        self.image.without_open_transaction()
    }

    /// The nodes in a directory, sorted by name, number or id, created on demand.
    pub fn children(self, directory: Directory<'a>) -> Children<'a> {
        let image = self.visible_image();
        match directory {
            Directory::Root => self.root_children(),
            Directory::Acls => directories([("byId", Directory::AclsById)]),
            Directory::AclsById => {
                let acls = image.acls().by_id().iter();
                leaves(acls.map(|(id, acl)| (ids::base64url(*id), Leaf::Acl(acl))))
            }
            Directory::ClientQuotas => {
                let entities = image.quotas().iter();
                directories(entities.map(|(entity, values)| {
                    let name = names::quota_entity(entity);
                    (name, Directory::Quota(values))
                }))
            }
            Directory::Quota(values) => {
                let quotas = values.iter();
                leaves(quotas.map(|(key, value)| (&**key, Leaf::Quota(*value))))
            }
            Directory::Cluster => directories([
                ("brokers", Directory::Brokers),
                ("controllers", Directory::Controllers),
            ]),
            Directory::Brokers => {
                let brokers = image.brokers().iter();
                leaves(brokers.map(|(id, broker)| (id.to_string(), Leaf::Broker(broker))))
            }
            Directory::Controllers => {
                let all = image.controllers().iter();
                leaves(all.map(|(id, one)| (id.to_string(), Leaf::Controller(one))))
            }
            Directory::Configs => directories(image.configs().map(|(kind, name, map)| {
                let name = names::config_resource(kind, name);
                (name, Directory::Config(kind, map))
            })),
            Directory::Config(kind, map) => {
                let configs = map.iter();
                leaves(configs.map(move |(key, value)| (key, Leaf::Config { kind, key, value })))
            }
            Directory::DelegationToken => {
                let tokens = image.tokens().iter();
                leaves(tokens.map(|(id, token)| (&**id, Leaf::Token(id, token))))
            }
            Directory::Features => self.features(),
            Directory::ProducerIds => {
                // Java shows -1 until a record sets the value.
                let next = Leaf::Number(image.recorded_next_producer_id().unwrap_or(-1));
                leaves(std::iter::once(("nextProducerId", next)))
            }
            Directory::Scram => {
                let all = SCRAM_MECHANISMS.map(|(id, name)| (name, Directory::ScramMechanism(id)));
                directories(all)
            }
            Directory::ScramMechanism(wanted) => {
                let all = image.scram().iter();
                let these = all.filter(move |((_, mechanism), _)| *mechanism == wanted);
                leaves(these.map(|((user, _), credential)| (&**user, Leaf::Scram(credential))))
            }
            Directory::Topics => directories([
                ("byId", Directory::TopicsById),
                ("byName", Directory::TopicsByName),
            ]),
            Directory::TopicsById => {
                let mut topics: Vec<_> = image.topics_unordered().collect();
                topics.sort_unstable_by_key(|topic| topic.id());
                directories(topics.into_iter().map(|topic| {
                    let id = ids::base64url(topic.id());
                    (id, Directory::Topic(topic))
                }))
            }
            Directory::TopicsByName => {
                let topics = image.topics();
                directories(topics.map(|topic| (topic.name(), Directory::Topic(topic))))
            }
            Directory::Topic(topic) => topic_children(topic),
        }
    }

    fn root_children(self) -> Children<'a> {
        let provenance = Node::Leaf(Leaf::Provenance(self.provenance));
        let provenance = std::iter::once((Cow::Borrowed("provenance"), provenance));
        let before = directories([
            ("acls", Directory::Acls),
            ("clientQuotas", Directory::ClientQuotas),
            ("cluster", Directory::Cluster),
            ("configs", Directory::Configs),
            ("delegationToken", Directory::DelegationToken),
            ("features", Directory::Features),
            ("producerIds", Directory::ProducerIds),
        ]);
        let after = directories([("scram", Directory::Scram), ("topics", Directory::Topics)]);
        Box::new(before.chain(provenance).chain(after))
    }

    fn features(self) -> Children<'a> {
        let features = self.visible_image().features();
        let version = features.metadata_version();
        let version = version.map_or(Leaf::Nothing, |version| Leaf::Text(version.name()));
        let migration = migration(self.visible_image().zk_migration());
        let migration = migration.map(|state| ("zkMigrationState".to_owned(), Leaf::Text(state)));
        let others = features
            .iter()
            .filter(|(name, _)| *name != METADATA_VERSION);
        let others =
            others.map(|(name, level)| (names::finalized(name), Leaf::Number(level.into())));
        let version = std::iter::once(("metadataVersion".to_owned(), version));
        leaves(others.chain(version).chain(migration))
    }

    /// The node with this name, found by key in directories that may be large.
    #[must_use]
    pub fn child(self, directory: Directory<'a>, name: &str) -> Option<Node<'a>> {
        let image = self.visible_image();
        let leaf = match directory {
            Directory::AclsById => {
                Leaf::Acl(image.acls().by_id().get(&ids::parse_base64url(name)?)?)
            }
            Directory::Brokers => Leaf::Broker(image.broker(NodeId(parse_number(name)?))?),
            Directory::Controllers => {
                Leaf::Controller(image.controllers().get(&NodeId(parse_number(name)?))?)
            }
            Directory::ScramMechanism(mechanism) => {
                Leaf::Scram(image.scram().get(&(name.to_owned(), mechanism))?)
            }
            Directory::DelegationToken => {
                let (id, token) = image.tokens().get_key_value(name)?;
                Leaf::Token(id, token)
            }
            Directory::Topic(topic) => match parse_number(name) {
                Some(index) => Leaf::Partition(topic.partition(PartitionId(index))?),
                None => return self.scan_for_child(directory, name),
            },
            Directory::ClientQuotas => {
                let values = image.quotas().get(&names::parse_quota_entity(name)?)?;
                return Some(Node::Directory(Directory::Quota(values)));
            }
            Directory::Configs => {
                let (kind, name) = names::parse_config_resource(name)?;
                let name = name.to_owned();
                let map = image.config(&ConfigResource { kind, name })?;
                return Some(Node::Directory(Directory::Config(kind, map)));
            }
            Directory::TopicsByName => {
                let topic = image.topic_by_name(name)?;
                return Some(Node::Directory(Directory::Topic(topic)));
            }
            Directory::TopicsById => {
                let topic = image.topic_by_id(ids::parse_base64url(name)?)?;
                return Some(Node::Directory(Directory::Topic(topic)));
            }
            Directory::Root
            | Directory::Acls
            | Directory::Quota(_)
            | Directory::Cluster
            | Directory::Config(..)
            | Directory::Features
            | Directory::ProducerIds
            | Directory::Scram
            | Directory::Topics => return self.scan_for_child(directory, name),
        };
        Some(Node::Leaf(leaf))
    }

    /// Searches a small directory entry by entry.
    fn scan_for_child(self, directory: Directory<'a>, name: &str) -> Option<Node<'a>> {
        let (_, node) = self.children(directory).find(|(known, _)| known == name)?;
        Some(node)
    }

    /// The node that a selector refers to, and its path without a leading slash.
    ///
    /// # Errors
    /// The first missing name, its directory, and similar names.
    pub fn find(self, selector: &str) -> Result<(String, Node<'a>), Unknown> {
        let parts = Vec::from_iter(selector.split('/').filter(|part| !part.is_empty()));
        let parts = match parts[..] {
            ["image", ..] => parts[1..].to_vec(),
            ["brokers" | "controllers", ..] => [&["cluster"], &parts[..]].concat(),
            ["delegationTokens", ..] => [&["delegationToken"], &parts[1..]].concat(),
            _ => parts,
        };

        let mut furthest = DeepestMatch {
            path: String::new(),
            node: self.root(),
            rest: parts.join("/"),
        };
        let found = self.descend(String::new(), self.root(), &parts, &mut furthest);
        let found = found.or_else(|| {
            // The selector may be the short form for a topic. An error names the path as typed.
            let name = parts.strip_prefix(&["topics"]).unwrap_or(&parts);
            let parts = [&["topics", "byName"], name].concat();
            self.descend(String::new(), self.root(), &parts, &mut furthest.clone())
        });
        found.ok_or_else(|| self.not_found_error(furthest))
    }

    /// Searches depth first; a name consists of one part or, if that leads to no node, of several.
    fn descend(
        self,
        path: String,
        node: Node<'a>,
        parts: &[&str],
        furthest: &mut DeepestMatch<'a>,
    ) -> Option<(String, Node<'a>)> {
        if parts.is_empty() {
            return Some((path, node));
        }

        for taken in 1..=parts.len().min(NAME_PARTS_MAX) {
            let name = parts[..taken].join("/");
            if let Node::Directory(directory) = node
                && let Some(child) = self.child(directory, &name)
            {
                let below = if path.is_empty() {
                    name
                } else {
                    format!("{path}/{name}")
                };
                let found = self.descend(below, child, &parts[taken..], furthest);
                if found.is_some() {
                    return found;
                }
            }
        }

        if path.len() > furthest.path.len() {
            let rest = parts.join("/");
            *furthest = DeepestMatch { path, node, rest };
        }
        None
    }

    fn not_found_error(self, DeepestMatch { path, node, rest }: DeepestMatch<'a>) -> Unknown {
        let (near, count) = match node {
            Node::Directory(directory) => similar_names(&rest, self.children(directory)),
            Node::Leaf(_) => (Vec::new(), 0),
        };
        Unknown {
            name: rest,
            path,
            is_leaf: matches!(node, Node::Leaf(_)),
            near,
            count,
        }
    }
}

/// The maximum number of slash-separated parts in one name.
const NAME_PARTS_MAX: usize = 16;

/// The deepest node that a selector reached.
#[derive(Clone)]
struct DeepestMatch<'a> {
    path: String,
    node: Node<'a>,
    /// The rest of the selector.
    rest: String,
}

/// The name of the state of a migration in progress.
pub(in crate::inspection) fn migration(state: ZkMigration) -> Option<&'static str> {
    match state {
        ZkMigration::Done => None,
        ZkMigration::Waiting => Some("PRE_MIGRATION"),
        ZkMigration::Running => Some("MIGRATION"),
    }
}

fn topic_children(topic: TopicRef<'_>) -> Children<'_> {
    let partitions = topic.partitions();
    let partitions =
        partitions.map(|(index, partition)| (index.to_string(), Leaf::Partition(partition)));
    let own = [
        ("id".to_owned(), Leaf::Uuid(topic.id())),
        ("name".to_owned(), Leaf::Text(topic.name())),
    ];
    leaves(partitions.chain(own))
}

/// Parses a number in canonical form: no sign, no leading zeros.
fn parse_number(name: &str) -> Option<i32> {
    let number: i32 = name.parse().ok()?;
    (number.to_string() == name).then_some(number)
}

/// The error for a selector that refers to no node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unknown {
    /// The missing name.
    pub name: String,
    /// The path of the missing node's parent, which is empty for the root.
    pub path: String,
    /// Whether the parent is a leaf.
    pub is_leaf: bool,
    /// Similar names in the parent, the most similar first.
    pub near: Vec<String>,
    /// The number of entries in the parent.
    pub count: usize,
}

impl fmt::Display for Unknown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = match self.path.as_str() {
            "" => "the image".to_owned(),
            path => one_line(path),
        };

        write!(f, "{:?} does not exist in {place}", self.name)?;
        match (self.count, &self.near[..]) {
            _ if self.is_leaf => f.write_str(", which is a value"),
            (0, _) => f.write_str(", which is empty"),
            (count, []) => write!(f, ", nor a similar name ({})", counted(count, "entry")),
            (_, near) => write!(f, "; similar: {}", one_line(&near.join(", "))),
        }
    }
}

/// The maximum number of similar names in an error.
const SIMILAR_NAMES_MAX: usize = 3;

/// The names of `children` that are most similar to the first part of `selector`, and the number of
/// all children.
fn similar_names(selector: &str, children: Children<'_>) -> (Vec<String>, usize) {
    let wanted = selector.split('/').next().unwrap_or_default();
    let distance_max = (wanted.chars().count() / 3).max(2);
    let wanted = wanted.to_lowercase();

    let mut nearest: Vec<(usize, String)> = Vec::new();
    let mut count = 0;
    for (name, _) in children {
        count += 1;
        let lowercase = name.to_lowercase();
        let distance = if !wanted.is_empty() && lowercase.contains(&wanted) {
            Some(1)
        } else {
            edit_distance(&wanted, &lowercase, distance_max)
        };
        if let Some(distance) = distance {
            let at = nearest.partition_point(|(known, _)| *known <= distance);
            nearest.insert(at, (distance, name.into_owned()));
            nearest.truncate(SIMILAR_NAMES_MAX);
        }
    }
    (nearest.into_iter().map(|(_, name)| name).collect(), count)
}

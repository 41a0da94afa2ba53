//! What happened to one entry of the metadata, with its values before and after. History, feed,
//! diff and undo share it; text and JSON are views of it.
//!
//! A change owns its values, never an image. Secrets are masked when it is made, unless requested.

mod definition;
mod json;
mod values;
mod words;

use kraftd_core::controller::configs::own::PLACEHOLDER_BROKER;
use kraftd_core::image::diff::{self, BrokerField, PartitionField};
use kraftd_core::image::{
    Acl, Broker, ConfigResource, Controller, PartitionValue, QuotaEntity, ScramKey, TopicRef,
    ZkMigration, configs,
};
use kraftd_core::raft::VoterNode;
use kraftd_core::records::comparison::{Comparison, Doubt};
use kraftd_core::records::rescue::Rescue;
use kraftd_core::types::ids::is_reserved;
use kraftd_core::types::{Epoch, NodeId, Offset, PartitionId, Uuid};
use serde_json::Value;

pub use self::definition::Definition;
pub use self::values::{config_time, quota_names, shown_quota};
pub use self::words::{Style, is_shortened};
use crate::inspection::tree::secrets::{REDACTED, is_secret_config};

/// The type of an ACL's resource that is a topic.
const ACL_TOPIC: i8 = 2;

/// The values of an entry before and after a change. `None` means that the entry does not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pair<T> {
    pub before: Option<T>,
    pub after: Option<T>,
}

impl<T> Pair<T> {
    pub(super) const fn new(before: Option<T>, after: Option<T>) -> Self {
        Self { before, after }
    }

    /// `None` if the values are equal.
    pub(super) fn changed(before: Option<T>, after: Option<T>) -> Option<Self>
    where
        T: PartialEq,
    {
        (before != after).then_some(Self { before, after })
    }

    pub(super) fn of<K, V: Copy>(change: &diff::Change<K, V>, own: impl Fn(V) -> T) -> Self {
        Self::new(change.before.map(&own), change.after.map(&own))
    }

    pub fn map<'a, U>(&'a self, convert: impl Fn(&'a T) -> U) -> [Option<U>; 2] {
        [&self.before, &self.after].map(|value| value.as_ref().map(&convert))
    }

    /// The values that exist.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.before.iter().chain(&self.after)
    }

    /// The values of an entry that was neither added nor removed.
    pub fn both(&self) -> Option<(&T, &T)> {
        self.before.as_ref().zip(self.after.as_ref())
    }
}

#[derive(Clone, Debug)]
pub enum Change {
    Feature(String, Pair<i16>),
    Migration(Pair<ZkMigration>),
    Broker(NodeId, Box<Pair<Broker>>),
    Controller(NodeId, Box<Pair<Controller>>),
    /// A topic was created or deleted, with all its partitions.
    Topic(String, Box<Pair<Definition>>),
    Partition(Box<PartitionChange>),
    Config(ConfigChange),
    Quota(QuotaEntity, String, Pair<f64>),
    ProducerIds(Pair<i64>),
    Acl(Uuid, Box<Pair<Acl>>),
    /// A SCRAM credential has changed. As for a token, only the fields that differ are kept.
    Scram(ScramKey, Pair<Value>),
    Token(String, Pair<Value>),
    // The remaining variants do not change the image.
    Leader(NodeId, Epoch),
    KraftVersion(u16),
    Voters(Vec<VoterNode>),
    /// A record was skipped, for this reason.
    Unknown(String),
    /// The first and the last missing record, and whether their net changes follow.
    Gap(Offset, Offset, bool),
}

#[derive(Clone, Debug)]
pub struct PartitionChange {
    pub topic: String,
    pub topic_id: Uuid,
    pub index: PartitionId,
    pub values: Pair<PartitionValue>,
    /// The fields that differ. An added or removed partition has none.
    pub fields: Vec<PartitionField>,
    /// The new leader may lack acknowledged messages.
    pub is_unclean: bool,
    /// Set if the new leader has messages that the replica which Kafka would elect lacked. Only a
    /// record in the log shows that, not a comparison of two images.
    pub rescue: Option<Box<Rescue>>,
    /// The result of comparing the replicas' logs before an election after an unclean shutdown.
    pub comparison: Option<Box<Comparison>>,
}

impl PartitionChange {
    pub(super) fn new(
        topic: TopicRef<'_>,
        index: PartitionId,
        values: Pair<PartitionValue>,
        is_unclean: bool,
    ) -> Box<Self> {
        let both = values.both();
        Box::new(Self {
            topic: topic.name().to_owned(),
            topic_id: topic.id(),
            index,
            fields: both.map_or_default(|(old, new)| PartitionField::between(old, new)),
            values,
            is_unclean,
            rescue: None,
            comparison: None,
        })
    }

    /// Why the election may have erased messages of another replica.
    pub fn doubt(&self) -> Option<Doubt> {
        self.comparison.as_ref()?.doubt()
    }

    /// Whether the change is an unclean election, other than one in which kraftd chose a more
    /// complete replica than Kafka would.
    pub const fn is_plainly_unclean(&self) -> bool {
        self.is_unclean && self.rescue.is_none()
    }

    /// Whether the only replica got another directory while it was offline.
    pub fn is_emptied(&self) -> bool {
        self.values.both().is_some_and(|(before, after)| {
            let is_replaced = matches!((&*before.directories, &*after.directories),
                (&[old], &[new]) if old != new && !is_reserved(old) && !is_reserved(new));
            is_replaced && before.replicas == after.replicas && before.leader.min(after.leader) < 0
        })
    }

    /// Whether the ISR has lost members, and whether it has won some.
    pub fn isr_change(&self) -> (bool, bool) {
        let lacks = |one: &[i32], other: &[i32]| one.iter().any(|id| !other.contains(id));
        self.values
            .both()
            .map_or_default(|(old, new)| (lacks(&old.isr, &new.isr), lacks(&new.isr, &old.isr)))
    }
}

#[derive(Clone, Debug)]
pub struct ConfigChange {
    pub resource: ConfigResource,
    pub key: String,
    pub values: Pair<String>,
    pub kind: ConfigKind,
    /// The id of the topic, if the change comes from the log. A later topic can have the same name.
    pub topic_id: Option<Uuid>,
}

impl ConfigChange {
    pub(super) fn new(
        resource: ConfigResource,
        key: &str,
        values: &Pair<&str>,
        show_secrets: bool,
    ) -> Self {
        let is_secret = is_secret_config(resource.kind, key);
        let is_hidden = is_secret && !show_secrets;
        let [before, after] =
            values.map(|value| if is_hidden { REDACTED } else { value }.to_owned());

        Self {
            resource,
            key: key.to_owned(),
            values: Pair { before, after },
            kind: if is_secret {
                ConfigKind::Secret
            } else {
                ConfigKind::Plain
            },
            topic_id: None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigKind {
    Plain,
    /// The config was set or removed together with its topic.
    WithTopic,
    Secret,
}

/// The fields in which two registrations of a broker differ, except those that every new
/// registration resets.
pub fn broker_fields(a: &Broker, b: &Broker) -> Vec<BrokerField> {
    let is_reset = |field: &BrokerField| match field {
        BrokerField::InControlledShutdown => !b.in_controlled_shutdown,
        BrokerField::Cordoned => b.cordoned_directories.is_none(),
        _ => false,
    };
    let mut fields = BrokerField::between(a, b);
    fields.retain(|field| a.epoch == b.epoch || !is_reset(field));
    fields
}

impl Change {
    /// The topic that the entry belongs to.
    pub fn topic(&self) -> Option<&str> {
        match self {
            Self::Topic(name, _) => Some(name),
            Self::Partition(partition) => Some(&partition.topic),
            Self::Config(config) if config.resource.kind == configs::TOPIC => {
                Some(&config.resource.name)
            }
            _ => None,
        }
    }

    /// The broker that the entry belongs to.
    pub fn broker(&self) -> Option<i32> {
        match self {
            Self::Broker(id, _) => Some(id.0),
            Self::Config(config)
                if config.resource.kind == configs::BROKER
                    && config.resource != *PLACEHOLDER_BROKER =>
            {
                config.resource.name.parse().ok()
            }
            _ => None,
        }
    }

    /// Whether the entry belongs to the topic, or is an ACL that matches it.
    pub fn is_about_topic(&self, name: &str) -> bool {
        let matches = |acl: &Acl| acl.resource_type == ACL_TOPIC && acl.matches_name(name);
        match self {
            Self::Acl(_, acls) => acls.iter().any(matches),
            _ => self.topic() == Some(name),
        }
    }

    /// Whether the entry belongs to the broker, or has a replica on it before or after.
    pub fn is_about_broker(&self, id: i32) -> bool {
        match self {
            Self::Topic(_, states) => states.iter().any(|topic| topic.brokers.contains(&id)),
            Self::Partition(change) => {
                let mut states = change.values.iter();
                states.any(|state| state.replicas.contains(&id))
            }
            _ => self.broker() == Some(id),
        }
    }

    pub fn partition(&self) -> Option<&PartitionChange> {
        match self {
            Self::Partition(partition) => Some(partition),
            _ => None,
        }
    }

    pub fn is_unclean_election(&self) -> bool {
        self.partition()
            .is_some_and(PartitionChange::is_plainly_unclean)
    }

    /// Whether the change stands for missing or skipped records, which may have changed anything.
    pub const fn is_unknown(&self) -> bool {
        matches!(self, Self::Unknown(_) | Self::Gap(..))
    }
}

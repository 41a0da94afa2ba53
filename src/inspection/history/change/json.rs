//! A change as JSON, with its type and its place in the tree.

use kraftd_core::raft::VoterNode;
use kraftd_core::types::HostPort;
use kraftd_core::types::features::{METADATA_VERSION, MetadataVersion};
use kraftd_core::types::ids::base64url;
use serde_json::{Value, json};

use super::Change;
use crate::inspection::tree::leaf::{Leaf, differing, partition_json};
use crate::inspection::tree::{names, nodes};

impl Change {
    /// The type of the entry: `topic`, `partition`, `broker`, `config` ...
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Feature(..) => "feature",
            Self::Migration(_) => "features",
            Self::Broker(..) => "broker",
            Self::Controller(..) => "controller",
            Self::Topic(..) => "topic",
            Self::Partition(_) => "partition",
            Self::Config(_) => "config",
            Self::Quota(..) => "quota",
            Self::ProducerIds(_) => "producerIds",
            Self::Acl(..) => "acl",
            Self::Scram(..) => "scram",
            Self::Token(..) => "token",
            Self::Leader(..) => "leader",
            Self::KraftVersion(_) | Self::Voters(_) => "voters",
            Self::Unknown(_) => "unknown",
            Self::Gap(..) => "gap",
        }
    }

    /// The folder of the entry in the tree, and its name; `None` if the image did not change.
    pub fn place(&self) -> Option<(&'static str, String)> {
        Some(match self {
            Self::Feature(name, _) if name == METADATA_VERSION => {
                ("features", "metadataVersion".to_owned())
            }
            Self::Feature(name, _) => ("features", names::finalized(name)),
            Self::Migration(_) => ("features", "zkMigrationState".to_owned()),
            Self::Broker(id, _) => ("cluster/brokers", id.to_string()),
            Self::Controller(id, _) => ("cluster/controllers", id.to_string()),
            Self::Topic(name, _) => ("topics/byName", name.clone()),
            Self::Partition(change) => {
                let name = format!("{}/{}", change.topic, change.index);
                ("topics/byName", name)
            }
            Self::Config(config) => {
                let resource = names::config_resource(config.resource.kind, &config.resource.name);
                ("configs", format!("{resource}/{}", config.key))
            }
            Self::Quota(entity, key, _) => (
                "clientQuotas",
                format!("{}/{key}", names::quota_entity(entity)),
            ),
            Self::ProducerIds(_) => ("producerIds", "nextProducerId".to_owned()),
            Self::Acl(id, _) => ("acls/byId", base64url(*id)),
            Self::Scram((user, mechanism), _) => (
                "scram",
                format!("{}/{user}", names::scram_mechanism(*mechanism)),
            ),
            Self::Token(id, _) => ("delegationToken", id.clone()),
            _ => return None,
        })
    }

    /// The path of the entry in the tree. It is empty if the image did not change.
    pub fn path(&self) -> String {
        let path = self.place().map(|(dir, name)| format!("{dir}/{name}"));
        path.unwrap_or_default()
    }

    /// The values before and after; of an entry that has both, only the fields that differ.
    pub(super) fn values(&self) -> [Option<Value>; 2] {
        let fields = |values: [Option<Value>; 2]| differing(values.clone(), &values);
        let event = |after| [None, Some(after)];
        match self {
            Self::Feature(name, levels) if name == METADATA_VERSION => {
                levels.map(|level| MetadataVersion(*level).name().into())
            }
            Self::Feature(_, levels) => levels.map(|level| (*level).into()),
            Self::Migration(states) => states.map(|state| nodes::migration(*state).into()),
            Self::Broker(_, states) => fields(states.map(|broker| Leaf::Broker(broker).json(true))),
            Self::Controller(_, states) => {
                fields(states.map(|controller| Leaf::Controller(controller).json(true)))
            }
            Self::Topic(_, states) => states
                .map(|topic| json!({"id": base64url(topic.id), "partitions": topic.partitions})),
            Self::Partition(partition) => fields(partition.values.map(partition_json)),
            Self::Config(config) => config.values.map(|value| value.as_str().into()),
            Self::Quota(.., values) => values.map(|value| Leaf::Quota(*value).json(true)),
            Self::ProducerIds(ids) => ids.map(|id| (*id).into()),
            Self::Acl(_, acls) => fields(acls.map(|acl| Leaf::Acl(acl).json(true))),
            Self::Scram(_, values) | Self::Token(_, values) => values.map(Value::clone),
            Self::Leader(id, _) => event(json!({"leader": id.0})),
            Self::KraftVersion(level) => event(json!({"kraftVersion": level})),
            Self::Voters(all) => {
                event(json!({"voters": Value::from_iter(all.iter().map(voter_json))}))
            }
            Self::Unknown(reason) => event(json!({"reason": reason})),
            Self::Gap(first, last, is_net) => {
                event(json!({"firstOffset": first.0, "lastOffset": last.0, "netChanges": is_net}))
            }
        }
    }

    /// What happened to the entry: `added`, `removed` or `changed`.
    pub fn verb(&self) -> &'static str {
        verb(&self.values().map(Option::unwrap_or_default))
    }

    /// The change as a JSON object, with all keys but its text.
    pub(super) fn fields(&self) -> Value {
        let values = self.values().map(Option::unwrap_or_default);
        let mut fields = json!({"change": verb(&values), "type": self.kind(), "path": self.path()});
        [fields["before"], fields["after"]] = values;

        let partition = self.partition();
        if let Some(rescue) = partition.and_then(|change| change.rescue.as_ref()) {
            fields["rescue"] = rescue.json();
        }
        if let Some(comparison) = partition.and_then(|change| change.comparison.as_ref()) {
            fields["comparison"] = comparison.json();
        }
        fields
    }
}

const fn verb(values: &[Value; 2]) -> &'static str {
    match values {
        [Value::Null, _] => "added",
        [_, Value::Null] => "removed",
        _ => "changed",
    }
}

fn voter_json(voter: &VoterNode) -> Value {
    let endpoints = voter.endpoints.iter();
    let urls =
        endpoints.map(|(name, host, port)| format!("{name}://{}", HostPort::new(host, *port)));
    json!({
        "id": voter.key.id.0,
        "directoryId": base64url(voter.key.directory),
        "endpoints": urls.collect::<Value>(),
    })
}

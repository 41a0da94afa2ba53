//! The leaves of the tree, each as one JSON value. The fields have Kafka's names.

use std::collections::BTreeMap;

use kraftd_core::image::{
    Acl, Broker, Controller, DelegationToken, Endpoint, FeatureRange, Partition, PartitionValue,
    ScramCredential,
};
use kraftd_core::types::{Uuid, ids};
use serde_json::{Map, Value, json};

use super::iso_time;
use super::names;
use super::provenance::Provenance;
use super::secrets::{REDACTED, is_secret_config};

/// A leaf of the tree.
#[derive(Clone, Copy, Debug)]
pub enum Leaf<'a> {
    /// An access control entry.
    Acl(&'a Acl),
    /// A broker's registration.
    Broker(&'a Broker),
    /// The value of a configuration key.
    Config {
        /// The type of the config resource.
        kind: i8,
        /// The name of the config.
        key: &'a str,
        /// The value of the config.
        value: &'a str,
    },
    /// A controller's registration.
    Controller(&'a Controller),
    /// No value: no record has set it.
    Nothing,
    /// A whole number.
    Number(i64),
    /// A topic's partition.
    Partition(Partition<'a>),
    /// The position of the image in the log.
    Provenance(Provenance),
    /// The value of a client quota.
    Quota(f64),
    /// A SCRAM credential.
    Scram(&'a ScramCredential),
    /// Plain text.
    Text(&'a str),
    /// A delegation token with its id.
    Token(&'a str, &'a DelegationToken),
    /// A topic's id.
    Uuid(Uuid),
}

impl Leaf<'_> {
    /// The leaf as one JSON value. Secrets are replaced by [`REDACTED`] unless `show_secrets`.
    #[must_use]
    pub fn json(&self, show_secrets: bool) -> Value {
        match self {
            Self::Acl(acl) => acl_json(acl),
            Self::Broker(broker) => broker_json(broker),
            Self::Config { kind, key, value } => {
                let hidden = !show_secrets && is_secret_config(*kind, key);
                Value::from(if hidden { REDACTED } else { value })
            }
            Self::Controller(controller) => controller_json(controller),
            Self::Nothing => Value::Null,
            Self::Number(number) => Value::from(*number),
            Self::Partition(partition) => partition_json(&(*partition).into()),
            Self::Provenance(provenance) => provenance_json(*provenance),
            Self::Quota(value) => quota_json(*value),
            Self::Scram(credential) => redacted_unless(show_secrets, scram_json(credential)),
            Self::Text(text) => Value::from(*text),
            Self::Token(id, token) => redacted_unless(show_secrets, token_json(id, token)),
            Self::Uuid(id) => uuid(*id),
        }
    }
}

fn uuid(id: Uuid) -> Value {
    Value::from(ids::base64url(id))
}

fn uuids(ids: &[Uuid]) -> Value {
    ids.iter().map(|id| uuid(*id)).collect()
}

fn redacted_unless(shown: bool, mut fields: Value) -> Value {
    if !shown && let Value::Object(fields) = &mut fields {
        for value in fields.values_mut() {
            *value = Value::from(REDACTED);
        }
    }
    fields
}

fn acl_json(acl: &Acl) -> Value {
    json!({
        "resourceType": names::acl_resource_type(acl.resource_type),
        "resourceName": acl.resource_name,
        "patternType": names::acl_pattern_type(acl.pattern_type),
        "principal": acl.principal,
        "host": acl.host,
        "operation": names::acl_operation(acl.operation),
        "permissionType": names::acl_permission(acl.permission_type),
    })
}

fn broker_json(broker: &Broker) -> Value {
    json!({
        "id": broker.id.0,
        "epoch": broker.epoch.0,
        "incarnationId": uuid(broker.incarnation),
        "listeners": listeners_json(&broker.endpoints),
        "supportedFeatures": supported_features_json(&broker.features),
        "rack": broker.rack,
        "fenced": broker.fenced,
        "inControlledShutdown": broker.in_controlled_shutdown,
        "isMigratingZkBroker": broker.is_migrating,
        "directories": uuids(&broker.directories),
        "cordonedDirectories": broker.cordoned_directories.as_deref().map(uuids),
    })
}

fn controller_json(controller: &Controller) -> Value {
    json!({
        "id": controller.id.0,
        "incarnationId": uuid(controller.incarnation),
        "zkMigrationReady": controller.zk_migration_ready,
        "listeners": listeners_json(&controller.endpoints),
        "supportedFeatures": supported_features_json(&controller.features),
    })
}

/// The listeners of a node as JSON, sorted by name like those of Kafka's metadata shell.
fn listeners_json(endpoints: &[Endpoint]) -> Value {
    let mut sorted: Vec<_> = endpoints.iter().collect();
    sorted.sort_by_key(|endpoint| &endpoint.name);
    let each = sorted.into_iter().map(|endpoint| {
        json!({
            "listenerName": endpoint.name,
            "securityProtocol": names::security_protocol(endpoint.security_protocol),
            "host": endpoint.host,
            "port": endpoint.port,
        })
    });
    each.collect()
}

fn supported_features_json(features: &BTreeMap<String, FeatureRange>) -> Value {
    let each = features.iter();
    let each = each.map(|(name, (min, max))| (name.clone(), json!({"min": min, "max": max})));
    Value::Object(each.collect::<Map<_, _>>())
}

pub(in crate::inspection) fn partition_json(partition: &PartitionValue) -> Value {
    json!({
        "replicas": partition.replicas.as_slice(),
        "directories": uuids(&partition.directories),
        "isr": partition.isr.as_slice(),
        "removingReplicas": partition.removing.as_slice(),
        "addingReplicas": partition.adding.as_slice(),
        "elr": partition.elr.as_slice(),
        "lastKnownElr": partition.last_known_elr.as_slice(),
        "leader": partition.leader,
        "leaderRecoveryState": recovery_state(partition.recovering),
        "leaderEpoch": partition.leader_epoch,
        "partitionEpoch": partition.partition_epoch,
    })
}

pub(super) const fn recovery_state(is_recovering: bool) -> &'static str {
    if is_recovering {
        "RECOVERING"
    } else {
        "RECOVERED"
    }
}

/// Reduces two JSON objects to the fields in which their `unmasked` forms differ.
pub(in crate::inspection) fn differing(
    mut shown: [Option<Value>; 2],
    unmasked: &[Option<Value>; 2],
) -> [Option<Value>; 2] {
    if let [Some(before), Some(after)] = unmasked {
        for fields in shown.iter_mut().flatten().filter_map(Value::as_object_mut) {
            fields.retain(|name, _| before.get(name) != after.get(name));
        }
    }
    shown
}

pub(crate) fn provenance_json(provenance: Provenance) -> Value {
    json!({
        "offset": provenance.offset.0,
        "epoch": provenance.epoch.0,
        "timestamp": provenance.time.0,
        "time": (provenance.time.0 >= 0).then(|| iso_time(provenance.time)),
        "knownCommitted": provenance.committed.map(|offset| offset.0),
    })
}

/// A quota's value as JSON. A record can contain infinity or NaN, for which JSON has no number.
fn quota_json(value: f64) -> Value {
    serde_json::Number::from_f64(value)
        .map_or_else(|| Value::from(value.to_string()), Value::Number)
}

fn scram_json(credential: &ScramCredential) -> Value {
    let hex = |bytes: &[u8]| bytes.iter().map(|b| format!("{b:02x}")).collect::<String>();
    json!({
        "salt": hex(&credential.salt),
        "storedKey": hex(&credential.stored_key),
        "serverKey": hex(&credential.server_key),
        "iterations": credential.iterations,
    })
}

fn token_json(id: &str, token: &DelegationToken) -> Value {
    json!({
        "tokenId": id,
        "owner": token.owner,
        "tokenRequester": token.requester,
        "renewers": token.renewers,
        "issueTimestamp": token.issued_at.0,
        "maxTimestamp": token.max_expires_at.0,
        "expiryTimestamp": token.expires_at.0,
    })
}

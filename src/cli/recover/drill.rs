//! `kraftd recover --drill`: a copy of the metadata that can run beside the real cluster.
//!
//! The copy has a new cluster id, so it and the real nodes reject each other. It has no address of
//! a node, so neither its voter nor a command that reads it has anywhere to connect to.

use std::path::Path;

use anyhow::bail;
use kraftd_common::drill::is_drill_id;
use kraftd_config::moved::{NodeFile, VOTERS};
use kraftd_core::image::{Image, configs};
use kraftd_core::raft::VoterNode;
use kraftd_core::records::{Record, VersionedRecord};
use kraftd_core::types::NodeId;
use kraftd_storage::MetaProperties;
use kraftd_storage::backup::rebuild::Quorum;
use kraftd_storage::directory::random_id;
use kraftd_storage::formats::meta_properties::META_PROPERTIES_FILE;
use kraftd_storage::listing::PARTITION_DIR;

use crate::inspection::source::past::ReplayedImage;

/// The advice for an operator who may only want to test a backup, and must not stop the cluster.
pub(super) const DRILL_ADVICE: &str = "To only test a backup, leave the cluster running, and use \
    `kraftd recover --drill`: see docs/guide/scheduled-backups.md#run-a-restore-drill";

/// The quorum of a drill. It is static, because the voter set of a dynamic one has addresses.
pub(super) fn quorum(chosen_id: Option<NodeId>, old_quorum: &Quorum, image: &Image) -> Quorum {
    // By default, choose a node id that the cluster does not use. The drill may start with the
    // config of any controller, and the dynamic configs of another controller would replace its
    // certificates.
    let is_unused = |id: &NodeId| {
        old_quorum.voters.iter().all(|voter| voter.key.id != *id)
            && !image.controllers().contains_key(id)
            && image.broker(*id).is_none()
            && image.node_config(*id).is_none()
    };
    let id = chosen_id.or_else(|| (1..i32::MAX).map(NodeId).find(is_unused));

    let mut voter = VoterNode::without_address(id.unwrap_or_default());
    voter.key.directory = random_id();
    Quorum {
        kraft_version: 0,
        voters: vec![voter],
        epoch: old_quorum.epoch,
    }
}

/// The record without the addresses of nodes; `None` if it has nothing else. The registrations of
/// controllers need no rule, because no recovery keeps them. The hosts in ACLs and quotas stay:
/// they decide what a client may do, and nothing connects to them.
pub(super) fn without_addresses(mut record: VersionedRecord) -> Option<VersionedRecord> {
    let has_addresses = |key: &str| {
        ["listeners", "advertised.listeners", VOTERS].contains(&key)
            || key.ends_with("bootstrap.servers")
    };

    match &mut record.record {
        Record::RegisterBroker(broker) => broker.end_points.clear(),
        Record::Config(config)
            if config.resource_type == configs::BROKER && has_addresses(&config.name) =>
        {
            return None;
        }
        _ => {}
    }
    Some(record)
}

/// Refuses a drill as the source of a real quorum.
pub(super) fn check_not_drill(
    name: &Path,
    metadata: &ReplayedImage,
    cluster_id: &str,
) -> anyhow::Result<()> {
    // A checkpoint that was copied out of its directory has no cluster id. But only in a drill do
    // all brokers lack listeners.
    let brokers = metadata.image.brokers();
    let is_bare_checkpoint_of_drill = metadata.cluster.is_none()
        && !brokers.is_empty()
        && brokers.values().all(|broker| broker.endpoints.is_empty());

    let own_id = metadata.cluster.as_deref().unwrap_or(cluster_id);
    if is_drill_id(own_id) || is_bare_checkpoint_of_drill {
        bail!(
            "{} comes from a restore drill, and cannot restore a cluster: use the backup from \
             which the drill was made",
            name.display()
        );
    }
    Ok(())
}

/// Checks that `kraftd apply` can give a drill to the node with this config: its directories must
/// be new, or those of an earlier drill.
pub(super) fn check_node(config: &NodeFile) -> anyhow::Result<()> {
    const ADVICE: &str = "Pass a copy of a controller's server.properties, with a new log \
        directory and a free port";
    if config.is_broker() {
        let name = config.path.display();
        bail!("the folder is a restore drill, and {name} is the config of a broker. {ADVICE}");
    }

    for dir in config.directories() {
        let is_real = match MetaProperties::read(&dir.join(META_PROPERTIES_FILE))? {
            Some(identity) => !identity.cluster_id.as_deref().is_some_and(is_drill_id),
            None => dir.join(PARTITION_DIR).exists(),
        };
        if is_real {
            bail!(
                "the folder is a restore drill, which cannot restore the cluster, and {} belongs \
                 to a real cluster. Nothing was changed. {ADVICE}",
                dir.display()
            );
        }
    }
    Ok(())
}

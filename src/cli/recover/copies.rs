//! The log directories from which `kraftd move` takes the metadata. Unlike a recovery, a move must
//! lose nothing, so it needs evidence that one of these copies has all committed records.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use kraftd_core::types::format::{form, list};
use kraftd_core::types::{Offset, PortState, ReplicaKey, majority};
use kraftd_network::client::brokers::port_states;
use kraftd_storage::MetaProperties;
use kraftd_storage::formats::meta_properties::META_PROPERTIES_FILE;
use kraftd_storage::fs::lock;
use kraftd_storage::listing::Location;

use super::content::{NewQuorumPlan, recency, voter_ids};
use super::ports;
use crate::cli::{network, past, report};
use crate::inspection::source::origin::Origin;
use crate::inspection::tree::iso_time;

/// One of the log directories that the user has passed to `kraftd move`.
pub(super) struct LogCopy<'a> {
    path: &'a Path,
    /// The node id and the directory id in the copy's `meta.properties`.
    pub(super) owner: ReplicaKey,
    /// The last offset that the copy's files show as committed.
    last_committed_offset: Option<Offset>,
}

/// Reads the log directories in `paths`. Returns all of them, and the path of the directory with
/// the newest log. With `allows_running`, which is for a dry run, a directory may be locked by a
/// running node.
pub(super) fn read(
    paths: &[PathBuf],
    allows_running: bool,
) -> anyhow::Result<(Vec<LogCopy<'_>>, &Path)> {
    let mut copies = Vec::new();
    let mut newest_copy = None;
    for path in paths {
        let owner = read_owner(path, allows_running)?;
        let metadata = past::load(&Origin::Files(path.clone()), None)?;
        copies.push(LogCopy {
            path,
            owner,
            last_committed_offset: metadata.provenance.committed,
        });
        newest_copy = newest_copy.max(Some((recency(&metadata), path)));
    }

    let (_, source) = newest_copy.context("pass the log directories of the stopped nodes")?;
    Ok((copies, source))
}

/// Reads which node a log directory belongs to.
fn read_owner(source: &Path, allows_running: bool) -> anyhow::Result<ReplicaKey> {
    let name = source.display();
    let log_dir = if source.is_dir() {
        Location::of(source).root
    } else {
        None
    };
    let is_locked = |log_dir: &PathBuf| lock::is_held(log_dir).unwrap_or(false);
    if !allows_running && log_dir.as_ref().is_some_and(is_locked) {
        bail!("{name} is in use: stop all nodes first; --dry-run works while they are running");
    }

    let identity = log_dir
        .and_then(|log_dir| MetaProperties::read(&log_dir.join(META_PROPERTIES_FILE)).ok()?);
    let key = identity.and_then(|identity| {
        let directory = identity.directory_id.unwrap_or_default();
        Some(ReplicaKey {
            id: identity.node_id?,
            directory,
        })
    });
    key.with_context(|| {
        format!("{name} is not a log directory with a valid {META_PROPERTIES_FILE}")
    })
}

/// Checks that the source has all committed records. A committed record is on a majority of the
/// voters, so the newest log of any majority has it.
pub(super) fn check_complete(
    plan: &NewQuorumPlan,
    source: &Path,
    copies: &[LogCopy<'_>],
) -> anyhow::Result<()> {
    let source = source.display();
    if plan.kept_metadata.is_partial() {
        bail!(
            "{source} lacks records, or cannot be copied whole: {}",
            plan.kept_metadata.notes.join("; ")
        );
    }
    let voters = &plan.old_quorum.voters;
    if voters.is_empty() {
        bail!("the metadata in {source} does not list the voters");
    }

    // No copy may have committed records beyond the source's end, and each copy must belong to a
    // broker or a voter that the source knows.
    for copy in copies {
        let name = copy.path.display();
        if copy.last_committed_offset > Some(plan.kept_metadata.provenance.offset) {
            bail!(
                "{source} lacks committed records of {name}, so the two metadata logs conflict: \
                 compare them with `kraftd diff`"
            );
        }
        let is_broker = plan.kept_metadata.image.broker(copy.owner.id).is_some();
        if !is_broker && !voters.iter().any(|voter| voter.key.names(copy.owner)) {
            bail!(
                "{name} does not belong to a voter in the quorum of {source}, which has the newest \
                 epoch: compare the two directories with `kraftd diff`, and leave the wrong one \
                 out"
            );
        }
    }

    let missing_voters = voters
        .iter()
        .filter(|voter| !copies.iter().any(|copy| voter.key.names(copy.owner)));
    let missing_voter_ids = Vec::from_iter(missing_voters.map(|voter| voter.key.id));
    if voters.len() - missing_voter_ids.len() < majority(voters.len()) {
        bail!(
            "{source} may lack committed records of {} {}: also pass the log directories of all \
             other voters. If those directories are lost, use `kraftd recover`",
            form(missing_voter_ids.len(), "voter", "voters"),
            list(missing_voter_ids)
        );
    }
    Ok(())
}

/// Fails if a broker or controller still accepts connections. A running voter would commit more
/// records, and a running broker would delete the topics that the copied log lacks.
pub(super) fn check_stopped(plan: &NewQuorumPlan) -> anyhow::Result<()> {
    let image = &plan.kept_metadata.image;
    let voters = &plan.old_quorum.voters;
    let controllers = image.controllers().values();
    let controller_ports =
        controllers.flat_map(|node| ports::of_registration(node.id, &node.endpoints));
    let registered_ports = ports::of_brokers(image).chain(controller_ports);

    // A node counts as stopped once one of its ports refuses the connection.
    let mut unverified_ids = voter_ids(&plan.old_quorum);
    unverified_ids.extend(image.brokers().keys());
    let all_ports = registered_ports.chain(ports::of_voters(voters)).collect();
    for (id, address, state) in network::block_on(port_states(all_ports))? {
        match state {
            PortState::Accepts => {
                bail!(
                    "node {id} still listens at {address}: stop all nodes, and copy their \
                     directories again. If the node is down and a proxy listens at that address, \
                     use `kraftd recover`"
                );
            }
            PortState::Refuses => unverified_ids.retain(|other| *other != id),
            PortState::Unknown => {}
        }
    }
    if !unverified_ids.is_empty() {
        let ids = list(&unverified_ids);
        report::note(&format!(
            "cannot tell from their ports whether these nodes have stopped: {ids}. Make sure that \
             they are down"
        ));
    }

    // If the log shows no shutdown of a broker, the directories were probably copied before the
    // nodes stopped. This is only a warning, because the operator may have killed the broker.
    let active_brokers = image.brokers().values().filter(|node| node.is_active());
    let active_broker_ids = Vec::from_iter(active_brokers.map(|node| node.id));
    if !active_broker_ids.is_empty() {
        report::note(&format!(
            "warning: the newest copy ends at {}, and records no shutdown of {} {}. If you copied \
             the directories before the nodes stopped, copy them again, and repeat this command",
            iso_time(plan.kept_metadata.provenance.time),
            form(active_broker_ids.len(), "broker", "brokers"),
            list(&active_broker_ids)
        ));
    }
    Ok(())
}

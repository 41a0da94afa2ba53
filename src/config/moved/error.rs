//! Why `kraftd move` cannot derive the new static configs.

use std::fmt;
use std::path::PathBuf;

use kraftd_core::keys::HTTP_LISTENER;
use kraftd_core::types::NodeId;

use crate::names::{ADVERTISED, CONTROLLER_NAMES, LISTENERS, ROLES};

/// A file lacks what its new role needs, or two files contradict each other.
#[derive(Debug, thiserror::Error)]
pub enum MoveError {
    #[error(
        "{} has no literal node.id and {ROLES}: pass a node's server.properties, and write both \
         values into that file if they are set elsewhere",
        path.display()
    )]
    UnknownNode { path: PathBuf },
    #[error(
        "{} does not define its listeners: write {CONTROLLER_NAMES}, {LISTENERS} and {ADVERTISED} \
         into that file, with the values that the node uses and each entry as NAME://host:port",
        path.display()
    )]
    UnknownListeners { path: PathBuf },
    #[error(
        "no config has the controller role: also pass the server.properties of the old voters with \
         --config"
    )]
    NoController,
    #[error("--override names node {id}, which is not one of the new voters")]
    OverrideForNonVoter { id: NodeId },
    #[error(
        "node {id} is a broker, and must keep its directories: remove that --override. A kraftd \
         controller needs an id of its own in --voters"
    )]
    BrokerDirectoriesChanged { id: NodeId },
    #[error("node {id} needs an absolute path in --override log.dirs=PATH")]
    RelativeDirectory { id: NodeId },
    #[error(
        "{} and {} differ, but a combined node has one value for both roles. Choose the value with \
         --override KEY=VALUE, or with --unset KEY:{}",
        broker.display(),
        voter.display(),
        String::from_iter(conflicts.iter().map(|conflict| format!("\n  {conflict}")))
    )]
    RoleConflicts {
        broker: PathBuf,
        voter: PathBuf,
        conflicts: Vec<RoleConflict>,
    },
    #[error(
        "on {host}, nodes {voter} and {other} would share the directory {}: choose another one \
         with --override {voter}:log.dirs=PATH",
        dir.display()
    )]
    SharedDirectory {
        host: String,
        voter: NodeId,
        other: NodeId,
        dir: PathBuf,
    },
    #[error(
        "on {host}, nodes {voter} and {other} would both use port {port}: change it in --voters, \
         or with --override {voter}:{HTTP_LISTENER}=HOST:PORT"
    )]
    SharedPort {
        host: String,
        voter: NodeId,
        other: NodeId,
        port: u16,
    },
}

/// A config on which the two roles of a new combined node disagree.
#[derive(Debug)]
pub struct RoleConflict {
    /// The broker's property, without a secret value.
    pub(super) of_broker: String,
    /// The controller's property, without a secret value.
    pub(super) of_controller: String,
    pub(super) affects_retention: bool,
}

impl fmt::Display for RoleConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the broker has {}, and the controller has {}",
            self.of_broker, self.of_controller
        )?;
        if self.affects_retention {
            f.write_str("; any value other than the broker's can delete messages on that broker")?;
        }
        Ok(())
    }
}

/// An invalid argument of `--override` or `--unset`.
#[derive(Debug, thiserror::Error)]
pub enum OverrideError {
    #[error("write KEY or ID:KEY, as in 11:log.dirs")]
    MalformedKey,
    #[error("write KEY=VALUE or ID:KEY=VALUE, as in 11:log.dirs=/data")]
    MissingValue,
    #[error("this config is derived from --voters")]
    SetByVoters,
    #[error("`kraftd move` cannot change listener names")]
    ListenerNames,
    #[error("use log.dirs")]
    SingularLogDir,
}

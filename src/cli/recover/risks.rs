//! The checks for data loss in `kraftd apply`.
//!
//! `--accept-loss` gives up the metadata that the new log lacks. It does not override the checks
//! for running nodes: every restore needs that flag, and a running broker also deletes messages.
//!
//! The command always runs all checks, so that a refusal lists each risk. If it continues, it
//! prints each risk as a warning.

use std::fmt;
use std::path::PathBuf;

use kraftd_config::HostPort;
use kraftd_core::types::format::{form, list};
use kraftd_core::types::{NodeId, OneLine};

use super::drill::DRILL_ADVICE;
use crate::cli::report;

/// A way in which the use of a folder can lose metadata or messages.
#[derive(Debug)]
pub(super) enum Risk {
    /// The node's current log, in `dir`, has metadata that the folder lacks. `lost` describes that
    /// metadata.
    NewerLog {
        node: NodeId,
        dir: PathBuf,
        lost: String,
    },
    /// `recover --compare` has found metadata that the folder lacks.
    NewerCopy,
    /// A controller of this cluster runs without the new log. Its id can be `NodeId::NONE`.
    OldController(NodeId, HostPort),
    /// A broker of this cluster runs although no new voter does, so it has the old metadata.
    RunningBroker(NodeId, HostPort),
    /// The port of `node` accepts connections, but it is unknown what listens there.
    UnidentifiedPort {
        node: NodeId,
        address: HostPort,
        why: String,
    },
    /// These brokers neither accept nor refuse a connection.
    UnreachableBrokers(Vec<NodeId>),
    /// These addresses of old or new controllers neither accept nor refuse a connection.
    UnreachableControllers(Vec<HostPort>),
}

impl Risk {
    /// Whether `--accept-loss` overrides this risk.
    const fn is_loss_of_metadata(&self) -> bool {
        matches!(self, Self::NewerLog { .. } | Self::NewerCopy)
    }

    /// Whether this risk makes the command refuse.
    fn refuses(&self, accepts_loss: bool) -> bool {
        match self {
            Self::NewerLog { .. } | Self::NewerCopy => !accepts_loss,
            Self::OldController(..) | Self::RunningBroker(..) | Self::UnidentifiedPort { .. } => {
                true
            }
            // A node is also unreachable if its machine is off.
            Self::UnreachableBrokers(_) | Self::UnreachableControllers(_) => false,
        }
    }

    /// Advice on how to avoid the loss, which the operator can follow until the folder is applied.
    fn advice(&self) -> Option<String> {
        match self {
            Self::NewerLog { dir, .. } => Some(format!(
                "If this node has already joined the new quorum, do nothing. Otherwise stop all \
                 nodes, and run `kraftd move` or `kraftd recover` again with a new copy of {}.",
                dir.display()
            )),
            Self::NewerCopy => Some(
                "To keep them, run `kraftd recover` again with the newer copy as the source."
                    .into(),
            ),
            Self::OldController(..) => Some(
                "Stop it. If you keep the running voters because they come from another run of \
                 `kraftd move` or `kraftd recover`, give this node its folder from their run."
                    .into(),
            ),
            Self::UnidentifiedPort { address, .. } => Some(format!(
                "If a broker or an old voter listens there, stop it. If it is something else, such \
                 as a proxy, add --ignore-port {address}."
            )),
            Self::RunningBroker(..)
            | Self::UnreachableBrokers(_)
            | Self::UnreachableControllers(_) => None,
        }
    }
}

/// The warning that follows each message about a broker that is or may be running.
const DELETION_WARNING: &str = "A running broker deletes the messages of each topic that the new \
    quorum lacks, so stop all brokers before you start the new voters";

/// Describes the risk and the data that can be lost.
impl fmt::Display for Risk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node_name = |role: &str, id: NodeId| match id {
            NodeId::NONE => format!("a {role}"),
            _ => format!("{role} {id}"),
        };

        match self {
            Self::NewerLog { node, lost, .. } => write!(
                f,
                "node {node} has {lost}, which the folder lacks. The cluster loses that metadata."
            ),
            Self::NewerCopy => f.write_str(
                "`kraftd recover` found a newer copy of the metadata than the source that it used. \
                 The cluster loses the newer changes.",
            ),
            Self::OldController(id, address) => write!(
                f,
                "{} still runs at {address} without the new log. Old voters can form a second \
                 quorum, whose changes the new one lacks.",
                node_name("controller", *id)
            ),
            Self::RunningBroker(id, address) => write!(
                f,
                "{} still runs at {address}. {DELETION_WARNING}.",
                node_name("broker", *id)
            ),
            Self::UnidentifiedPort { node, address, why } => write!(
                f,
                "{} may still run: {address} accepts connections, but cannot be identified \
                 ({why}). {DELETION_WARNING}.",
                node_name("node", *node)
            ),
            Self::UnreachableBrokers(ids) => write!(
                f,
                "cannot reach {} {} to check for a running process. {DELETION_WARNING}.",
                form(ids.len(), "broker", "brokers"),
                list(ids)
            ),
            Self::UnreachableControllers(addresses) => write!(
                f,
                "cannot reach {} to check for a running controller. Old voters can form a second \
                 quorum, so stop them before you start the new voters.",
                list(addresses)
            ),
        }
    }
}

/// The error of a run that has found a reason to refuse.
#[derive(Debug, thiserror::Error)]
struct LossRefused {
    risks: Vec<Risk>,
    accepts_loss: bool,
}

impl fmt::Display for LossRefused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "nothing was changed, because the new log can lose data:")?;
        for risk in &self.risks {
            write!(f, "\n- {}", OneLine(&risk.to_string()))?;
            if let Some(alternative) = risk.advice() {
                write!(f, " {}", OneLine(&alternative))?;
            }
        }

        if !self.accepts_loss && self.risks.iter().any(Risk::is_loss_of_metadata) {
            f.write_str("\nTo give up the metadata that the folder lacks, add --accept-loss.")?;
        }
        if self.risks.iter().any(|risk| risk.refuses(true)) {
            write!(f, "\n{DRILL_ADVICE}")?;
        }
        Ok(())
    }
}

/// Fails with a list of all risks if one of them refuses. Otherwise prints a warning for each risk.
pub(super) fn refuse_or_warn(risks: Vec<Risk>, accepts_loss: bool) -> anyhow::Result<()> {
    if risks.iter().any(|risk| risk.refuses(accepts_loss)) {
        return Err(LossRefused {
            risks,
            accepts_loss,
        }
        .into());
    }

    for risk in risks {
        report::note(&format!("warning: {}", OneLine(&risk.to_string())));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreachable_controller_is_named_and_causes_no_refusal() {
        let risk = Risk::UnreachableControllers(Vec::from_iter(HostPort::parse("ctl-1:9093")));

        assert!(risk.to_string().contains("cannot reach ctl-1:9093"));
        refuse_or_warn(vec![risk], false).unwrap();
    }

    #[test]
    fn unreachable_broker_is_listed_in_a_refusal_and_never_causes_one() {
        let unreachable = || Risk::UnreachableBrokers(vec![NodeId(3), NodeId(4)]);

        refuse_or_warn(vec![unreachable()], false).unwrap();

        let refusal = refuse_or_warn(vec![Risk::NewerCopy, unreachable()], false).unwrap_err();
        for words in ["found a newer copy", "cannot reach brokers 3, 4"] {
            assert!(refusal.to_string().contains(words), "{refusal}");
        }
    }
}

//! The checks for data loss in `kraftd apply`, which `--accept-loss` overrides.
//!
//! That one flag overrides all checks, so the operator must see every risk. The command therefore
//! always runs all checks. Without the flag, its refusal lists each risk; with the flag, it prints
//! each risk as a warning.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;

use kraftd_core::types::format::{form, list};
use kraftd_core::types::{NodeId, OneLine, PortState};
use kraftd_shell::config::HostPort;

use super::ports::{self, NodeAddress};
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
    /// This broker accepts connections although no other voter does, so it must still be running
    /// with the old quorum's metadata.
    RunningBroker(NodeId, HostPort),
    /// No port could be probed, for this reason.
    ProbeFailed(String),
    /// These brokers neither accept nor refuse a connection.
    UnreachableBrokers(Vec<NodeId>),
    /// These brokers accept connections, but so does another voter. That voter may belong to the
    /// old or the new quorum, so it is unknown which metadata the brokers have.
    RunningBrokersAndVoter(Vec<NodeId>, NodeId),
}

impl Risk {
    /// Whether this risk makes the command refuse without `--accept-loss`. Two risks are only
    /// warnings, because they also occur in safe cases: a broker is unreachable if its machine is
    /// off, and brokers are already running if this voter joins the new quorum late.
    const fn needs_consent(&self) -> bool {
        !matches!(
            self,
            Self::UnreachableBrokers(_) | Self::RunningBrokersAndVoter(..)
        )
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
            _ => None,
        }
    }
}

/// The warning that follows each message about a broker that is or may be running.
const DELETION_WARNING: &str = "A running broker deletes the messages of each topic that the new \
    quorum lacks, so stop all brokers before you start this node";

/// Describes the risk and the data that can be lost.
impl fmt::Display for Risk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let broker_list = |ids: &[NodeId]| {
            let noun = form(ids.len(), "broker", "brokers");
            format!("{noun} {}", list(ids))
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
            Self::RunningBroker(id, address) => write!(
                f,
                "broker {id} still listens at {address}. {DELETION_WARNING}, unless that port \
                 belongs to a proxy or to another cluster."
            ),
            Self::ProbeFailed(why) => {
                write!(
                    f,
                    "cannot check for running brokers: {why}. {DELETION_WARNING}."
                )
            }
            Self::UnreachableBrokers(ids) => write!(
                f,
                "cannot reach {} to check for a running process. {DELETION_WARNING}.",
                broker_list(ids)
            ),
            Self::RunningBrokersAndVoter(ids, voter) => write!(
                f,
                "{} and voter {voter} are running. {DELETION_WARNING}, unless voter {voter} \
                 already belongs to the new quorum.",
                broker_list(ids)
            ),
        }
    }
}

/// The error of a run without `--accept-loss`.
#[derive(Debug, thiserror::Error)]
struct LossRefused(Vec<Risk>);

impl fmt::Display for LossRefused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "nothing was changed, because the new log can lose data:")?;
        for risk in &self.0 {
            write!(f, "- {}", OneLine(&risk.to_string()))?;
            if let Some(alternative) = risk.advice() {
                write!(f, " {}", OneLine(&alternative))?;
            }
            writeln!(f)?;
        }
        f.write_str("To continue despite everything in this list, add --accept-loss.")
    }
}

/// Fails with a list of all risks if one of them needs `--accept-loss` and the flag is missing.
/// Otherwise prints a warning for each risk.
pub(super) fn refuse_or_warn(risks: Vec<Risk>, accepts_loss: bool) -> anyhow::Result<()> {
    if !accepts_loss && risks.iter().any(Risk::needs_consent) {
        return Err(LossRefused(risks).into());
    }

    for risk in risks {
        report::note(&format!("warning: {}", OneLine(&risk.to_string())));
    }
    Ok(())
}

/// Returns the risks from brokers that are or may be running. Probes the ports of the brokers, and
/// also the ports of the other voters if a broker accepts connections.
pub(super) fn of_running_brokers(
    broker_ports: Vec<NodeAddress>,
    voter_ports: Vec<NodeAddress>,
) -> Vec<Risk> {
    // A failed probe is reported as a risk and not as an error, so that `--accept-loss` can
    // override it too.
    probe_brokers(broker_ports, voter_ports)
        .unwrap_or_else(|why| vec![Risk::ProbeFailed(format!("{why:#}"))])
}

fn probe_brokers(
    broker_ports: Vec<NodeAddress>,
    voter_ports: Vec<NodeAddress>,
) -> anyhow::Result<Vec<Risk>> {
    let states = ports::probe(broker_ports.into_iter())?;
    let running_brokers = open_ports(&states);

    let mut risks = Vec::new();
    if !running_brokers.is_empty() {
        let running_voters = open_ports(&ports::probe(voter_ports.into_iter())?);
        if let Some((voter, _)) = running_voters.first() {
            let ids = running_brokers.iter().map(|(id, _)| *id).collect();
            risks.push(Risk::RunningBrokersAndVoter(ids, *voter));
        } else {
            for (id, address) in running_brokers {
                risks.push(Risk::RunningBroker(id, address));
            }
        }
    }

    let unreachable_ids = unreachable_nodes(&states);
    if !unreachable_ids.is_empty() {
        risks.push(Risk::UnreachableBrokers(unreachable_ids));
    }
    Ok(risks)
}

/// One port of each node that listens, sorted by node id.
fn open_ports(states: &[(NodeId, HostPort, PortState)]) -> Vec<NodeAddress> {
    let accepting_states = states
        .iter()
        .filter(|(.., state)| *state == PortState::Accepts);
    let mut accepting_ports =
        Vec::from_iter(accepting_states.map(|(id, address, _)| (*id, address.clone())));
    accepting_ports.sort_by_key(|(id, address)| (*id, address.port));
    accepting_ports.dedup_by_key(|(id, _)| *id);
    accepting_ports
}

/// The nodes on which no port has accepted or refused the connection. One such port is enough to
/// count as reachable, because a node often has listeners that are meant for other networks.
fn unreachable_nodes(states: &[(NodeId, HostPort, PortState)]) -> Vec<NodeId> {
    let mut ids = BTreeSet::from_iter(states.iter().map(|(id, ..)| *id));
    for (id, _, state) in states {
        if *state != PortState::Unknown {
            ids.remove(id);
        }
    }
    Vec::from_iter(ids)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broker_is_unreachable_only_if_none_of_its_ports_answers() {
        use PortState::{Accepts, Refuses, Unknown};

        let address = HostPort {
            host: "broker".into(),
            port: 9092,
        };
        let states = [
            (1, Unknown),
            (1, Refuses),
            (2, Accepts),
            (2, Unknown),
            (3, Unknown),
            (3, Unknown),
        ];
        let states = states.map(|(id, state)| (NodeId(id), address.clone(), state));

        assert_eq!(unreachable_nodes(&states), [NodeId(3)]);
    }

    #[test]
    fn check_that_was_impossible_is_listed_in_a_refusal_and_never_stops_the_flag() {
        let unreachable = || Risk::UnreachableBrokers(vec![NodeId(3), NodeId(4)]);
        let failed = || Risk::ProbeFailed("too many open files".into());

        refuse_or_warn(vec![unreachable()], false).unwrap();
        refuse_or_warn(vec![failed(), unreachable()], true).unwrap();

        let refusal = refuse_or_warn(vec![failed(), unreachable()], false).unwrap_err();
        for words in ["too many open files", "cannot reach brokers 3, 4"] {
            assert!(refusal.to_string().contains(words), "{refusal}");
        }
    }
}

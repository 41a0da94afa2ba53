//! The guards of `kraftd apply` that `--accept-loss` waives.
//!
//! One flag waives all of them. So the command evaluates all of them, with or without the flag: a
//! refusal lists each risk, and a run with the flag prints each as a warning.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;

use kraftd_core::types::format::{form, list};
use kraftd_core::types::{NodeId, OneLine, PortState};
use kraftd_shell::config::HostPort;

use super::ports::{self, Port};
use crate::cli::report;

/// A way in which the use of a folder can lose metadata or messages.
#[derive(Debug)]
pub(super) enum Risk {
    /// The current log of the node, in `dir`, has the metadata `lost`, which the folder lacks.
    NewerLog {
        node: NodeId,
        dir: PathBuf,
        lost: String,
    },
    /// `recover --compare` has found metadata that the folder lacks.
    NewerCopy,
    /// This broker listens although no other voter does, so it has the old metadata.
    RunningBroker(NodeId, HostPort),
    /// No port could be probed, for this reason.
    ProbeFailed(String),
    /// These brokers neither accept nor refuse a connection.
    UnreachableBrokers(Vec<NodeId>),
    /// These brokers listen, and so does another voter, which may belong to the old or the new
    /// quorum.
    BrokersBesideVoter(Vec<NodeId>, NodeId),
}

impl Risk {
    /// Whether the command refuses without the flag. A machine that is off is unreachable, and
    /// brokers run when a voter joins the new quorum late, so those two are only warnings.
    const fn needs_consent(&self) -> bool {
        !matches!(
            self,
            Self::UnreachableBrokers(_) | Self::BrokersBesideVoter(..)
        )
    }

    /// Advice on how to avoid the loss, which the operator can follow until the folder is applied.
    fn alternative(&self) -> Option<String> {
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

/// What a broker that has not stopped does when the new quorum starts.
const DELETION_WARNING: &str = "A running broker deletes the messages of each topic that the new \
    quorum lacks, so stop all brokers before you start this node";

/// Prints the fact, and the data that is at stake.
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
            Self::BrokersBesideVoter(ids, voter) => write!(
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
            if let Some(alternative) = risk.alternative() {
                write!(f, " {}", OneLine(&alternative))?;
            }
            writeln!(f)?;
        }
        f.write_str("To continue despite everything in this list, add --accept-loss.")
    }
}

/// Refuses with all risks, or prints a warning for each.
pub(super) fn refuse_or_warn(risks: Vec<Risk>, accepts_loss: bool) -> anyhow::Result<()> {
    if !accepts_loss && risks.iter().any(Risk::needs_consent) {
        return Err(LossRefused(risks).into());
    }

    for risk in risks {
        report::note(&format!("warning: {}", OneLine(&risk.to_string())));
    }
    Ok(())
}

/// Probes the ports of the brokers, and those of the other voters if a broker listens.
pub(super) fn of_running_brokers(brokers: Vec<Port>, voters: Vec<Port>) -> Vec<Risk> {
    // A failed probe is one more risk, so that the flag waives it like the others.
    probe_brokers(brokers, voters).unwrap_or_else(|why| vec![Risk::ProbeFailed(format!("{why:#}"))])
}

fn probe_brokers(brokers: Vec<Port>, voters: Vec<Port>) -> anyhow::Result<Vec<Risk>> {
    let states = ports::probe(brokers.into_iter())?;
    let running = open_ports(&states);

    let mut risks = Vec::new();
    if !running.is_empty() {
        let running_voters = open_ports(&ports::probe(voters.into_iter())?);
        if let Some((voter, _)) = running_voters.first() {
            let ids = running.iter().map(|(id, _)| *id).collect();
            risks.push(Risk::BrokersBesideVoter(ids, *voter));
        } else {
            for (id, address) in running {
                risks.push(Risk::RunningBroker(id, address));
            }
        }
    }

    let unreachable = unreachable_nodes(&states);
    if !unreachable.is_empty() {
        risks.push(Risk::UnreachableBrokers(unreachable));
    }
    Ok(risks)
}

/// One port of each node that listens, sorted by node id.
fn open_ports(states: &[(NodeId, HostPort, PortState)]) -> Vec<Port> {
    let open = states
        .iter()
        .filter(|(.., state)| *state == PortState::Accepts);
    let mut open = Vec::from_iter(open.map(|(id, address, _)| (*id, address.clone())));
    open.sort_by_key(|(id, address)| (*id, address.port));
    open.dedup_by_key(|(id, _)| *id);
    open
}

/// The nodes of which no port has answered. One answer is enough, because a node often has
/// listeners that are meant for other networks.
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

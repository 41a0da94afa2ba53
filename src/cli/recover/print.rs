//! The report of a recovery, as text and as JSON.

use std::collections::BTreeSet;
use std::io::{self, Write};

use kraftd_config::HostPort;
use kraftd_config::moved::{SERVERS, VOTERS};
use kraftd_core::raft::VoterNode;
use kraftd_core::types::format::{self, form};
use kraftd_core::types::shell::word;
use kraftd_core::types::{NodeId, OffsetAndEpoch, OneLine};
use kraftd_storage::backup::rebuild::Quorum;
use serde_json::json;

use super::content::{NewQuorumPlan, voter_ids};
use super::drill::DRILL_ADVICE;
use super::losses::Losses;
use crate::cli::verified;
use crate::inspection::tree::iso_time;

fn address(voter: &VoterNode) -> Option<String> {
    let (_, host, port) = voter.endpoints.first().cloned()?;
    Some(HostPort { host, port }.to_string())
}

/// The voters of a quorum in the syntax of `--voters`.
fn voter_list(quorum: &Quorum) -> String {
    if quorum.voters.is_empty() {
        return "unknown".to_owned();
    }

    let format_voter = |voter: &VoterNode| match address(voter) {
        Some(address) => format!("{}@{address}", voter.key.id),
        None => voter.key.id.to_string(),
    };
    Vec::from_iter(quorum.voters.iter().map(format_voter)).join(",")
}

/// Prints one line of the table of facts.
pub(super) fn print_fact(out: &mut dyn Write, label: &str, value: &str) -> io::Result<()> {
    writeln!(out, "{label:<12}{}", OneLine(value))
}

impl NewQuorumPlan {
    /// Prints the cluster id, the metadata that is kept, the old and new voters, and the new
    /// directories. This part is common to the reports of `recover` and `move`.
    pub(super) fn print_facts(&self, out: &mut dyn Write) -> io::Result<()> {
        print_fact(out, "Cluster:", &self.cluster_id)?;
        let summary = verified::summary(&self.kept_metadata);
        print_fact(out, "Kept:", &format!("up to {summary}"))?;
        for note in &self.kept_metadata.notes {
            print_fact(out, "Note:", note)?;
        }

        print_fact(out, "Old voters:", &voter_list(&self.old_quorum))?;
        print_fact(out, "New voters:", &voter_list(&self.new_quorum))?;

        let OffsetAndEpoch { offset, epoch } = self.log_start;
        let start = format!("from offset {offset}, epoch {epoch}");
        print_fact(out, "New log:", &start)?;
        for id in self.new_quorum.voters.iter().map(|voter| voter.key.id) {
            let place = format!("{} for node {id}", self.directory(id).display());
            print_fact(out, "Directory:", &place)?;
        }
        Ok(())
    }

    /// Prints what a recovery loses, and then its facts.
    pub(super) fn print(&self, out: &mut dyn Write) -> io::Result<()> {
        self.print_losses(out)?;
        writeln!(out)?;
        self.print_facts(out)
    }

    fn print_losses(&self, out: &mut dyn Write) -> io::Result<()> {
        let offset = self.kept_metadata.provenance.offset;
        let time = iso_time(self.kept_metadata.provenance.time);
        if !self.is_drill()
            && let Some(id) = self.combined_node()
        {
            return writeln!(
                out,
                "This moves the controller out of node {id}, which was the only voter.\n\
                 All metadata is kept if that node has not run since {time}.\n\
                 Do not use an older copy of its directory: brokers would discard newer topics."
            );
        }

        if self.is_drill() {
            writeln!(
                out,
                "This is a restore drill: it has a new cluster id, and cannot restore the \
                 cluster.\nA real restore would lose every change after offset {offset} ({time})."
            )?;
        } else {
            writeln!(out, "Every change after offset {offset} ({time}) is lost.")?;
        }
        match self.lost_changes() {
            Some((path, changes)) => {
                let path = path.display();
                writeln!(
                    out,
                    "{path} is newer. Recover from it to keep these changes:"
                )?;
                Losses::of(changes)?.print(out)?;
            }
            None if self.newest_compared_copy.is_some() => {
                writeln!(
                    out,
                    "No directory or backup in --compare has later changes."
                )?;
            }
            None => writeln!(
                out,
                "To list such changes, pass the log directory of a broker with --compare."
            )?,
        }

        if self.is_drill() {
            return Ok(());
        }
        writeln!(
            out,
            "\nBrokers no longer serve the topics and replicas that were added later, and a\n\
             leader that was replaced later can lead again, without the newer messages.\n\
             Stop all brokers first: a running broker DELETES the newer topics. Only a\n\
             stopped one keeps their partition directories as *-stray."
        )
    }

    pub(super) fn print_json(&self, is_dry_run: bool, out: &mut dyn Write) -> io::Result<()> {
        let voter_json =
            |voter: &VoterNode| json!({"id": voter.key.id.0, "address": address(voter)});
        let new_voters = self.new_quorum.voters.iter().map(|voter| {
            let mut entry = voter_json(voter);
            entry["directory"] = self.directory(voter.key.id).to_string_lossy().into();
            entry
        });

        let loss = self.lost_changes();
        let mut lost_changes = Vec::new();
        if let Some((_, changes)) = loss {
            changes.each(&mut |change| {
                lost_changes.push(change.json());
                Ok(())
            })?;
        }

        let document = json!({
            "clusterId": self.cluster_id,
            "drill": self.is_drill(),
            "dryRun": is_dry_run,
            "metadata": verified::summary_json(&self.kept_metadata),
            "complete": !self.kept_metadata.is_partial(),
            "notes": self.kept_metadata.notes,
            "oldVoters": Vec::from_iter(self.old_quorum.voters.iter().map(voter_json)),
            "newVoters": Vec::from_iter(new_voters),
            "newLog": {"startOffset": self.log_start.offset.0, "epoch": self.log_start.epoch.0},
            "newerCopy": loss.map(|(path, _)| path.to_string_lossy()),
            "lost": self.newest_compared_copy.is_some().then_some(lost_changes),
        });
        writeln!(out, "{document}")
    }

    pub(super) fn print_next_steps(&self, out: &mut dyn Write) -> io::Result<()> {
        if let Some((path, _)) = self.lost_changes() {
            writeln!(
                out,
                "\nWARNING: the result lacks the changes of {} above.",
                path.display()
            )?;
        }
        if self.kept_metadata.image.has_omitted_fields() {
            writeln!(
                out,
                "\nWARNING: the result lacks tagged fields, see the notes above."
            )?;
        }
        if self.kept_metadata.lacks_records {
            writeln!(
                out,
                "\nWARNING: the source lacks records, see the notes above. A broker's metadata log \
                 may have the missing records."
            )?;
        }

        if self.kept_metadata.is_partial() {
            writeln!(
                out,
                "\nThe readable part is written. If no better copy exists:"
            )?;
        } else {
            writeln!(out, "\nWritten and verified. Next:")?;
        }
        if self.is_drill() {
            return self.print_drill_steps(out);
        }

        let stop = "Stop all brokers and old controllers.".to_owned();
        print_steps([stop].into_iter().chain(self.manual_steps()), out)?;
        writeln!(out, "\n{DRILL_ADVICE}")
    }

    fn print_drill_steps(&self, out: &mut dyn Write) -> io::Result<()> {
        let dir = std::path::absolute(&self.target_dir)?;
        let dir_override = word(&format!("metadata.log.dir={}", dir.display()));
        let steps = [
            format!(
                "Leave the cluster running, and start the drill with a controller's \
                 server.properties and a free port:\n   \
                 kraftd start FILE --override {} --override listeners=CONTROLLER://HOST:PORT",
                OneLine(&dir_override)
            ),
            "Read it at that port, with --command-config if the listener is secured:\n   \
             kraftd status --bootstrap-controller HOST:PORT"
                .to_owned(),
        ];
        print_steps(steps, out)
    }

    /// The steps for the operator if the folders have no `server.properties`, so that each node's
    /// file must be edited by hand.
    pub(super) fn manual_steps(&self) -> Vec<String> {
        let old_voter_ids = voter_ids(&self.old_quorum);
        let new_voter_ids = voter_ids(&self.new_quorum);
        let broker_ids = BTreeSet::from_iter(self.kept_metadata.image.brokers().keys().copied());

        // A step is left out if it applies to no node.
        let step_for_nodes = |ids: BTreeSet<NodeId>, action: &str| {
            let noun = form(ids.len(), "node", "nodes");
            (!ids.is_empty()).then(|| format!("On {noun} {}, {action}", format::list(&ids)))
        };
        let voters_key = if self.new_quorum.is_static() {
            VOTERS
        } else {
            SERVERS
        };

        let demoted_to_brokers = &(&old_voter_ids - &new_voter_ids) & &broker_ids;
        let steps = [
            step_for_nodes(
                &(&new_voter_ids - &old_voter_ids) - &broker_ids,
                &format!(
                    "write a server.properties with process.roles=controller. Carry over these \
                     configs from an old voter, or they fall back to their defaults: \
                     {CONFIGS_TO_CARRY_OVER}."
                ),
            ),
            step_for_nodes(
                &(&new_voter_ids - &old_voter_ids) & &broker_ids,
                "set process.roles=broker,controller, and add the controller listener.",
            ),
            step_for_nodes(
                demoted_to_brokers.clone(),
                "set process.roles=broker, and remove the controller listener from listeners and \
                 advertised.listeners.",
            ),
            Some(format!(
                "In the server.properties of all nodes, list only the new voters in {voters_key}."
            )),
            step_for_nodes(
                new_voter_ids,
                "run `kraftd apply FOLDER FILE` with the node's new folder and its \
                 server.properties.",
            ),
            step_for_nodes(
                demoted_to_brokers,
                "run `kraftd apply` too, with any of the new folders.",
            ),
            Some(START_NODES_INSTRUCTION.to_owned()),
        ];
        steps.into_iter().flatten().collect()
    }
}

/// The configs that are most often forgotten in the `server.properties` of a new controller.
const CONFIGS_TO_CARRY_OVER: &str = "authorizer.class.name, super.users, \
    allow.everyone.if.no.acl.found, the security configs of the controller listener, \
    delegation.token.secret.key, num.partitions, default.replication.factor, min.insync.replicas, \
    delete.topic.enable, unclean.leader.election.enable, and the other configs in docs/configs.md";

/// The last of the instructions that the operator gets after every recovery or move.
pub(super) const START_NODES_INSTRUCTION: &str = "Start the voters, then the other brokers.";

pub(super) fn print_steps(
    steps: impl IntoIterator<Item = String>,
    out: &mut dyn Write,
) -> io::Result<()> {
    let mut numbered_steps = (1..).zip(steps);
    numbered_steps.try_for_each(|(number, step)| writeln!(out, "{number}. {step}"))
}

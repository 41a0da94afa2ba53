//! `kraftd move`: the planned move of a stopped quorum to other nodes.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::bail;
use clap::Args;
use kraftd_config::moved::{Files, Override};
use kraftd_core::types::format::list;

use super::content::NewQuorumPlan;
use super::copies::{self, LogCopy};
use super::node_files::{self, NewConfigFiles};
use super::plan::{RecoveryRequest, plan_new_quorum};
use super::print::{START_NODES_INSTRUCTION, print_fact, print_steps};
use super::target::{check_target, fill_target};
use super::voters::VoterArgs;
use crate::cli::{path, report, timeout};
use crate::inspection::tree::iso_time;

/// Arguments of `move`.
#[derive(Debug, Args)]
pub(in crate::cli) struct MoveArgs {
    /// The metadata log directory of each stopped node, or a copy of its meta.properties and its
    /// __cluster_metadata-0. The command uses the most complete log.
    #[arg(value_name = "DIR", value_parser = path::parser())]
    #[arg(required_unless_present_all = ["config", "dry_run"])]
    sources: Vec<PathBuf>,
    /// The current server.properties of all nodes. The command derives the new ones from them.
    #[arg(long, value_name = "FILE", num_args = 1.., value_parser = path::parser())]
    #[arg(conflicts_with = "listener")]
    config: Vec<PathBuf>,
    /// Set a config for all new voters, or only for voter ID; may be repeated.
    #[arg(long = "override", value_name = "[ID:]KEY=VALUE", requires = "config")]
    overrides: Vec<Override>,
    /// Remove a config from all new voters, or only from voter ID; may be repeated.
    #[arg(long, value_name = "[ID:]KEY", requires = "config", value_parser = Override::unset)]
    unset: Vec<Override>,
    /// A new or empty directory, in which each node gets NEW_DIR/node-ID. Without --config, only
    /// voters get one, and a single voter gets NEW_DIR itself.
    #[arg(long, value_name = "NEW_DIR", value_parser = path::parser())]
    #[arg(required_unless_present = "dry_run")]
    to: Option<PathBuf>,
    #[command(flatten)]
    voters: VoterArgs,
    /// Check everything and write nothing. The nodes may be running. With --config, DIR is
    /// optional.
    #[arg(long)]
    dry_run: bool,
}

pub(in crate::cli) fn run(args: &MoveArgs) -> anyhow::Result<ExitCode> {
    args.to.as_deref().map_or(Ok(()), check_target)?;
    let old_files = node_files::read(&args.config)?;

    // By default, the new voters keep the name of the current controller listener.
    let mut voter_args = args.voters.clone();
    let mut listeners = old_files
        .values()
        .flat_map(|file| file.controller_listeners());
    voter_args.listener = voter_args.listener.or_else(|| listeners.next());
    let overrides = [&args.overrides[..], &args.unset].concat();

    // Without directories, this is a dry run that checks only the configs.
    if args.sources.is_empty() {
        let mut quorum = node_files::current_quorum(&old_files);
        quorum.voters = voter_args.new_voters(&quorum)?;
        let new_files = NewConfigFiles::derive(&old_files, &quorum, &overrides)?;
        return Ok(report::print_lines(|out| {
            new_files.print(out)?;
            let verdict = new_files.verdict();
            writeln!(out, "\nDry run: nothing was written. {verdict}")
        }));
    }

    let (copies, source) = copies::read(&args.sources, args.dry_run)?;
    let mut plan = plan_new_quorum(&RecoveryRequest {
        source: source.into(),
        target_dir: args.to.as_deref().unwrap_or_else(|| Path::new("NEW_DIR")),
        voters: &voter_args,
        checkpoint: None,
        compared_paths: &args.sources,
        cluster_id: None,
        is_drill: false,
        is_dry_run: args.dry_run,
    })?;
    copies::check_complete(&plan, source, &copies)?;

    // Drop the notes, which warn that the source has uncommitted records. In a move, those records
    // are no problem: the new quorum commits them, as any new leader would.
    plan.kept_metadata.notes.clear();
    plan.always_uses_node_folders = !old_files.is_empty();
    keep_directory_ids(&mut plan, &copies, &old_files)?;
    let new_files = plan
        .always_uses_node_folders
        .then(|| NewConfigFiles::of_plan(&old_files, &plan, &overrides));
    let new_files = new_files.transpose()?;

    if !args.dry_run {
        copies::check_stopped(&plan)?;
        timeout::disable();
        fill_target(&plan.target_dir, |draft| {
            // Write each `server.properties` first. `plan.write` then adds `meta.properties`, which
            // marks a folder as complete.
            if let Some(new_files) = &new_files {
                new_files.write(&plan, draft)?;
            }
            plan.write(draft)?;
            if let Some(new_files) = &new_files {
                new_files.copy_logs(&plan, draft, &copies)?;
            }
            Ok(())
        })?;
    }
    Ok(report::print_lines(|out| {
        print(&plan, source, new_files.as_ref(), args.dry_run, out)
    }))
}

/// Gives each new voter that is also a broker its current directory id, because partitions refer to
/// its directory by that id.
fn keep_directory_ids(
    plan: &mut NewQuorumPlan,
    copies: &[LogCopy<'_>],
    files: &Files,
) -> anyhow::Result<()> {
    let image = &plan.kept_metadata.image;
    let mut brokers_without_directory_id = Vec::new();
    for voter in &mut plan.new_quorum.voters {
        let key = &mut voter.key;
        if image.broker(key.id).is_none() {
            continue;
        }
        let mut owners = copies.iter().map(|copy| copy.owner);
        match owners.find(|owner| owner.id == key.id && !owner.directory.is_nil()) {
            Some(owner) => *key = owner,
            None => brokers_without_directory_id.push(key.id),
        }
    }

    // A static voter set has no directory ids.
    if brokers_without_directory_id.is_empty() || plan.new_quorum.is_static() {
        return Ok(());
    }

    let problem = format!(
        "a dynamic quorum needs the directory id of each broker that becomes a voter: also pass \
         the log directories of these brokers: {}",
        list(&brokers_without_directory_id)
    );
    // Without their `server.properties`, it is unknown whether these nodes stay brokers, so only
    // warn.
    if !files.is_empty() {
        bail!(problem);
    }
    report::note(&format!("`kraftd apply` will refuse, because {problem}"));
    Ok(())
}

fn print(
    plan: &NewQuorumPlan,
    source: &Path,
    new_files: Option<&NewConfigFiles<'_>>,
    is_dry_run: bool,
    out: &mut dyn Write,
) -> io::Result<()> {
    let source = format!("{}, the most complete copy", source.display());
    print_fact(out, "Source:", &source)?;
    plan.print_facts(out)?;
    if let Some(new_files) = new_files {
        writeln!(out)?;
        new_files.print(out)?;
        writeln!(out, "\n{}", new_files.verdict())?;
    }

    let time = iso_time(plan.kept_metadata.provenance.time);
    if is_dry_run {
        writeln!(
            out,
            "\nDry run: nothing was written. Stop all nodes, copy their directories again, run \
             this without --dry-run, then:"
        )?;
    } else {
        writeln!(
            out,
            "\nWritten and verified. All metadata is kept if no node has run since {time}.\n\
             The offset and the epoch jump on purpose, so that no node mistakes an old log for the \
             new one. Next:"
        )?;
    }

    let Some(new_files) = new_files else {
        print_steps(plan.manual_steps(), out)?;
        return writeln!(
            out,
            "With --config, this command also writes the new server.properties of all nodes."
        );
    };
    let folders = new_files.ids().into_iter().map(|id| plan.directory(id));
    let apply_step = format!(
        "Copy each folder to its node: {}. On each node, run `kraftd apply FOLDER FILE` with the \
         path of the node's server.properties.",
        list(folders.map(|folder| folder.display().to_string()))
    );
    print_steps([apply_step, START_NODES_INSTRUCTION.to_owned()], out)
}

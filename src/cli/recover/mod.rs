//! `kraftd recover`, which writes the log directories of a new quorum from any copy of the
//! metadata, and never changes that copy. `kraftd move` (`relocate.rs`) does the same for a planned
//! move, and `kraftd apply` (`apply.rs`) installs the result on a node.

pub(super) mod apply;
mod content;
mod copies;
mod drill;
mod folder;
mod losses;
mod node_files;
mod plan;
mod ports;
mod print;
pub(super) mod relocate;
mod risks;
mod running;
mod target;
mod voters;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use self::plan::{RecoveryRequest, plan_new_quorum};
use self::target::{check_target, fill_target};
use super::{path, report};
use crate::inspection::source::origin::Origin;

/// Arguments of `recover`.
#[derive(Debug, Args)]
pub(super) struct RecoverArgs {
    /// The log directory of a stopped controller, broker or observer, a backup, or a checkpoint.
    #[arg(value_name = "SOURCE")]
    #[arg(value_parser = path::parser())]
    source: PathBuf,
    /// A new or empty directory. It becomes the log directory of a single voter; with several
    /// voters, each gets NEW_DIR/node-ID.
    #[arg(long, value_name = "NEW_DIR")]
    #[arg(value_parser = path::parser())]
    to: PathBuf,
    #[command(flatten)]
    voters: voters::VoterArgs,
    /// Take the metadata from this checkpoint, and only the cluster id from SOURCE.
    #[arg(long, value_name = "CHECKPOINT")]
    #[arg(value_parser = path::parser())]
    from: Option<PathBuf>,
    /// List the changes that this log directory or backup has and SOURCE lacks. May be repeated.
    #[arg(long, value_name = "DIR")]
    #[arg(value_parser = path::parser())]
    compare: Vec<PathBuf>,
    /// The cluster's id, if SOURCE has no meta.properties.
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    cluster_id: Option<String>,
    /// Test SOURCE beside the running cluster. NEW_DIR gets one voter with a new cluster id and
    /// no addresses, which cannot restore the cluster.
    #[arg(long, conflicts_with_all = ["set_endpoint", "listener"])]
    drill: bool,
    /// Print the report and write nothing.
    #[arg(long)]
    dry_run: bool,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

/// Writes the new directories first and prints the report afterwards, so that a closed stdout
/// cannot interrupt the work.
pub(super) fn run(args: &RecoverArgs) -> anyhow::Result<ExitCode> {
    let plan = Origin::Files(args.source.clone()).read(|source| {
        check_target(&args.to)?;
        let plan = plan_new_quorum(&RecoveryRequest {
            source,
            target_dir: &args.to,
            voters: &args.voters,
            checkpoint: args.from.as_deref(),
            compared_paths: &args.compare,
            cluster_id: args.cluster_id.as_deref(),
            is_drill: args.drill,
            is_dry_run: args.dry_run,
        })?;
        if !args.dry_run {
            fill_target(&args.to, |draft| plan.write(draft))?;
        }
        anyhow::Ok(plan)
    })?;

    let printed = if args.json {
        report::print(|out| plan.print_json(args.dry_run, out))
    } else {
        report::print_lines(|out| {
            plan.print(out)?;
            if args.dry_run {
                writeln!(out, "\nDry run: nothing was written.")
            } else {
                plan.print_next_steps(out)
            }
        })
    };

    // The source may be the last copy, so its readable part is written, but not as a success.
    Ok(super::past::exit_code_of_copy(printed, &plan.kept_metadata))
}

//! `kraftd rehearse`: whether kraftd would have decided as the controllers of a cluster did.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use super::addresses::SourceArgs;
use super::check_config::{self, EXIT_VALID};
use super::progress::phase;
use super::remote::Remote;
use super::{path, report};
use crate::inspection::source::rehearsal;
use crate::runtime;

/// The keys of `--json`, for `kraftd help json`.
pub(super) const JSON: &str = "\
kraftd rehearse --json: one object
  equal, different       record counts; known: how many differences have a known reason
  decisions, notCompared decision counts; reasons: notCompared by reason
  kinds                  the number of compared decisions of each kind, 0 if the log has none
  partial                true if the log contains no restart of a broker that has partitions
  from, until            the period of the log (ISO-8601), or null
  partitionChanges       the number of partition change records that were compared
  uncleanElections       how many of those are unclean elections among several replicas
  unexplained            the first 100 offsets of partition changes that no request explains
  differences            the first 100 of each kind: offset, cause, partition, known (the reason),
                         log and kraftd (a record or null), and refusal
  complete               whether all files could be read
  config                 with --config: the document of check-config
";

const DEFAULT_CONFIGS_HINT: &str = "The comparison used Kafka's default configs. If the \
    controllers override any, such as min.insync.replicas, pass the server.properties of one with \
    --config.";

const PARTIAL_LOG_ADVICE: &str = "Next: restart one broker when `kraftd can-stop` allows it, and \
    rehearse again on a log directory or the running cluster; a backup has no log to replay. Or \
    let `kraftd observe --rehearse` compare each decision from now on.";

const COMBINED_NODE_ADVICE: &str = "Next: this node is both broker and controller, and kraftd \
    replaces only a controller. Give the controller its own process first: follow \
    docs/guide/combined-nodes.md. The comparison above is valid nevertheless.";

const SOURCE_HELP: &str = "The log directory of a controller, a broker or an observer. A backup \
    does not work, because it has no log to replay";

/// Arguments of `rehearse`.
#[derive(Debug, Args)]
#[command(mut_arg("source", |source| source.help(SOURCE_HELP)))]
pub(super) struct RehearseArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// A controller's server.properties. kraftd checks it and replays with its configs.
    #[arg(long, value_name = "FILE", value_parser = path::parser())]
    config: Option<PathBuf>,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &RehearseArgs) -> anyhow::Result<ExitCode> {
    let mut checked = Vec::new();
    let mut starts = true;
    let settings = runtime::read_controller_settings(args.config.as_deref())?;
    if let Some(file) = &args.config {
        let code = check_config::check_config(file, &[], false, args.json, &mut checked);
        starts = code.is_ok_and(|code| code == EXIT_VALID);
    }

    let origin = Remote::new(&args.source.fetch).open_source(args.source.path(), true)?;
    let end = origin.committed();
    let (mut rehearsal, past) =
        origin.read(|files| rehearsal::read(files, end, &settings, &mut phase("Rehearsing")))?;
    rehearsal::silently(|| rehearsal.finish())?;
    if past.lacks_records {
        past.notes.iter().for_each(|note| report::note(note));
    }

    let found = &rehearsal.report;
    let differs = found.counts.different_records > found.counts.known_differences;
    let doubt = rehearsal::doubt(found, !past.lacks_records);
    let code = match doubt {
        _ if differs || !starts => 2,
        Some(_) => 3,
        None => 0,
    };

    if args.json {
        let mut document = rehearsal::json(found);
        document["complete"] = (!past.lacks_records).into();
        document["config"] = serde_json::from_slice(&checked).unwrap_or_default();
        return Ok(report::print_result(code, format!("{document}\n")));
    }

    let mut lines = rehearsal::text(found, doubt.as_deref());
    if differs && args.config.is_none() {
        lines.push(DEFAULT_CONFIGS_HINT.to_owned());
    }
    lines.extend(String::from_utf8_lossy(&checked).lines().map(str::to_owned));
    let roles = settings.static_configs.get("process.roles");
    if roles.is_some_and(|roles| roles.contains("broker") && roles.contains("controller")) {
        lines.push(COMBINED_NODE_ADVICE.to_owned());
    } else if found.is_partial() && !differs {
        lines.push(PARTIAL_LOG_ADVICE.to_owned());
    }
    Ok(report::print_text(code, &(lines.join("\n") + "\n")))
}

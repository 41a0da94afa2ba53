//! `kraftd rehearse`: whether kraftd would have decided as the controllers of a cluster did.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use super::check_config::{self, FINE};
use super::progress::phase;
use super::remote::SourceArgs;
use super::{path, report};
use crate::observe::rehearsal;
use crate::runtime;
use crate::types::{Failure, FailureKind};

/// The keys of `--json`, for `kraftd help json`.
pub(super) const JSON: &str = "\
kraftd rehearse --json: one object
  equal, different       records; known: the part of different with a known reason
  decisions, notCompared decisions; reasons: the number of notCompared for each reason
  partitionChanges       the records of the log with a change of a partition that were compared
  unexplained            the first 100 offsets of such changes that no request explains
  differences            the first 100 of each kind: offset, cause, partition, known (the reason),
                         log and kraftd (a record or null), and refusal
  complete               whether all files could be read
  config                 with --config: the document of check-config
";

const HINT: &str = "This used Kafka's defaults. If the controllers' files set others, such as \
                    min.insync.replicas, pass one of them with --config.";

/// Arguments of `rehearse`.
#[derive(Debug, Args)]
pub(super) struct RehearseArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// The server.properties of a controller: check it, and decide with its settings.
    #[arg(long, value_name = "FILE", value_parser = path::parser())]
    config: Option<PathBuf>,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &RehearseArgs) -> Result<ExitCode, Failure> {
    let (mut checked, mut starts) = (Vec::new(), true);
    let settings = runtime::settings_in(args.config.as_deref())?;
    if let Some(file) = &args.config {
        let code = check_config::check_config(file, &[], false, args.json, &mut checked);
        starts = code.is_ok_and(|it| it == FINE);
    }
    let origin = args.source.open(true)?;
    let read = |path: &_| {
        rehearsal::read(
            path,
            origin.committed(),
            &settings,
            &mut phase("Rehearsing"),
        )
    };
    let (mut rehearsal, past) = origin.read(read)?;
    rehearsal::silently(|| rehearsal.finish()).map_err(|why| FailureKind::Unreadable.with(why))?;
    past.notes
        .iter()
        .filter(|_| past.lacks_records)
        .for_each(|note| report::note(note));
    let (found, counts) = (&rehearsal.report, rehearsal.report.counts);
    let differs = counts.different > counts.known;
    let doubt = rehearsal::doubt(found, !past.lacks_records);
    let text = if args.json {
        let mut document = rehearsal::json(found);
        document["complete"] = (!past.lacks_records).into();
        document["config"] = serde_json::from_slice(&checked).unwrap_or_default();
        format!("{document}\n").into_bytes()
    } else {
        let mut lines = rehearsal::text(found, doubt.as_deref());
        lines.extend((differs && args.config.is_none()).then(|| HINT.to_owned()));
        [(lines.join("\n") + "\n").into_bytes(), checked].concat()
    };
    let code = match (differs || !starts, doubt.is_some()) {
        (true, _) => 2,
        (false, true) => 3,
        (false, false) => 0,
    };
    Ok(report::print_found(ExitCode::from(code), &text))
}

//! `kraftd diff`: the differences between two images, of two sources or of one at two times.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use kraftd_common::Failure;
use kraftd_storage::reader::Target;

use super::addresses::FetchArgs;
use super::past::{self, At, ReplayedImage};
use super::remote::{Remote, file_source};
use super::{path, report};
use crate::inspection::source::origin::Origin;
use crate::inspection::source::past::Start;
use crate::inspection::tree::iso_time;

/// Arguments of `diff`.
#[derive(Debug, Args)]
#[command(override_usage = "kraftd diff SOURCE SOURCE_B [OPTIONS]
       kraftd diff SOURCE --from OFFSET|TIME [--to OFFSET|TIME] [OPTIONS]
       kraftd diff SOURCE --bootstrap-controller HOST:PORT [OPTIONS]
       kraftd diff --bootstrap-controller HOST:PORT --from OFFSET|TIME [--to OFFSET|TIME]")]
#[command(group = clap::ArgGroup::new("first").args(["source", "from"]).multiple(true))]
#[command(mut_group("address", |group| group.requires("first").conflicts_with("other")))]
pub(super) struct DiffArgs {
    /// A log directory, a __cluster_metadata-0 directory, a backup, a checkpoint or a segment.
    #[arg(value_name = "SOURCE", required_unless_present = "address")]
    #[arg(value_parser = path::parser())]
    source: Option<PathBuf>,
    /// The source to compare with. Without SOURCE_B, the command compares two points in time of
    /// SOURCE.
    #[arg(value_name = "SOURCE_B", required_unless_present_any = ["from", "address"])]
    #[arg(value_parser = path::parser())]
    other: Option<PathBuf>,
    /// Compare from the state after this offset, time, date or age (90s, 5m, 1h, 2d). A time before
    /// the start of the log selects the oldest state.
    #[arg(long, value_name = "OFFSET|TIME", value_parser = past::parse_from)]
    #[arg(conflicts_with = "other", allow_hyphen_values = true)]
    from: Option<At>,
    /// Compare up to the state after this offset or time. The default is the newest state.
    #[arg(long, value_name = "OFFSET|TIME", value_parser = past::parse_at)]
    #[arg(
        conflicts_with = "other",
        requires = "from",
        allow_hyphen_values = true
    )]
    to: Option<At>,
    /// Only this topic: its partitions, its configs and the ACLs that match it.
    #[arg(long, value_name = "NAME", allow_hyphen_values = true)]
    topic: Option<String>,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
    /// Show passwords, SCRAM credentials and delegation tokens.
    #[arg(long)]
    show_secrets: bool,
    #[command(flatten)]
    fetch: FetchArgs,
}

/// Prints the difference.
pub(super) fn run(args: &DiffArgs) -> anyhow::Result<ExitCode> {
    let wants_history = args.source.is_none() || args.to.is_some();
    let cluster = Remote::new(&args.fetch).fetch(wants_history)?;
    let paths = args.source.iter().chain(&args.other);
    // Argument validation guarantees one or two sources.
    let mut origins = paths
        .map(|path| file_source(path))
        .collect::<Result<Vec<_>, _>>()?;
    origins.extend(cluster);
    let first = &origins[0];
    let second = &origins[origins.len() - 1];

    let before = load_older_state(first, args.from)?;
    let after = past::load(second, args.to)?;
    print_notes(&before, &after);

    let mut changes = past::changes(&before, &after);
    changes.show_secrets = args.show_secrets;
    let topic = args.topic.as_deref();
    let printed = if args.json {
        report::print(|out| changes.write_json_of(topic, out))
    } else {
        report::print_lines(|out| changes.write_text_of(topic, out))
    };
    Ok(past::exit_code(printed, &[&before, &after]))
}

/// Loads the image at `from`, or the oldest image if that time is before the start of the log.
fn load_older_state(origin: &Origin, from: Option<At>) -> Result<ReplayedImage, Failure> {
    let failure = match past::load(origin, from) {
        Ok(past) => return Ok(past),
        Err(failure) => failure,
    };

    let start = origin.read(|files| Ok::<_, Failure>(Start::read(files)))?;
    let is_after_from = |start: &Start| {
        from.is_some_and(|from| matches!(from.0, Target::Time(_)) && start.follows(from))
    };
    let start = start.filter(is_after_from).ok_or(failure)?;

    report::note(&format!(
        "--from is before the start of the history at {} (offset {}): comparing from there",
        iso_time(start.time),
        start.offset
    ));
    past::load(origin, Some(start.state()))
}

/// Prints the warnings of both images, each once.
fn print_notes(before: &ReplayedImage, after: &ReplayedImage) {
    if let (Some(one), Some(other)) = (&before.cluster, &after.cluster)
        && one != other
    {
        report::note(&format!(
            "the sources belong to different clusters: the first is {one}, the second {other}"
        ));
    }

    past::print_notes(before);
    for note in after
        .notes
        .iter()
        .filter(|note| !before.notes.contains(note))
    {
        past::print_note(after, note);
    }
}

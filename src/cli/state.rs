//! `kraftd state SOURCE [SELECTOR]`: the image of a metadata directory, a checkpoint or a segment,
//! at its end or at an earlier offset or time.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::bail;
use clap::Args;
use kraftd_core::types::shell::word;

use super::addresses::FetchArgs;
use super::past::{self, At};
use super::remote::Remote;
use super::{path, report};
use crate::inspection::tree::{Unknown, View, json, text};

/// Arguments of `state`.
#[derive(Debug, Args)]
#[command(override_usage = "kraftd state SOURCE [SELECTOR] [OPTIONS]
       kraftd state --bootstrap-controller HOST:PORT [SELECTOR] [OPTIONS]")]
pub(super) struct StateArgs {
    /// A log directory, a __cluster_metadata-0 directory, a backup, a checkpoint or a segment.
    #[arg(value_name = "SOURCE", required_unless_present = "address")]
    #[arg(value_parser = path::parser())]
    source: Option<PathBuf>,
    /// The part of the metadata to show: the name of a topic, or a path of kafka-metadata-shell
    /// such as topics/byName/foo/0, brokers/1, configs/TOPIC:foo, acls or features.
    #[arg(
        value_name = "SELECTOR",
        default_value = "",
        conflicts_with = "address"
    )]
    selector: String,
    /// Show the state after this offset, or at this time: ISO-8601, a date, an age (90s, 5m, 1h,
    /// 2d) or milliseconds since 1970 (13 digits or more). The default is the newest state, which
    /// in a directory can include records that are not committed.
    #[arg(long, value_name = "OFFSET|TIME", value_parser = past::parse_at)]
    #[arg(allow_hyphen_values = true)]
    at: Option<At>,
    /// Print one JSON document with everything below SELECTOR.
    #[arg(long)]
    json: bool,
    /// Show passwords, SCRAM credentials and delegation tokens.
    #[arg(long)]
    show_secrets: bool,
    #[command(flatten)]
    fetch: FetchArgs,
}

/// Prints the state.
pub(super) fn run(args: &StateArgs) -> anyhow::Result<ExitCode> {
    let origin = Remote::new(&args.fetch).open(args.source.as_deref(), args.at.is_some())?;

    // With a cluster, the first argument is the selector.
    let selector = match &args.source {
        Some(first) if origin.committed().is_some() => first.to_string_lossy(),
        _ => args.selector.as_str().into(),
    };

    let past = past::load(&origin, args.at)?;
    past::print_notes(&past);

    let view = View {
        image: &past.image,
        provenance: past.provenance,
        show_secrets: args.show_secrets,
    };
    let printed = match view.find(&selector) {
        Ok((_, node)) if args.json => report::print(|out| json::of(view, node).write_line(out)),
        Ok((_, node)) => report::print_lines(|out| text::write(view, node, out)),
        Err(unknown) => explain_no_match(&unknown, view, args.json)?,
    };
    Ok(past::exit_code(printed, &[&past]))
}

/// Explains that a selector matches nothing in the metadata tree.
fn explain_no_match(unknown: &Unknown, view: View<'_>, is_json: bool) -> anyhow::Result<ExitCode> {
    let name = unknown.name.split('/').next().unwrap_or_default();
    let topic = match &*unknown.path {
        "configs" => name.strip_prefix("TOPIC:"),
        "topics/byName" => Some(name),
        "" | "topics" if unknown.near.is_empty() => Some(name),
        _ => None,
    };

    match topic {
        Some(topic) if view.image.topic_by_name(topic).is_none() => bail!(
            "{unknown}. If the topic was deleted, `kraftd history --topic {}` on the same source \
             shows when, and adding `--type topic --undo` prints its definition.",
            word(topic)
        ),
        Some(topic) if unknown.path == "configs" && name == unknown.name => {
            let line = if is_json {
                "{}".to_owned()
            } else {
                format!("{} has no config overrides.", text::one_line(topic))
            };
            Ok(report::print(|out| writeln!(out, "{line}")))
        }
        _ => bail!("{unknown}."),
    }
}

//! `kraftd backup`: the metadata of a directory or a cluster as one verified file.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use serde_json::json;

use super::past::Past;
use super::progress::phase;
use super::remote::{FetchArgs, Origin};
use super::report;
use crate::storage::MetaProperties;
use crate::storage::backup::archive;
use crate::storage::backup::rebuild::Content;
use crate::storage::directory::random_id;
use crate::tools::verified;
use crate::types::{NodeId, OffsetAndEpoch};

/// No controller has this id, so an unpacked backup cannot start as a voter that forgot its vote.
const NODE_ID: NodeId = NodeId(i32::MAX);

/// Arguments of `backup`.
#[derive(Debug, Args)]
#[command(override_usage = "kraftd backup SOURCE FILE [OPTIONS]
       kraftd backup --bootstrap-controller HOST:PORT FILE [OPTIONS]")]
pub(super) struct BackupArgs {
    /// The log directory of a controller, broker or observer, running or not.
    #[arg(value_name = "SOURCE")]
    first: PathBuf,
    /// The new file. It contains the cluster's secrets; `kraftd recover` restores it.
    #[arg(
        value_name = "FILE",
        required_unless_present = "bootstrap_controller",
        conflicts_with = "bootstrap_controller"
    )]
    second: Option<PathBuf>,
    /// One JSON document.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    fetch: FetchArgs,
}

/// Writes the backup.
pub(super) fn run(args: &BackupArgs) -> ExitCode {
    let file = args.second.as_ref().unwrap_or(&args.first);
    if file.symlink_metadata().is_ok() {
        return report::refuse(&format!("{} exists: name a new file", file.display()));
    }
    let origin = match args.fetch.fetch() {
        Ok(cluster) => cluster.unwrap_or_else(|| Origin::Files(args.first.clone())),
        Err(code) => return code,
    };
    match write(&origin, args.fetch.cluster_id.as_deref(), file) {
        Ok((cluster_id, past)) if args.json => {
            let document = json!({
                "file": file.to_string_lossy(),
                "clusterId": cluster_id,
                "metadata": verified::summary_json(&past),
            });
            report::print(|out| writeln!(out, "{document}"))
        }
        Ok((_, past)) => {
            let summary = verified::summary(&past);
            report::print(|out| writeln!(out, "Wrote and verified {}: {summary}", file.display()))
        }
        Err(reason) => report::refuse(&reason),
    }
}

/// Returns the cluster id and the metadata in the file.
fn write(origin: &Origin, cluster_id: Option<&str>, file: &Path) -> Result<(String, Past), String> {
    let past = origin.load(None)?;
    past.notes.iter().for_each(|note| report::note(note));
    if past.lacks_records {
        return Err("no backup was written, the source lacks records: use another node".to_owned());
    }
    let at = past.provenance;
    let content = Content {
        id: OffsetAndEpoch {
            offset: at.offset.next(),
            epoch: at.epoch,
        },
        time: at.time,
        quorum: &verified::quorum(origin.path(), &past)?,
        records: &|sink| {
            drop(
                past.image
                    .emit(&mut verified::with_progress(&past, sink, phase)),
            )
        },
    };
    let cluster_id = verified::cluster_id(past.cluster.as_deref(), cluster_id)?;
    let identity = MetaProperties::new(cluster_id.clone(), NODE_ID, random_id());
    let dir = archive::temporary_dir()?;
    content
        .write(dir.path(), &identity)
        .map_err(|fault| fault.sentence)?;
    archive::pack(dir.path(), file, |dir| verified::check(dir, phase))?;
    Ok((cluster_id, past))
}

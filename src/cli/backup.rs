//! `kraftd backup`: the metadata of a directory or a cluster as one verified file.

use std::fs::{File, Permissions};
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, bail};
use clap::Args;
use kraftd_common::drill::is_drill_id;
use kraftd_core::types::{NodeId, OffsetAndEpoch, OneLine};
use kraftd_storage::MetaProperties;
use kraftd_storage::backup::archive;
use kraftd_storage::backup::rebuild::NewLogDirectory;
use kraftd_storage::directory::random_id;
use serde_json::json;

use super::addresses::FetchArgs;
use super::past::{self, ReplayedImage};
use super::remote::Remote;
use super::streams::{STDERR, STDOUT};
use super::{json_error, path, report, timeout, verified};
use crate::inspection::source::origin::Origin;

/// The node id in a backup. No controller has it, so an unpacked backup cannot start as a voter
/// that forgot its vote.
const BACKUP_NODE_ID: NodeId = NodeId(i32::MAX);

/// Arguments of `backup`.
#[derive(Debug, Args)]
#[command(override_usage = "kraftd backup SOURCE FILE [OPTIONS]
       kraftd backup --bootstrap-controller HOST:PORT FILE [OPTIONS]")]
pub(super) struct BackupArgs {
    /// The log directory of a controller, broker or observer, running or not.
    #[arg(value_name = "SOURCE", required_unless_present = "address")]
    first: Option<PathBuf>,
    /// The backup file to create, or - for stdout. It contains the cluster's secrets; `kraftd
    /// recover` restores it.
    #[arg(
        value_name = "FILE",
        required_unless_present = "address",
        conflicts_with = "address"
    )]
    second: Option<PathBuf>,
    /// Print the report as JSON. The report goes to stderr if FILE is -.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    fetch: FetchArgs,
}

/// Writes the backup.
pub(super) fn run(args: &BackupArgs) -> anyhow::Result<ExitCode> {
    let (source, file) = match (&args.first, &args.second) {
        (Some(source), Some(file)) => (Some(source), file),
        (Some(file), None) => (None, file),
        (None, _) => {
            report::note(
                "FILE is missing: pass the path of the backup file to create, or - for stdout",
            );
            return Ok(ExitCode::from(2));
        }
    };
    check_arguments(source, file)?;

    let remote = Remote::new(&args.fetch);
    let origin = remote.open(source.map(PathBuf::as_path), false);
    let origin = origin.map_err(|failure| remote.explain_missing_log("A backup", failure))?;

    let is_stdout = path::is_stdio(file);
    let given_id = args.fetch.cluster_id.as_deref();
    let (cluster_id, past) = if is_stdout {
        write_to_stdout(origin, given_id)?
    } else {
        write_to_file(&origin, given_id, file)?
    };

    if is_drill_id(&cluster_id) {
        report::note(
            "warning: this is a backup of a restore drill, and cannot restore the cluster",
        );
    }

    let name = file.to_string_lossy();
    let line = if args.json {
        let metadata = verified::summary_json(&past);
        json!({"file": name, "clusterId": cluster_id, "metadata": metadata}).to_string()
    } else {
        let name = OneLine(if is_stdout { "the backup" } else { &name });
        let summary = verified::summary(&past);
        if past.is_partial() {
            format!("Wrote {name}, without the tagged fields that kraftd does not know: {summary}")
        } else {
            format!("Wrote and verified {name}: {summary}")
        }
    };
    let printed = if is_stdout {
        // The report on stderr is the result, so no error document may follow it.
        json_error::cancel();
        if args.json || past.is_partial() || STDERR.is_terminal {
            report::eprint_plain(&line);
        }
        ExitCode::SUCCESS
    } else {
        report::print(|out| writeln!(out, "{line}"))
    };
    Ok(past::exit_code_of_copy(printed, &past))
}

/// Rejects invalid arguments before any work.
fn check_arguments(source: Option<&PathBuf>, file: &Path) -> anyhow::Result<()> {
    source
        .map(path::reject_stdio)
        .transpose()
        .context("SOURCE")?;

    let is_stdout = path::is_stdio(file);
    if is_stdout && STDOUT.is_terminal {
        bail!(
            "stdout is a terminal, which would damage the backup: redirect it, and run docker or \
             kubectl without -t"
        );
    }
    if !is_stdout && file.symlink_metadata().is_ok() {
        let name = file.display();
        bail!("{name} exists already: pass the path of a new file, or - for stdout");
    }
    Ok(())
}

/// Writes the backup to a temporary file, verifies it, and only then copies it to stdout. Returns
/// the cluster id and the metadata in the backup.
fn write_to_stdout(
    origin: Origin,
    cluster_id: Option<&str>,
) -> anyhow::Result<(String, ReplayedImage)> {
    let dir = archive::temporary_dir()?;
    let file = dir.path().join("backup");
    let written = write_to_file(&origin, cluster_id, &file)?;

    let copy = || -> io::Result<()> {
        let mut backup = File::open(file)?;
        // Delete the temporary files now, because they contain secrets and a signal may end the
        // process during a slow copy. The open file stays readable.
        drop((dir, origin));
        let mut out = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let metadata = out.metadata()?;

        // The shell has created the file, usually readable by all, and a backup has secrets.
        let without_others = Permissions::from_mode(metadata.permissions().mode() & !0o007);
        if metadata.is_file()
            && let Err(error) = out.set_permissions(without_others)
        {
            report::note(&format!(
                "other users may be able to read the backup: {error}"
            ));
        }

        io::copy(&mut backup, &mut out)?;
        if metadata.is_file() {
            out.sync_all()?;
        }
        Ok(())
    };
    copy().context("the backup on stdout is incomplete")?;
    Ok(written)
}

/// Writes the backup to `file`. Returns the cluster id and the metadata in the file.
fn write_to_file(
    origin: &Origin,
    cluster_id: Option<&str>,
    file: &Path,
) -> anyhow::Result<(String, ReplayedImage)> {
    let past = past::load(origin, None)?;
    past::print_notes(&past);
    if past.lacks_records {
        bail!(
            "no backup was written, because the source's metadata log lacks records: use another \
             node"
        );
    }

    let at = past.provenance;
    let content = NewLogDirectory {
        origin: None,
        snapshot_id: OffsetAndEpoch {
            offset: at.offset.next(),
            epoch: at.epoch,
        },
        time: at.time,
        quorum: &verified::read_quorum(origin, &past)?,
        emit_records: &|sink| drop(past.image.emit(&mut verified::with_progress(&past, sink))),
    };
    let cluster_id = verified::cluster_id(past.cluster.as_deref(), cluster_id)?;
    let identity = MetaProperties::new(cluster_id.clone(), BACKUP_NODE_ID, random_id());

    let dir = archive::temporary_dir()?;
    content.write(dir.path(), &identity)?;
    timeout::disable();
    archive::pack(dir.path(), file, verified::verify_log_dir)?;
    Ok((cluster_id, past))
}

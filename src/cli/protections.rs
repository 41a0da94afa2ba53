//! `kraftd protections`: which protections each voter has, or a controller's file would have.

use std::collections::BTreeSet;
use std::iter::repeat;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, anyhow, bail};
use clap::Args;
use kraftd_common::FailureKind;
use kraftd_config::Finding;
use kraftd_core::types::protection::{Protection, ProtectionState};
use kraftd_diagnosis::Severity;
use kraftd_diagnosis::protections::ProtectionTable;
use kraftd_storage::listing::PARTITION_DIR;

use super::addresses::FetchArgs;
use super::remote::{self, Remote};
use super::terminal::Text;
use super::wait::{self, AttemptResult, TimeLimit};
use super::{collect, configuration, network, path};
use crate::runtime;

/// The keys of `--json`, for `kraftd help json`.
pub(super) const JSON: &str = "\
kraftd protections --json: one object
  state                  on, off or unknown: the worst of all expected protections;
                         unused if all voters have kraftd.protections.enable=false
  protections            each with name, purpose, optional and voters
    voters               each with id, state (on, off, unknown or unused), reason and remedy
";

/// Arguments of `protections`.
#[derive(Debug, Args)]
pub(super) struct ProtectionsArgs {
    /// The server.properties of a kraftd or Java controller. The command tests the file's broker
    /// credentials from this machine. By default, it finds the brokers in the controller's metadata
    /// log.
    #[arg(value_name = "FILE", required_unless_present = "address")]
    #[arg(value_parser = path::parser())]
    file: Option<PathBuf>,
    #[command(flatten)]
    fetch: FetchArgs,
    /// Retry until no expected protection is off or unknown, for at most this time (such as 5m).
    /// Stop if waiting cannot help.
    #[arg(long, value_name = "TIME", value_parser = TimeLimit::parse)]
    wait: Option<Option<TimeLimit>>,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &ProtectionsArgs) -> anyhow::Result<ExitCode> {
    let remote = || Remote::new(&args.fetch);
    wait::until_success(args.wait, remote, |remote| check_once(args, remote))
}

fn check_once(args: &ProtectionsArgs, remote: &Remote) -> anyhow::Result<AttemptResult> {
    let table = match &args.file {
        Some(file) => protections_of_config(file, &args.fetch, remote)?,
        None => protections_of_cluster(remote)?,
    };
    let text = if args.json {
        format!("{}\n", table.json())
    } else {
        format_table(&table, args.file.is_some())
    };
    let code = match table.overall_state() {
        ProtectionState::On | ProtectionState::Unused => 0,
        ProtectionState::Off => 2,
        ProtectionState::Unknown => 3,
    };

    let gaps = table.missing_protections().into_iter();
    let reasons = gaps.map(|gap| format!("{}: {}.", gap.headline(), gap.shared_status.reason));
    Ok(AttemptResult {
        code,
        output: text.into_bytes(),
        reason: Vec::from_iter(reasons).join(" "),
        // Waiting can always help, because a restart of a voter or a new ACL can turn any
        // protection on.
        is_final: false,
    })
}

/// The protections that the voters of a running cluster report.
fn protections_of_cluster(remote: &Remote) -> anyhow::Result<ProtectionTable> {
    let facts = remote.controller_facts()?;
    if facts.quorum.voters.is_empty() {
        let why = collect::findings_of_quorum(&facts)
            .into_iter()
            .map(|found| format!(" {} {}", found.text, found.advice));
        let text = format!("the voters are unknown.{}", String::from_iter(why));

        let is_denied = collect::is_client_rejected(&facts.answers)
            || collect::denial_finding(&facts).is_some();
        let kind = if is_denied {
            FailureKind::Denied
        } else {
            FailureKind::Unreachable
        };
        return Err(kind.with(text).into());
    }
    Ok(ProtectionTable::from_quorum(&facts.quorum))
}

/// The protections that a controller would have with this `server.properties`.
fn protections_of_config(
    file: &Path,
    fetch: &FetchArgs,
    remote: &Remote,
) -> anyhow::Result<ProtectionTable> {
    let (loaded, logins) = configuration::load(file, &[]).map_err(|findings| {
        let refusals = findings.into_iter().filter(Finding::refuses);
        let lines = String::from_iter(refusals.map(|found| format!("\n  {found}")));
        anyhow!("kraftd would not start with {}:{lines}", file.display())
    })?;
    let config = &loaded.config;

    let dir = &config.metadata_log_dir;
    if !fetch.remote.is_given() && !dir.join(PARTITION_DIR).exists() {
        bail!(
            "{} has no metadata log from which to read the brokers' addresses: add --profile NAME, \
             or --bootstrap-controller",
            dir.display()
        );
    }
    let past = remote::load(&remote.open(Some(dir), false)?, false)?.known()?;
    if past.lacks_records {
        bail!("the metadata log lacks records, so its brokers and topics may be outdated");
    }
    let cluster_id = past
        .cluster
        .as_deref()
        .context("the cluster id of this metadata log is unknown")?;

    let offset = past.provenance.offset;
    let access_test =
        runtime::protections_for_config(config, logins, &past.image, offset, cluster_id);
    let statuses = network::block_on(access_test)??;
    Ok(ProtectionTable::for_one_voter(config.node_id, statuses))
}

const fn severity(state: ProtectionState) -> Option<Severity> {
    match state {
        ProtectionState::On => Some(Severity::Healthy),
        ProtectionState::Off => Some(Severity::Degraded),
        ProtectionState::Unknown => Some(Severity::Unknown),
        ProtectionState::Unused => None,
    }
}

fn format_table(table: &ProtectionTable, is_of_file: bool) -> String {
    let mut out = Text::for_stdout();
    let voter_ids = table.states_by_voter.keys();
    let headings = Vec::from_iter(voter_ids.map(|id| format!("VOTER {id}  ")));
    let heading = format!("{:18}{}", "PROTECTION", headings.concat());
    out.row_with_prose(&[(None, heading)], "WHAT IT DOES");
    for protection in Protection::ALL {
        let mut cells = vec![(None, format!("{:18}", protection.name()))];
        for (column, heading) in table.states_by_voter.values().zip(&headings) {
            let state = column[protection as usize].state;
            let cell = format!("{:1$}", state.name(), heading.len());
            cells.push((severity(state), cell));
        }
        out.row_with_prose(&cells, protection.purpose());
    }

    // Several protections can have the same fix, such as an ACL that the operator adds only once.
    let mut printed_remedies = BTreeSet::new();
    let missing = table.missing_protections().into_iter().zip(repeat(":"));
    let limited = table.limited_protections().into_iter().zip(repeat(", but"));
    for (gap, link) in missing.chain(limited) {
        let status = gap.shared_status;
        out.row("");
        out.prose(0, &format!("{}{link} {}.", gap.headline(), status.reason));

        let mut remedies = status.remedy.lines();
        if remedies.any(|remedy| printed_remedies.contains(remedy)) {
            out.prose(2, "This also needs the fix above.");
        }
        for remedy in status.remedy.lines() {
            if printed_remedies.insert(remedy) {
                out.prose(2, remedy);
            }
        }
    }

    let mut all = table.states_by_voter.values().flatten();
    let has_exception =
        all.any(|status| status.state == ProtectionState::On && !status.protection.is_report());
    let what = match table.overall_state() {
        ProtectionState::On => {
            "all default protections on. Protections shown as unused are optional"
        }
        ProtectionState::Unused if has_exception => {
            "the protections off by default (kraftd.protections.enable=false), but other configs \
             turn individual protections on"
        }
        ProtectionState::Unused => {
            "the protections off (kraftd.protections.enable=false), so partition leaders are \
             elected as by the Java controller"
        }
        ProtectionState::Off | ProtectionState::Unknown => return out.out,
    };
    let who = if is_of_file {
        "With this config, kraftd has"
    } else {
        "All voters have"
    };
    out.row("");
    out.prose(0, &format!("{who} {what}: see docs/guide/protections.md"));
    out.out
}

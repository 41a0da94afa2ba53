//! Reads the copies of the metadata, and plans the directories of a new quorum.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use kraftd_common::Failure;
use kraftd_core::image::gap::Gap;
use kraftd_core::types::OffsetAndEpoch;
use kraftd_shell::net::wall_clock;
use kraftd_shell::storage::MetaProperties;
use kraftd_shell::storage::backup::rebuild::Quorum;
use kraftd_shell::storage::formats::meta_properties::META_PROPERTIES_FILE;
use kraftd_shell::storage::fs::lock;
use kraftd_shell::storage::listing::Location;

use super::content::{Plan, recency};
use super::voters::VoterArgs;
use crate::cli::past::Past;
use crate::cli::progress::phase;
use crate::cli::report;
use crate::cli::verified;
use crate::observer::metadata::iso_time;
use crate::observer::metadata::origin::Origin;

/// The arguments of `recover`, which `move` fills in too.
pub(super) struct Request<'a> {
    /// A directory or a checkpoint.
    pub(super) source: &'a Path,
    /// As the user has named it, which can be a backup.
    pub(super) original: &'a Path,
    pub(super) to: &'a Path,
    pub(super) voters: &'a VoterArgs,
    pub(super) from: Option<&'a Path>,
    pub(super) compare: &'a [PathBuf],
    pub(super) cluster_id: Option<&'a str>,
    pub(super) is_dry_run: bool,
}

pub(super) fn check_target(dir: &Path) -> Result<(), String> {
    let refuse = |why: &str| {
        Err(format!(
            "{} {why}: pass another directory with --to",
            dir.display()
        ))
    };
    let is_log_dir = |it: &Path| it.join(META_PROPERTIES_FILE).exists();
    let existing = std::path::absolute(dir)
        .ok()
        .and_then(|path| path.ancestors().find_map(|it| it.canonicalize().ok()));
    if existing.is_some_and(|path| path.ancestors().any(is_log_dir)) {
        return refuse("is a log directory or inside one");
    }
    match dir
        .read_dir()
        .map(|entries| entries.flatten().all(|it| it.file_name() == "lost+found"))
    {
        Ok(false) => refuse("is not empty"),
        Err(error) if error.kind() != ErrorKind::NotFound => {
            refuse(&format!("cannot be read ({error})"))
        }
        _ => Ok(()),
    }
}

pub(super) fn prepare(args: &Request<'_>) -> Result<Plan, Failure> {
    let source = args.source;
    let root = Location::of(source).root;
    if !args.is_dry_run
        && root
            .as_ref()
            .is_some_and(|it| lock::is_held(it).unwrap_or(false))
    {
        return Err(format!(
            "{} is in use: stop its process first; --dry-run works meanwhile",
            source.display()
        )
        .into());
    }
    let path = args.from.unwrap_or(source);
    let mut kept = load(path)?;
    let old = verified::quorum(&Origin::Files(path.into()), &kept)?;
    let identity = root.and_then(|it| MetaProperties::read(&it.join(META_PROPERTIES_FILE)).ok()?);
    let (found, owner) = identity.map_or((None, None), |it| (it.cluster_id, it.node_id));
    let cluster_id = verified::cluster_id(found.as_deref(), args.cluster_id)?;
    check_cluster(path, &kept, &cluster_id)?;
    let voters = args.voters.apply(&old)?;
    let mut copies = args.compare.to_vec();
    copies.retain(|copy| copy != args.original);
    // `--from` drops the later records of the source.
    if args.from.is_some() && load(source).is_ok_and(|it| is_whole(&it)) {
        copies.push(args.original.to_owned());
    }
    let other = newest(&copies, &cluster_id)?;
    let mut last = kept.provenance;
    let compared = other.as_ref().map_or(last, |(_, it)| it.provenance);
    last.offset = last.offset.max(compared.offset);
    last.epoch = last.epoch.max(compared.epoch).max(old.epoch);
    let (now, written) = (wall_clock(), last.time.max(compared.time));
    let limited = now.limited_by(written);
    if limited < now {
        kept.notes.push(format!(
            "the clock is more than a year after the newest record, so the numbers skip only to \
             those of {}",
            iso_time(limited)
        ));
    }
    let gap = Gap::between(last.time, limited);
    Ok(Plan {
        id: Gap::between(written, limited).after(OffsetAndEpoch {
            offset: last.offset,
            epoch: last.epoch,
        })?,
        new: Quorum { voters, ..old },
        owner: owner.filter(|_| args.from.is_none() && args.original.is_dir()),
        target: args.to.to_owned(),
        has_folders: false,
        cluster_id,
        kept,
        other,
        old,
        gap,
        now,
    })
}

fn load(path: &Path) -> Result<Past, Failure> {
    Origin::Files(path.into()).load(None, &mut phase("Reading"))
}

fn is_whole(copy: &Past) -> bool {
    !copy.lacks_records && copy.provenance.offset.0 >= 0
}

fn newest(paths: &[PathBuf], cluster_id: &str) -> Result<Option<(PathBuf, Past)>, Failure> {
    let mut newest = None;
    for path in paths {
        let past = load(path)?;
        check_cluster(path, &past, cluster_id)?;
        if !is_whole(&past) {
            past.notes.iter().for_each(|note| report::note(note));
            return Err(format!(
                "{} is empty or lacks records, so it cannot show what is lost: leave it \
                 out; `kraftd state` shows its readable part",
                path.display()
            )
            .into());
        }
        if newest
            .as_ref()
            .is_none_or(|(_, it)| recency(&past) > recency(it))
        {
            newest = Some((path.clone(), past));
        }
    }
    Ok(newest)
}

fn check_cluster(path: &Path, past: &Past, id: &str) -> Result<(), String> {
    match &past.cluster {
        Some(other) if other != id => Err(format!(
            "{} is of cluster {other}, not of {id}",
            path.display()
        )),
        _ => Ok(()),
    }
}

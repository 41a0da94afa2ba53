//! Reads the copies of the metadata, and plans the directories of a new quorum.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::bail;
use kraftd_core::image::gap::Gap;
use kraftd_core::types::OffsetAndEpoch;
use kraftd_shell::net::wall_clock;
use kraftd_shell::storage::MetaProperties;
use kraftd_shell::storage::backup::rebuild::Quorum;
use kraftd_shell::storage::formats::meta_properties::META_PROPERTIES_FILE;
use kraftd_shell::storage::fs::lock;
use kraftd_shell::storage::listing::Location;
use kraftd_shell::storage::named::NamedPath;

use super::content::{Plan, recency};
use super::voters::VoterArgs;
use crate::cli::past::Past;
use crate::cli::progress::phase;
use crate::cli::report;
use crate::cli::verified;
use crate::observer::source::origin::Origin;
use crate::observer::tree::iso_time;

/// The arguments of `recover`, which `move` fills in too.
pub(super) struct Request<'a> {
    /// A directory, an unpacked backup or a checkpoint.
    pub(super) source: NamedPath<'a>,
    pub(super) to: &'a Path,
    pub(super) voters: &'a VoterArgs,
    pub(super) from: Option<&'a Path>,
    pub(super) compare: &'a [PathBuf],
    pub(super) cluster_id: Option<&'a str>,
    pub(super) is_dry_run: bool,
}

pub(super) fn check_target(dir: &Path) -> anyhow::Result<()> {
    let refuse = |why: &str| bail!("{} {why}: pass another directory with --to", dir.display());

    let is_log_dir = |path: &Path| path.join(META_PROPERTIES_FILE).exists();
    let existing = std::path::absolute(dir)
        .ok()
        .and_then(|path| path.ancestors().find_map(|above| above.canonicalize().ok()));
    if existing.is_some_and(|path| path.ancestors().any(is_log_dir)) {
        return refuse("is a log directory or inside one");
    }

    // A new file system has only `lost+found`.
    let is_empty = dir.read_dir().map(|entries| {
        entries
            .flatten()
            .all(|entry| entry.file_name() == "lost+found")
    });
    match is_empty {
        Ok(false) => refuse("is not empty"),
        Err(error) if error.kind() != ErrorKind::NotFound => {
            refuse(&format!("cannot be read ({error})"))
        }
        _ => Ok(()),
    }
}

pub(super) fn prepare(args: &Request<'_>) -> anyhow::Result<Plan> {
    let name = args.source.name;
    let root = Location::of(args.source.path).root;
    let is_held = |root: &PathBuf| lock::is_held(root).unwrap_or(false);
    if !args.is_dry_run && root.as_ref().is_some_and(is_held) {
        bail!(
            "{} is in use: stop its process first; --dry-run works while it is running",
            name.display()
        );
    }

    let source = Origin::Unpacked {
        dir: args.source.path.to_owned(),
        name: name.to_owned(),
    };
    let checkpoint = args.from.map(|path| Origin::Files(path.into()));
    let origin = checkpoint.as_ref().unwrap_or(&source);
    let mut kept = load(origin)?;
    let old = verified::quorum(origin, &kept)?;
    let identity =
        root.and_then(|root| MetaProperties::read(&root.join(META_PROPERTIES_FILE)).ok()?);
    let (found, owner) = identity.map_or((None, None), |meta| (meta.cluster_id, meta.node_id));
    let cluster_id = verified::cluster_id(found.as_deref(), args.cluster_id)?;
    check_cluster(args.from.unwrap_or(name), &kept, &cluster_id)?;
    let voters = args.voters.apply(&old)?;

    let mut copies = args.compare.to_vec();
    copies.retain(|copy| copy != name);
    // `--from` drops the later records of the source.
    if args.from.is_some() && load(&source).is_ok_and(|past| is_whole(&past)) {
        copies.push(name.to_owned());
    }
    let other = newest(&copies, &cluster_id)?;

    let mut last = kept.provenance;
    let compared = other.as_ref().map_or(last, |(_, past)| past.provenance);
    last.offset = last.offset.max(compared.offset);
    last.epoch = last.epoch.max(compared.epoch).max(old.epoch);
    let now = wall_clock();
    let written = last.time.max(compared.time);
    let limited = now.limited_by(written);
    if limited < now {
        kept.notes.push(format!(
            "the clock is more than a year after the newest record, so the new log's offset and \
             epoch, which depend on the time, are calculated as if the time were {}",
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
        owner: owner.filter(|_| args.from.is_none() && name.is_dir()),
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

fn load(origin: &Origin) -> anyhow::Result<Past> {
    Ok(origin.load(None, &mut phase("Reading"))?)
}

fn is_whole(copy: &Past) -> bool {
    !copy.lacks_records && copy.provenance.offset.0 >= 0
}

fn newest(paths: &[PathBuf], cluster_id: &str) -> anyhow::Result<Option<(PathBuf, Past)>> {
    let mut newest = None;
    for path in paths {
        let past = load(&Origin::Files(path.clone()))?;
        check_cluster(path, &past, cluster_id)?;
        if !is_whole(&past) {
            past.notes.iter().for_each(|note| report::note(note));
            bail!(
                "{} is empty or lacks records, so it cannot show what is lost: leave it out of \
                 --compare. `kraftd state` shows the part that is readable",
                path.display()
            );
        }
        if newest
            .as_ref()
            .is_none_or(|(_, best)| recency(&past) > recency(best))
        {
            newest = Some((path.clone(), past));
        }
    }
    Ok(newest)
}

fn check_cluster(path: &Path, past: &Past, id: &str) -> anyhow::Result<()> {
    match &past.cluster {
        Some(other) if other != id => {
            bail!("{} belongs to cluster {other}, not to {id}", path.display())
        }
        _ => Ok(()),
    }
}

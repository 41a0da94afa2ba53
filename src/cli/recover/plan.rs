//! Reads the copies of the metadata, and plans the directories of a new quorum.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::bail;
use kraftd_core::image::gap::EpochBump;
use kraftd_core::types::OffsetAndEpoch;
use kraftd_shell::net::wall_clock;
use kraftd_shell::storage::MetaProperties;
use kraftd_shell::storage::backup::rebuild::Quorum;
use kraftd_shell::storage::formats::meta_properties::META_PROPERTIES_FILE;
use kraftd_shell::storage::fs::lock;
use kraftd_shell::storage::listing::Location;
use kraftd_shell::storage::named::NamedPath;

use super::content::{NewQuorumPlan, recency};
use super::voters::VoterArgs;
use crate::cli::past::Past;
use crate::cli::progress::phase;
use crate::cli::report;
use crate::cli::verified;
use crate::observer::source::origin::Origin;
use crate::observer::tree::iso_time;

/// The arguments of a recovery. `kraftd move` fills them in too.
pub(super) struct RecoveryRequest<'a> {
    /// The copy of the metadata: a log directory, an unpacked backup or a checkpoint.
    pub(super) source: NamedPath<'a>,
    pub(super) to: &'a Path,
    pub(super) voters: &'a VoterArgs,
    /// A checkpoint that supplies the metadata in place of the source.
    pub(super) from: Option<&'a Path>,
    pub(super) compare: &'a [PathBuf],
    pub(super) cluster_id: Option<&'a str>,
    pub(super) is_dry_run: bool,
}

/// Checks that the directory of `--to` is new or empty, and is outside of every log directory.
pub(super) fn check_target(dir: &Path) -> anyhow::Result<()> {
    let refuse = |why: &str| bail!("{} {why}: pass another directory with --to", dir.display());

    let is_log_dir = |path: &Path| path.join(META_PROPERTIES_FILE).exists();
    let existing_ancestor = std::path::absolute(dir).ok().and_then(|path| {
        path.ancestors()
            .find_map(|ancestor| ancestor.canonicalize().ok())
    });
    if existing_ancestor.is_some_and(|path| path.ancestors().any(is_log_dir)) {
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

/// Reads the source and the copies to compare, and plans the new log. Writes nothing.
pub(super) fn prepare(args: &RecoveryRequest<'_>) -> anyhow::Result<NewQuorumPlan> {
    let name = args.source.name;
    let root = Location::of(args.source.path).root;
    let is_locked = |root: &PathBuf| lock::is_held(root).unwrap_or(false);
    if !args.is_dry_run && root.as_ref().is_some_and(is_locked) {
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

    // A checkpoint has no cluster id, so the id comes from the source or from `--cluster-id`.
    let identity =
        root.and_then(|root| MetaProperties::read(&root.join(META_PROPERTIES_FILE)).ok()?);
    let (source_cluster_id, owner) =
        identity.map_or((None, None), |meta| (meta.cluster_id, meta.node_id));
    let cluster_id = verified::cluster_id(source_cluster_id.as_deref(), args.cluster_id)?;
    check_cluster(args.from.unwrap_or(name), &kept, &cluster_id)?;
    let voters = args.voters.new_voters(&old)?;

    let mut copies = args.compare.to_vec();
    copies.retain(|copy| copy != name);
    // `--from` drops the later records of the source, so the source is one more copy to compare.
    if args.from.is_some() && load(&source).is_ok_and(|past| is_complete(&past)) {
        copies.push(name.to_owned());
    }
    let newest_copy = newest_of(&copies, &cluster_id)?;

    // The new log must start beyond the offsets and epochs of all known copies.
    let mut last = kept.provenance;
    let compared = newest_copy
        .as_ref()
        .map_or(last, |(_, past)| past.provenance);
    last.offset = last.offset.max(compared.offset);
    last.epoch = last.epoch.max(compared.epoch).max(old.epoch);

    // The size of the jump depends on the time since the last record. Limit that time, in case the
    // clock is wrong.
    let now = wall_clock();
    let newest_record_time = last.time.max(compared.time);
    let capped_now = now.limited_by(newest_record_time);
    if capped_now < now {
        kept.notes.push(format!(
            "the clock is more than a year after the newest record, so the new log's offset and \
             epoch, which depend on the time, are calculated as if the time were {}",
            iso_time(capped_now)
        ));
    }

    let is_from_log_dir = args.from.is_none() && name.is_dir();
    let gap = EpochBump::between(last.time, capped_now);
    Ok(NewQuorumPlan {
        log_start: EpochBump::between(newest_record_time, capped_now).snapshot_id_after(
            OffsetAndEpoch {
                offset: last.offset,
                epoch: last.epoch,
            },
        )?,
        new_quorum: Quorum { voters, ..old },
        source_node: if is_from_log_dir { owner } else { None },
        target: args.to.to_owned(),
        has_folders: false,
        cluster_id,
        kept,
        newest_compared: newest_copy,
        old_quorum: old,
        gap,
        now,
    })
}

fn load(origin: &Origin) -> anyhow::Result<Past> {
    Ok(origin.load(None, &mut phase("Reading"))?)
}

fn is_complete(copy: &Past) -> bool {
    !copy.lacks_records && copy.provenance.offset.0 >= 0
}

/// Reads the copies, and returns the one with the newest log. Rejects an incomplete copy, and one
/// of another cluster.
fn newest_of(paths: &[PathBuf], cluster_id: &str) -> anyhow::Result<Option<(PathBuf, Past)>> {
    let mut newest = None;
    for path in paths {
        let past = load(&Origin::Files(path.clone()))?;
        check_cluster(path, &past, cluster_id)?;
        if !is_complete(&past) {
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

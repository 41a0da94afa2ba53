//! Reads the copies of the metadata, and plans the directories of a new quorum.

use std::path::{Path, PathBuf};

use anyhow::bail;
use kraftd_common::drill::drill_id;
use kraftd_core::image::epoch_bump::EpochBump;
use kraftd_core::types::OffsetAndEpoch;
use kraftd_security::transport::wall_clock;
use kraftd_storage::MetaProperties;
use kraftd_storage::backup::rebuild::Quorum;
use kraftd_storage::directory::random_id;
use kraftd_storage::formats::meta_properties::META_PROPERTIES_FILE;
use kraftd_storage::fs::lock;
use kraftd_storage::listing::Location;
use kraftd_storage::named::NamedPath;

use super::content::{NewQuorumPlan, recency};
use super::drill;
use super::voters::VoterArgs;
use crate::cli::past::{self, ReplayedImage};
use crate::cli::{report, verified};
use crate::inspection::source::origin::Origin;
use crate::inspection::tree::iso_time;

/// The arguments of a recovery. `kraftd move` fills them in too.
pub(super) struct RecoveryRequest<'a> {
    /// The copy of the metadata: a log directory, an unpacked backup or a checkpoint.
    pub(super) source: NamedPath<'a>,
    pub(super) target_dir: &'a Path,
    pub(super) voters: &'a VoterArgs,
    /// A checkpoint that supplies the metadata in place of the source.
    pub(super) checkpoint: Option<&'a Path>,
    pub(super) compared_paths: &'a [PathBuf],
    pub(super) cluster_id: Option<&'a str>,
    pub(super) is_drill: bool,
    pub(super) is_dry_run: bool,
}

/// Reads the source and the copies to compare, and plans the new log. Writes nothing.
pub(super) fn plan_new_quorum(request: &RecoveryRequest<'_>) -> anyhow::Result<NewQuorumPlan> {
    let source_name = request.source.name;
    let log_dir = Location::of(request.source.path).root;
    let is_locked = |log_dir: &PathBuf| lock::is_held(log_dir).unwrap_or(false);
    if !request.is_dry_run && log_dir.as_ref().is_some_and(is_locked) {
        bail!(
            "{} is in use: stop its process first; --dry-run works while it is running",
            source_name.display()
        );
    }

    let source = Origin::Unpacked {
        dir: request.source.path.to_owned(),
        name: source_name.to_owned(),
    };
    let checkpoint = request.checkpoint.map(|path| Origin::Files(path.into()));
    let origin = checkpoint.as_ref().unwrap_or(&source);
    let mut kept_metadata = past::load(origin, None)?;
    let old_quorum = verified::read_quorum(origin, &kept_metadata)?;

    // A checkpoint has no cluster id, so the id comes from the source or from `--cluster-id`.
    let identity = log_dir
        .and_then(|log_dir| MetaProperties::read(&log_dir.join(META_PROPERTIES_FILE)).ok()?);
    let (source_cluster_id, source_node_id) =
        identity.map_or((None, None), |meta| (meta.cluster_id, meta.node_id));
    let cluster_id = verified::cluster_id(source_cluster_id.as_deref(), request.cluster_id)?;
    if !request.is_drill {
        drill::check_not_drill(origin.name(), &kept_metadata, &cluster_id)?;
    }
    check_cluster(origin.name(), &kept_metadata, &cluster_id)?;
    let (new_cluster_id, new_quorum) =
        new_identity(request, &cluster_id, &old_quorum, &kept_metadata)?;

    let mut compared_paths = request.compared_paths.to_vec();
    compared_paths.retain(|copy| copy != source_name);
    // `--from` drops the later records of the source, so the source is one more copy to compare.
    if request.checkpoint.is_some() {
        if past::load(&source, None).is_ok_and(|past| is_complete(&past)) {
            compared_paths.push(source_name.to_owned());
        } else {
            report::note("SOURCE is empty or lacks records, so it cannot show what --from loses");
        }
    }
    let newest_copy = read_newest_copy(&compared_paths, &cluster_id)?;

    // The new log must start beyond the offsets and epochs of all known copies.
    let last_record = kept_metadata.provenance;
    let compared_last_record = newest_copy
        .as_ref()
        .map_or(last_record, |(_, past)| past.provenance);
    let last_epoch = last_record.epoch.max(compared_last_record.epoch);
    let known_end = OffsetAndEpoch {
        offset: last_record.offset.max(compared_last_record.offset),
        epoch: last_epoch.max(old_quorum.epoch),
    };

    // Offset and epoch jump ahead in proportion to the time since the last record. Limit that time,
    // in case the clock is wrong.
    let now = wall_clock();
    let newest_record_time = last_record.time.max(compared_last_record.time);
    let capped_now = now.limited_by(newest_record_time);
    if capped_now < now {
        kept_metadata.notes.push(format!(
            "the clock is more than a year after the newest record, so the new log's offset and \
             epoch, which depend on the time, are calculated as if the time were {}",
            iso_time(capped_now)
        ));
    }

    let is_from_log_dir = request.checkpoint.is_none() && source_name.is_dir();
    let gap = EpochBump::between(last_record.time, capped_now);
    Ok(NewQuorumPlan {
        log_start: EpochBump::between(newest_record_time, capped_now)
            .snapshot_id_after(known_end)?,
        new_quorum,
        source_node: if is_from_log_dir {
            source_node_id
        } else {
            None
        },
        target_dir: request.target_dir.to_owned(),
        always_uses_node_folders: false,
        cluster_id: new_cluster_id,
        kept_metadata,
        newest_compared_copy: newest_copy,
        old_quorum,
        epoch_bump: gap,
        now,
    })
}

/// The cluster id and the voters of the new quorum.
fn new_identity(
    request: &RecoveryRequest<'_>,
    cluster_id: &str,
    old_quorum: &Quorum,
    metadata: &ReplayedImage,
) -> anyhow::Result<(String, Quorum)> {
    if request.is_drill {
        let quorum = drill::quorum(request.voters.drill_voter()?, old_quorum, &metadata.image);
        return Ok((drill_id(random_id()), quorum));
    }

    let quorum = Quorum {
        voters: request.voters.new_voters(old_quorum)?,
        ..*old_quorum
    };
    Ok((cluster_id.to_owned(), quorum))
}

fn is_complete(copy: &ReplayedImage) -> bool {
    !copy.lacks_records && copy.provenance.offset.0 >= 0
}

/// Reads the copies of the metadata in `paths`, and returns the copy with the newest log. Fails if
/// a copy is incomplete or belongs to another cluster.
fn read_newest_copy(
    paths: &[PathBuf],
    cluster_id: &str,
) -> anyhow::Result<Option<(PathBuf, ReplayedImage)>> {
    let mut newest = None;
    for path in paths {
        let metadata = past::load(&Origin::Files(path.clone()), None)?;
        check_cluster(path, &metadata, cluster_id)?;
        if !is_complete(&metadata) {
            metadata.notes.iter().for_each(|note| report::note(note));
            bail!(
                "{} is empty or lacks records, so it cannot show what is lost: leave it out of \
                 --compare. `kraftd state` shows the part that is readable",
                path.display()
            );
        }

        if newest
            .as_ref()
            .is_none_or(|(_, best)| recency(&metadata) > recency(best))
        {
            newest = Some((path.clone(), metadata));
        }
    }
    Ok(newest)
}

fn check_cluster(path: &Path, metadata: &ReplayedImage, cluster_id: &str) -> anyhow::Result<()> {
    if let Some(other_id) = &metadata.cluster
        && other_id != cluster_id
    {
        let name = path.display();
        bail!("{name} belongs to cluster {other_id}, not to {cluster_id}");
    }
    Ok(())
}

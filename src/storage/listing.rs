//! Classifies the files in a partition's directory by their names, and finds that directory from a
//! path.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch};

use super::fault::{IoContext as _, Result};
use super::formats::commit_file::COMMIT_FILE;
use super::formats::epoch_checkpoint::EPOCH_CHECKPOINT_FILE;
use super::formats::held_file::HELD_FILE;
use super::formats::meta_properties::META_PROPERTIES_FILE;
use super::formats::origin_file::ORIGIN_FILE;
use super::formats::partition_metadata::PARTITION_METADATA_FILE;
use super::formats::quorum_state::QUORUM_STATE_FILE;
use super::formats::vote_file::{GUARD_FILE, VOTE_FILE};
use super::formats::voters_file::VOTERS_FILE;
use super::fs;

/// The directory of the metadata partition inside the metadata log directory.
pub const PARTITION_DIR: &str = "__cluster_metadata-0";

/// The small state files that the Java controller and kraftd keep in the partition's directory.
const STATE_FILES: [&str; 9] = [
    HELD_FILE,
    ORIGIN_FILE,
    GUARD_FILE,
    VOTE_FILE,
    VOTERS_FILE,
    COMMIT_FILE,
    EPOCH_CHECKPOINT_FILE,
    PARTITION_METADATA_FILE,
    QUORUM_STATE_FILE,
];

/// The name prefix of the numbered directories into which a repair moves damaged files.
pub(crate) const DAMAGED_DIR_PREFIX: &str = "damaged-";

/// The name prefix of the numbered directories that keep the old log after `kraftd apply` has
/// replaced it.
pub const REPLACED_DIR_PREFIX: &str = "replaced-";

/// The directories that a path on the command line refers to.
#[derive(Clone, Debug)]
pub struct Location {
    /// The log directory, which has `meta.properties` and `.lock`. `None` if the partition's
    /// directory was copied without its parent.
    pub root: Option<PathBuf>,
    pub partition: PathBuf,
}

impl Location {
    /// Finds both directories from `path`, which may be a log directory or a partition's directory.
    pub fn of(path: &Path) -> Self {
        let has_meta_properties = |dir: &Path| fs::exists(&dir.join(META_PROPERTIES_FILE));
        let partition = path.join(PARTITION_DIR);
        if path.file_name().is_some_and(|name| name == PARTITION_DIR) {
            let parent = match path.parent() {
                Some(parent) if parent != Path::new("") => parent,
                _ => Path::new("."),
            };
            return Self {
                root: has_meta_properties(parent).then(|| parent.to_path_buf()),
                partition: path.to_path_buf(),
            };
        }

        if fs::is_dir(&partition) || has_meta_properties(path) {
            return Self {
                root: Some(path.to_path_buf()),
                partition,
            };
        }

        // Treat any other path as a partition's directory that was renamed.
        Self {
            root: None,
            partition: path.to_path_buf(),
        }
    }
}

/// The files of a partition's directory, classified by their names.
#[derive(Debug, Default)]
pub struct Listing {
    /// The base offsets of the log segments.
    pub segment_bases: BTreeSet<Offset>,
    /// The ids of the finished snapshots, including the bootstrap snapshot.
    pub checkpoints: BTreeSet<OffsetAndEpoch>,
    /// The offsets in the names of the producer snapshots (`*.snapshot`). Such a file is written
    /// when a segment is closed or a start finds the log end, so the log was once durable up to
    /// each offset.
    pub(crate) producer_snapshot_offsets: BTreeSet<Offset>,
    /// The index files and producer snapshots that accompany the segments.
    pub(crate) companion_files: Vec<PathBuf>,
    /// The files that a start deletes: unfinished, temporary and `*.deleted` ones, and indexes
    /// without a segment.
    pub(crate) leftovers: Vec<PathBuf>,
    /// The `damaged-N` directories, with the files that a repair has replaced.
    pub(crate) damaged_dirs: Vec<PathBuf>,
    /// Files that neither the Java controller nor kraftd creates. A start ignores them.
    pub(crate) unknown_files: Vec<PathBuf>,
    /// Whether `kraftd-commit` exists, and the Java controller has not run since it was written.
    pub(crate) has_current_commit_file: bool,
}

/// The names in `dir`, sorted. Names that are not UTF-8 are left out.
pub(crate) fn sorted_names(dir: &Path) -> Result<Vec<String>> {
    let mut names = fs::read_dir(dir).context("read directory", dir)?;
    names.sort_unstable();
    Ok(names)
}

/// Lists and classifies the files in the partition's directory `dir`. A missing directory counts as
/// empty.
pub fn list(dir: &Path) -> Result<Listing> {
    let mut listing = Listing::default();
    if !fs::exists(dir) {
        return Ok(listing);
    }

    // The Java controller deletes `GUARD_FILE` when it starts, and does not update `kraftd-commit`.
    // So if `kraftd-vote` exists without that file, `kraftd-commit` may be outdated.
    let names = sorted_names(dir)?;
    let has_file = |file: &str| names.iter().any(|name| name == file);
    listing.has_current_commit_file =
        has_file(COMMIT_FILE) && (has_file(GUARD_FILE) || !has_file(VOTE_FILE));

    let mut indexes = Vec::new();
    for name in names {
        let path = dir.join(&name);
        if let Some(base) = offset_in_name(&name, "log") {
            listing.segment_bases.insert(base);
        } else if let Some(id) = checkpoint_id(&name) {
            listing.checkpoints.insert(id);
        } else if let Some(offset) = offset_in_name(&name, "snapshot") {
            listing.producer_snapshot_offsets.insert(offset);
            listing.companion_files.push(path);
        } else if let Some(base) =
            offset_in_name(&name, "index").or_else(|| offset_in_name(&name, "timeindex"))
        {
            listing.companion_files.push(path.clone());
            indexes.push((base, path));
        } else if is_leftover(&name) && name != GUARD_FILE {
            listing.leftovers.push(path);
        } else if name.starts_with(DAMAGED_DIR_PREFIX) {
            listing.damaged_dirs.push(path);
        } else if !STATE_FILES.contains(&&*name) && !name.starts_with(REPLACED_DIR_PREFIX) {
            listing.unknown_files.push(path);
        }
    }

    indexes.retain(|(base, _)| !listing.segment_bases.contains(base));
    let orphaned_indexes = indexes.into_iter().map(|(_, path)| path);
    listing.leftovers.extend(orphaned_indexes);
    Ok(listing)
}

/// Parses the offset from a file name that consists of twenty digits, a dot and `extension`.
pub(crate) fn offset_in_name(name: &str, extension: &str) -> Option<Offset> {
    let digits = name.strip_suffix(extension)?.strip_suffix('.')?;
    parse_fixed_width(digits, 20).map(Offset)
}

/// Parses the snapshot id from the file name of a finished snapshot.
pub(crate) fn checkpoint_id(name: &str) -> Option<OffsetAndEpoch> {
    let (offset, epoch) = name.strip_suffix(".checkpoint")?.split_once('-')?;
    Some(OffsetAndEpoch {
        offset: Offset(parse_fixed_width(offset, 20)?),
        epoch: Epoch(parse_fixed_width(epoch, 10)?),
    })
}

/// The file name of the finished snapshot `id`.
pub fn checkpoint_name(id: OffsetAndEpoch) -> String {
    format!("{:020}-{:010}.checkpoint", id.offset.0, id.epoch.0)
}

fn parse_fixed_width<T: std::str::FromStr>(digits: &str, width: usize) -> Option<T> {
    let is_number = digits.len() == width && digits.bytes().all(|byte| byte.is_ascii_digit());
    if is_number { digits.parse().ok() } else { None }
}

fn is_leftover(name: &str) -> bool {
    let is_numbered = name
        .get(..20)
        .is_some_and(|prefix| prefix.bytes().all(|byte| byte.is_ascii_digit()));
    (is_numbered && (name.ends_with(".checkpoint.part") || name.ends_with(".deleted")))
        || name
            .strip_suffix(".tmp")
            .is_some_and(|name| STATE_FILES.contains(&name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_java_leaves_are_sorted_by_kind() {
        let dir = tempfile::tempdir().unwrap();
        for name in [
            "00000000000000000000.log",
            "00000000000000000000.index",
            "00000000000000000000.timeindex",
            "00000000000000000029.index",
            "00000000000000000029.snapshot",
            "00000000000000000000-0000000000.checkpoint",
            "00000000000000000773-0000000005.checkpoint",
            "00000000000000000780-0000000005-1234.checkpoint.part",
            "00000000000000000700-0000000005.checkpoint.deleted",
            "00000000000000000000.log.deleted",
            "quorum-state.tmp",
            "leader-epoch-checkpoint",
            "quorum-state",
            "partition.metadata",
            "kraftd-commit",
            "lost+found",
            "note.deleted",
            "123.log",
            "0000000000000000000x.log",
            "99999999999999999999.log",
        ] {
            std::fs::write(dir.path().join(name), b"").unwrap();
        }
        let listing = list(dir.path()).unwrap();
        assert_eq!(Vec::from_iter(listing.segment_bases), [Offset(0)]);
        assert_eq!(
            Vec::from_iter(listing.producer_snapshot_offsets),
            [Offset(29)]
        );
        let newest = listing.checkpoints.last().copied().unwrap();
        assert_eq!((newest.offset, newest.epoch), (Offset(773), Epoch(5)));
        assert_eq!(listing.checkpoints.len(), 2);
        assert_eq!(
            listing.companion_files.len(),
            4,
            "{:?}",
            listing.companion_files
        );
        assert_eq!(listing.leftovers.len(), 5, "{:?}", listing.leftovers);
        assert_eq!(
            listing.unknown_files.len(),
            5,
            "{:?}",
            listing.unknown_files
        );
        assert_eq!(
            checkpoint_name(newest),
            "00000000000000000773-0000000005.checkpoint"
        );
        assert!(
            list(&dir.path().join("missing"))
                .unwrap()
                .segment_bases
                .is_empty()
        );
    }
}

//! Checks that a log directory has both `meta.properties` and the metadata, as `format` leaves it.
//!
//! `kafka-storage format` and `kraftd format` write a controller's bootstrap records. Kafka 3.9 to
//! 4.3 write them to `bootstrap.checkpoint` in the metadata log directory. Kafka 4.4 and kraftd
//! write them to the checkpoint with offset 0 and epoch 0 in the partition's directory (KIP-1170).
//! A formatted directory without either file, without a log and without a later checkpoint has lost
//! its metadata: a volume is not mounted, or the directory was deleted or emptied. Only other
//! voters can replace that metadata.

use std::path::{Path, PathBuf};

use kraftd_core::types::OffsetAndEpoch;
use kraftd_core::types::ids::base64url;

use crate::fault::{FaultKind, Result, StorageFault};
use crate::formats::commit_file::{self, COMMIT_FILE};
use crate::formats::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use crate::fs::{self, atomic};
use crate::listing::PARTITION_DIR;
use crate::misplaced::{self, is_formatted};
use crate::reader::Source;
use crate::snapshot::bootstrap::BOOTSTRAP_FILE;

/// Checks a log directory that has no `meta.properties`, before it is formatted. Fails if the
/// directory already contains metadata, unless that metadata belongs to the cluster `cluster_id`.
pub fn check_unformatted(root: &Path, cluster_id: Option<&str>) -> Result<()> {
    let partition_dir = root.join(PARTITION_DIR);
    if !Source::open_partition(&partition_dir)?.has_records() {
        return Ok(());
    }
    // An unreadable `kraftd-commit` counts as missing: the cluster id is then unknown.
    let mark = commit_file::read(&partition_dir.join(COMMIT_FILE)).unwrap_or_default();
    let stored_id = mark.map(|mark| mark.cluster_id);
    if stored_id.is_some() && stored_id.as_deref() == cluster_id {
        return Ok(());
    }

    let cluster_text = stored_id.map_or_else(
        || "a cluster with an unknown id".to_owned(),
        |id| format!("the cluster {id}"),
    );
    let mismatch_text = cluster_id.map_or_else(String::new, |id| format!(" and not of {id}"));
    let path = root.join(META_PROPERTIES_FILE);
    let partition = partition_dir.display();
    let message = format!(
        "{} is missing, but {partition} contains metadata of {cluster_text}{mismatch_text}: put \
         the file back from a backup, or run `kraftd format -g` with the id of that cluster. To \
         start with an empty directory, move {partition} away first.",
        path.display()
    );
    Err(StorageFault::new(FaultKind::Identity, &path, message))
}

/// Checks each configured directory in which the node would start empty. Fails if a formatted log
/// directory lies inside or directly above it, because the config then probably names the wrong
/// level (`misplaced::check`).
///
/// # Errors
/// For the first directory whose data may be in its parent or in a subdirectory.
pub fn check_placement(metadata_log_dir: &Path, log_dirs: &[PathBuf]) -> Result<()> {
    let log_dir_paths = log_dirs.iter().map(PathBuf::as_path);
    let all_dirs = Vec::from_iter([metadata_log_dir].into_iter().chain(log_dir_paths));
    let log = Source::open_partition(&metadata_log_dir.join(PARTITION_DIR));
    let has_no_records = log.is_ok_and(|log| !log.has_records());

    let mut empty_dirs = (all_dirs.iter())
        .filter(|dir| !is_formatted(dir) || has_no_records && **dir == metadata_log_dir);
    empty_dirs.try_for_each(|dir| misplaced::check(dir, &all_dirs))
}

/// The path of an empty marker file. The file shows that a node has already started on a directory
/// with `bootstrap.checkpoint`. Its name contains the directory id, so an old marker is ignored
/// after the directory is formatted again.
fn started_marker_path(root: &Path) -> Option<PathBuf> {
    let meta = MetaProperties::read(&root.join(META_PROPERTIES_FILE)).ok()??;
    Some(root.join(format!(".kraftd-started-{}", base64url(meta.directory_id?))))
}

/// Creates the `.kraftd-started-*` marker file if the directory has `bootstrap.checkpoint`. Call
/// this once the directory has a log. From then on, a missing log counts as lost metadata rather
/// than as a freshly formatted node.
pub(crate) fn mark_started(root: &Path) -> Result<()> {
    match started_marker_path(root) {
        Some(marker_path)
            if fs::exists(&root.join(BOOTSTRAP_FILE)) && !fs::exists(&marker_path) =>
        {
            atomic::replace(&marker_path, b"")
        }
        _ => Ok(()),
    }
}

/// Refuses the log directory of a broker in ZooKeeper mode. It never had KRaft metadata and may
/// hold messages, so the usual advice to restore a backup or to remove its data would be wrong.
///
/// # Errors
/// `Identity` if `meta.properties` has version 0 and a `broker.id`, and there is no metadata.
pub fn check_not_of_zookeeper(root: &Path) -> Result<()> {
    // Other checks report a file that cannot be read.
    let path = root.join(META_PROPERTIES_FILE);
    let Ok(Some(MetaProperties {
        version: 0,
        node_id: Some(broker_id),
        ..
    })) = MetaProperties::read(&path)
    else {
        return Ok(());
    };

    // A node that has migrated to KRaft can still have version 0.
    if fs::exists(&root.join(PARTITION_DIR)) || fs::exists(&root.join(BOOTSTRAP_FILE)) {
        return Ok(());
    }

    let message = format!(
        "{} is a log directory of broker {broker_id} from ZooKeeper mode: its \
         {META_PROPERTIES_FILE} has version 0, and it has no KRaft metadata",
        root.display()
    );
    Err(StorageFault::new(FaultKind::Identity, &path, message).with_help(
        "leave it to that broker, and give the controller an empty directory of its own. Only the \
         Java controller of Kafka 3.9 can migrate a cluster from ZooKeeper.",
    ))
}

/// Refuses a formatted log directory without metadata.
///
/// # Errors
/// `Missing` when there is neither a log nor a checkpoint nor `bootstrap.checkpoint`, and any error
/// of [`check_not_of_zookeeper`].
pub(crate) fn check_metadata(root: &Path) -> Result<()> {
    check_not_of_zookeeper(root)?;

    let partition_dir = root.join(PARTITION_DIR);
    let source = Source::open_partition(&partition_dir)?;

    // A crash can leave an empty bootstrap snapshot, which holds no metadata.
    let mut checkpoints = source.checkpoints.iter();
    let has_checkpoint =
        checkpoints.any(|file| file.id() != Some(OffsetAndEpoch::BOOTSTRAP) || file.bytes > 0);
    if !source.listing.segment_bases.is_empty() || has_checkpoint {
        return Ok(());
    }

    // Releases up to 4.3 can format a node with nothing but `bootstrap.checkpoint`.
    if fs::exists(&root.join(BOOTSTRAP_FILE))
        && !started_marker_path(root).is_some_and(|marker_path| fs::exists(&marker_path))
    {
        return Ok(());
    }

    let problem = if fs::exists(&partition_dir) {
        "has no log segment (*.log) and no checkpoint (*.checkpoint)"
    } else {
        "is missing"
    };
    let help = "Mount it, or restore it from a backup. If the config lists other controllers, the \
        next start fetches the metadata from them.";
    let what = format!(
        "{} {problem}, although {} shows that this node was formatted: the metadata and this \
         node's vote are lost",
        partition_dir.display(),
        root.join(META_PROPERTIES_FILE).display()
    );
    let fault = StorageFault::without_full_stop(FaultKind::Missing, &partition_dir, &what);
    Err(fault.with_help_sentence(help))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::snapshot;
    use crate::tests::fixture;

    #[test]
    fn only_foreign_directories_one_level_off_are_refused() {
        // The formatted directories, the node's own ones, and the start of the refusal.
        for (formatted, own, expected) in [
            ("", "a", ""),
            ("b", "a", ""),
            ("a/node-4", "a", "/a contains the log directory /a/node-4;"),
            (
                "a a/node-4",
                "a",
                "/a contains the log directory /a/node-4;",
            ),
            (
                "a/n/4 a/n/5",
                "a",
                "/a contains the log directory /a/n/4 and others;",
            ),
            ("a b/old", "a b", "/b contains the log directory /b/old;"),
            ("a", "a/data", "/a/data lies inside the log directory /a;"),
            ("a a/data", "a/data", ""),
            ("a", "a/meta a", ""),
            ("a/meta", "a/meta a", ""),
        ] {
            let root = tempfile::tempdir().unwrap();
            let paths = |names: &str| {
                Vec::from_iter(names.split_whitespace().map(|name| root.path().join(name)))
            };
            for dir in paths(formatted) {
                fs::create_dir_all(&dir).unwrap();
                fs::write(dir.join(META_PROPERTIES_FILE), "").unwrap();
            }
            let fault = check_placement(&paths(own)[0], &paths(own)).err();
            let text = fault.map(|fault| fault.to_string()).unwrap_or_default();
            let text = text.replace(root.path().to_str().unwrap(), "");
            let start = text.split_inclusive(';').next().unwrap_or_default();
            assert_eq!(start, expected, "{formatted} for {own}");
        }
    }

    #[test]
    fn metadata_without_meta_properties_is_not_formatted() {
        let dir = fixture("4.4.0/lived/dynamic-stopped");
        fs::remove_file(dir.path().join(META_PROPERTIES_FILE)).unwrap();
        for wanted in [None, Some("other")] {
            let fault = check_unformatted(dir.path(), wanted).unwrap_err();
            assert_eq!(fault.kind, FaultKind::Identity);
            assert!(fault.to_string().contains("put the file back"), "{fault}");
            assert!(fault.to_string().contains("with an unknown id"), "{fault}");
        }
        let mark = commit_file::CommitMark {
            sequence: 1,
            cluster_id: "mine".to_owned(),
            commit: OffsetAndEpoch::default(),
        };
        let path = dir.path().join(PARTITION_DIR).join(COMMIT_FILE);
        drop(commit_file::CommitFile::open(&path, mark).unwrap());
        let fault = check_unformatted(dir.path(), Some("other")).unwrap_err();
        let words = "of the cluster mine and not of other";
        assert!(fault.to_string().contains(words), "{fault}");
        assert!(check_unformatted(dir.path(), None).is_err());
        check_unformatted(dir.path(), Some("mine")).unwrap();
        // An interrupted format can be repeated.
        for name in ["4.4.0/formatted/standalone", "4.3.1/formatted/standalone"] {
            check_unformatted(fixture(name).path(), Some("other")).unwrap();
        }
    }

    #[test]
    fn formatted_directory_without_metadata_is_refused() {
        for version in ["3.9.2", "4.0.2", "4.1.2", "4.2.1", "4.3.1", "4.4.0"] {
            for kind in ["static-voters", "standalone", "initial-controllers"] {
                let dir = fixture(&format!("{version}/formatted/{kind}"));
                check_metadata(dir.path()).unwrap();
                let partition = dir.path().join(PARTITION_DIR);
                if partition.exists() {
                    fs::remove_dir_all(&partition).unwrap();
                }
                // Up to 4.3, `format` leaves only this for a static quorum.
                assert_eq!(check_metadata(dir.path()).is_ok(), version != "4.4.0");
                mark_started(dir.path()).unwrap();
                let fault = check_metadata(dir.path()).unwrap_err();
                assert_eq!(fault.kind, FaultKind::Missing);
                assert!(fault.to_string().contains("is missing"), "{fault}");
                fs::create_dir(&partition).unwrap();
                // A new volume has a directory, a crash can leave an empty checkpoint.
                fs::create_dir(partition.join("lost+found")).unwrap();
                let zero = snapshot::path(&partition, OffsetAndEpoch::BOOTSTRAP);
                fs::write(zero, b"").unwrap();
                let fault = check_metadata(dir.path()).unwrap_err();
                assert!(fault.to_string().contains("no log segment"), "{fault}");
                assert!(fault.to_string().contains("Mount it"), "{fault}");
            }
        }
    }
}

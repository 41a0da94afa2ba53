//! Opens a node's log directories at a start, with the Java controller's checks in the same order.
//!
//! It checks `meta.properties` of all directories, takes the locks, and then checks the log and the
//! bootstrap records. All checks come before the first change, so a refused start leaves the
//! directories unchanged. The one exception is the repair of a damaged log, which comes before the
//! last checks.

use std::path::{Path, PathBuf};

use kraftd_core::disk::{Completion, Recovered};
use kraftd_core::types::ids::{base64url, is_reserved};
use kraftd_core::types::{NodeId, Uuid};
use tracing::{info, warn};

use super::fault::{FaultKind, IoContext as _, Result, StorageFault};
use super::formats::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use super::fs::{self, lock::DirLock};
pub use super::listing::PARTITION_DIR;
use super::recovery::{OpenOptions, RecoveryPlan, RepairOptions, presence};
use super::snapshot::bootstrap::{self, Bootstrap};
use super::store::Store;
use super::threads::Disk;

/// The config for opening a node's log directories.
#[derive(Clone, Debug)]
pub struct DirectoryOptions {
    pub node_id: NodeId,
    pub log_dirs: Vec<PathBuf>,
    /// `metadata.log.dir`, which defaults to the first of `log_dirs`.
    pub metadata_log_dir: PathBuf,
    /// The path of `server.properties`, for the `kraftd format` command that an error message
    /// suggests.
    pub config_file: Option<PathBuf>,
    pub segment_bytes: u64,
    pub segment_ms: i64,
    pub snapshot_delete_delay_ms: u64,
    pub repair: RepairOptions,
}

/// A node's log directories after they were checked, locked and recovered.
#[derive(Debug)]
pub struct OpenedDirectories<D = Disk> {
    pub cluster_id: String,
    /// The directory id of the metadata log directory, which identifies this node in the voter set.
    pub directory_id: Uuid,
    /// Each usable log directory with its id.
    pub log_dirs: Vec<(PathBuf, Uuid)>,
    /// The bootstrap records that `format` wrote for the cluster's first controller.
    pub bootstrap: Bootstrap,
    pub disk: D,
    /// The election state, log and snapshots that were on the disk at the start.
    pub recovered: Recovered,
}

/// Opens the directories like [`open_store`], and starts the disk threads.
///
/// # Errors
/// When [`open_store`] fails, or a thread cannot be started.
pub fn open(
    options: &DirectoryOptions,
    on_completion: impl FnMut(Completion) + Send + 'static,
) -> Result<OpenedDirectories> {
    let directories = open_store(options)?;
    Ok(OpenedDirectories {
        cluster_id: directories.cluster_id,
        directory_id: directories.directory_id,
        log_dirs: directories.log_dirs,
        bootstrap: directories.bootstrap,
        disk: Disk::start(directories.disk, on_completion)?,
        recovered: directories.recovered,
    })
}

/// Checks and locks all log directories, recovers the metadata partition, and opens its log.
///
/// # Errors
/// The first reason why the node cannot start. The directories are then unchanged, unless the file
/// system failed during a repair.
pub fn open_store(options: &DirectoryOptions) -> Result<OpenedDirectories<Store>> {
    let mut checked_dirs = check_directories(options)?;
    let locks = checked_dirs
        .dirs
        .iter()
        .map(|(dir, _)| DirLock::acquire(dir))
        .collect::<Result<Vec<_>>>()?;

    let partition_options = OpenOptions {
        dir: options.metadata_log_dir.join(PARTITION_DIR),
        node_id: Some(options.node_id),
        cluster_id: checked_dirs.cluster_id.clone(),
        segment_bytes: options.segment_bytes,
        segment_ms: options.segment_ms,
        snapshot_delete_delay_ms: options.snapshot_delete_delay_ms,
        repair: options.repair,
    };
    let metadata_presence = presence::check_metadata(&options.metadata_log_dir);
    let is_metadata_missing =
        metadata_presence.is_err_and(|fault| fault.kind == FaultKind::Missing);
    let plan = partition_options.plan(is_metadata_missing)?;

    // Refuse missing metadata only after `plan` has run. If the node was part of a quorum, `plan`
    // fails with a more specific error.
    presence::check_metadata(&options.metadata_log_dir)?;
    let bootstrap = bootstrap::load(&options.metadata_log_dir)?;
    check_voter_directory(options, &checked_dirs, &plan)?;

    // All checks have passed, so the directories may be changed.
    let log_dirs = assign_directory_ids(&mut checked_dirs.dirs)?;
    let directory_id = log_dirs
        .iter()
        .find(|(dir, _)| *dir == options.metadata_log_dir)
        .map_or(Uuid::nil(), |(_, id)| *id);
    let (disk, recovered) = Store::open(&partition_options, plan, locks)?;
    presence::mark_started(&options.metadata_log_dir)?;

    // Kafka and kraftd 0.8.0 leave these readable by all, and they hold SCRAM keys and passwords.
    fs::close_to_others(&partition_options.dir);
    fs::close_to_others(&options.metadata_log_dir.join(bootstrap::BOOTSTRAP_FILE));

    Ok(OpenedDirectories {
        cluster_id: checked_dirs.cluster_id,
        directory_id,
        log_dirs,
        bootstrap,
        disk,
        recovered,
    })
}

/// The usable directories, whose `meta.properties` are consistent.
#[derive(Debug)]
struct CheckedDirectories {
    cluster_id: String,
    dirs: Vec<(PathBuf, MetaProperties)>,
}

/// Runs the checks that need no lock: all directories must be formatted, for this node and the same
/// cluster, and writable.
fn check_directories(options: &DirectoryOptions) -> Result<CheckedDirectories> {
    let mut formatted_dirs = Vec::new();
    let mut unformatted_dirs = Vec::new();
    for dir in all_dirs(options) {
        let is_log_dir = options.log_dirs.iter().any(|log_dir| log_dir == dir);
        let config_name = if is_log_dir {
            "log.dirs (or log.dir)"
        } else {
            "metadata.log.dir"
        };
        match MetaProperties::read_from_log_dir(dir, config_name) {
            Ok(Some(meta)) => formatted_dirs.push((dir.to_path_buf(), meta)),
            Ok(None) => unformatted_dirs.push(dir),
            Err(fault) if dir == options.metadata_log_dir => return Err(fault),
            // Like the Java controller, start without an unreadable log directory, unless it is the
            // metadata log directory.
            Err(fault) => warn!("{fault} Starting without this log directory"),
        }
    }

    // Look for misplaced or existing data first. The errors below advise the user to format, which
    // would be wrong if the node already has data.
    presence::check_placement(&options.metadata_log_dir, &options.log_dirs)?;
    if unformatted_dirs.contains(&options.metadata_log_dir.as_path()) {
        presence::check_unformatted(&options.metadata_log_dir, None)?;
    }
    if formatted_dirs.is_empty() {
        let problem = "No readable meta.properties files found".to_owned();
        return Err(unformatted_fault(
            options,
            &options.metadata_log_dir,
            &problem,
        ));
    }

    let cluster_id = check_ids_consistent(options, &formatted_dirs)?;
    for (dir, _) in &formatted_dirs {
        if *dir != options.metadata_log_dir && fs::exists(&dir.join(PARTITION_DIR)) {
            let message = format!(
                "Found unexpected metadata location in data directory `{}` (the configured \
                 metadata directory is {}): set metadata.log.dir to where the metadata is, or \
                 remove the other copy.",
                dir.join(PARTITION_DIR).display(),
                options.metadata_log_dir.display()
            );
            return Err(StorageFault::new(FaultKind::Identity, dir, message));
        }
    }
    if let Some(dir) = unformatted_dirs.first() {
        let problem = format!("No `{META_PROPERTIES_FILE}` found in {}", dir.display());
        return Err(unformatted_fault(options, dir, &problem));
    }

    for (dir, _) in &formatted_dirs {
        check_writable(dir)?;
    }
    let partition_dir = options.metadata_log_dir.join(PARTITION_DIR);
    if fs::exists(&partition_dir) {
        if !fs::is_dir(&partition_dir) {
            let message = format!(
                "{} is a file instead of a directory: move it away and restore the directory from \
                 a backup.",
                partition_dir.display()
            );
            return Err(StorageFault::new(
                FaultKind::Damaged,
                &partition_dir,
                message,
            ));
        }
        check_writable(&partition_dir)?;
    }
    Ok(CheckedDirectories {
        cluster_id,
        dirs: formatted_dirs,
    })
}

/// The metadata log directory, followed by the other log directories, without duplicates.
fn all_dirs(options: &DirectoryOptions) -> Vec<&Path> {
    let mut dirs = vec![options.metadata_log_dir.as_path()];
    for dir in &options.log_dirs {
        if !dirs.contains(&dir.as_path()) {
            dirs.push(dir);
        }
    }
    dirs
}

/// Checks that all `meta.properties` have the same cluster id, this node's id, and distinct
/// directory ids. Returns the cluster id.
fn check_ids_consistent(
    options: &DirectoryOptions,
    formatted_dirs: &[(PathBuf, MetaProperties)],
) -> Result<String> {
    let refuse =
        |path: &Path, message: String| Err(StorageFault::new(FaultKind::Identity, path, message));

    let mut first_cluster_id_and_dir: Option<(&str, &Path)> = None;
    for (index, (dir, meta)) in formatted_dirs.iter().enumerate() {
        // A further log directory of this node has no metadata, also after a migration.
        if *dir == options.metadata_log_dir || meta.node_id != Some(options.node_id) {
            presence::check_not_of_zookeeper(dir)?;
        }

        let path = dir.join(META_PROPERTIES_FILE);
        let Some(id) = meta.cluster_id.as_deref() else {
            let line = "the line cluster.id= with the id of the cluster";
            return refuse(&path, missing_property_message("cluster.id", line, &path));
        };
        let (expected_id, first_dir) = *first_cluster_id_and_dir.get_or_insert((id, dir));
        if id != expected_id {
            return refuse(
                &path,
                format!(
                    "Invalid cluster.id in: {}. Expected {expected_id} (as in {}), but read {id}: \
                     these directories belong to two clusters.",
                    path.display(),
                    first_dir.join(META_PROPERTIES_FILE).display()
                ),
            );
        }

        match meta.node_id {
            Some(id) if id == options.node_id => {}
            Some(id) => return refuse(&path, node_id_mismatch_message(id, options.node_id, &path)),
            None => {
                let line = format!("the lines version=1 and node.id={}", options.node_id);
                return refuse(&path, missing_property_message("node.id", &line, &path));
            }
        }

        // A directory without an id gets one later, from `assign_directory_ids`.
        let Some(id) = meta.directory_id else {
            continue;
        };
        if is_reserved(id) {
            return refuse(
                &path,
                format!(
                    "Invalid reserved directory ID {} found in {}: restore the file from a backup.",
                    base64url(id),
                    path.display()
                ),
            );
        }
        if let Some((other_dir, _)) = formatted_dirs[..index]
            .iter()
            .find(|(_, meta)| meta.directory_id == Some(id))
        {
            return refuse(
                &path,
                format!(
                    "Duplicate directory ID {} found. It was the ID of {}, but also of {}: one of \
                     them is a copy; remove it.",
                    base64url(id),
                    other_dir.display(),
                    dir.display()
                ),
            );
        }
    }
    let (id, _) = first_cluster_id_and_dir.expect("at least one file was found");
    Ok(id.to_owned())
}

fn missing_property_message(key: &str, line: &str, path: &Path) -> String {
    format!(
        "{key} was not specified in {}: restore the file from a backup, or add {line}.",
        path.display()
    )
}

fn node_id_mismatch_message(stored: NodeId, configured: NodeId, path: &Path) -> String {
    format!(
        "Stored node id {stored} doesn't match previous node id {configured} in {}. If you moved \
         your data, make sure your configured node id matches (node.id={stored}). If you intend to \
         create a new node, you should remove all data in your data directories.",
        path.display()
    )
}

fn unformatted_fault(options: &DirectoryOptions, dir: &Path, problem: &str) -> StorageFault {
    let config_path = options
        .config_file
        .as_deref()
        .unwrap_or_else(|| Path::new("server.properties"));
    let message = format!(
        "{problem} (have you formatted the directory {}? Run `kraftd format -t CLUSTER_ID -c {}`. \
         If controller.quorum.voters is not set, add one of --standalone, --initial-controllers or \
         --no-initial-controllers. `kraftd random-uuid` makes a cluster id).",
        dir.display(),
        config_path.display()
    );
    StorageFault::new(FaultKind::NotFormatted, dir, message)
}

fn check_writable(dir: &Path) -> Result<()> {
    fs::check_writable(dir).context("write to", dir)
}

/// Refuses a metadata log directory without `directory.id` if the voter set lists this node with a
/// directory id. The start would assign a different id, and the node could never vote again.
fn check_voter_directory(
    options: &DirectoryOptions,
    checked_dirs: &CheckedDirectories,
    plan: &RecoveryPlan,
) -> Result<()> {
    let metadata_dir = checked_dirs
        .dirs
        .iter()
        .find(|(dir, _)| *dir == options.metadata_log_dir);
    let mut voters = plan.voters().unwrap_or_default().iter();
    let voter = voters.find(|voter| voter.key.id == options.node_id);
    let id = voter.map_or(Uuid::nil(), |voter| voter.key.directory);
    if id.is_nil() {
        return Ok(());
    }
    let Some((dir, meta)) = metadata_dir else {
        return Ok(());
    };
    if meta.directory_id.is_some() {
        return Ok(());
    }

    let path = dir.join(META_PROPERTIES_FILE);
    let id = base64url(id);
    let message = format!(
        "{} has no directory.id, but node {} is a voter with directory {id}: if this is the \
         voter's original directory, add the line directory.id={id} to the file.",
        path.display(),
        options.node_id,
    );
    Err(StorageFault::new(FaultKind::Identity, &path, message))
}

/// Writes a new id to each directory that an older release formatted without one. Returns all
/// directories with their ids.
fn assign_directory_ids(dirs: &mut [(PathBuf, MetaProperties)]) -> Result<Vec<(PathBuf, Uuid)>> {
    let mut ids = Vec::with_capacity(dirs.len());
    for (dir, meta) in dirs {
        let id = match meta.directory_id {
            Some(id) => id,
            None => {
                let id = fs::simulated_directory_id().unwrap_or_else(random_id);
                meta.directory_id = Some(id);
                let path = dir.join(META_PROPERTIES_FILE);
                info!(
                    "Adding directory.id={} to {}",
                    base64url(id),
                    path.display()
                );
                meta.write(&path)?;
                id
            }
        };
        ids.push((dir.clone(), id));
    }
    Ok(ids)
}

/// A random id as Kafka generates it: not reserved, and without a dash at the start of its text.
pub fn random_id() -> Uuid {
    loop {
        let id = Uuid::new_v4();
        if !is_reserved(id) && !base64url(id).starts_with('-') {
            return id;
        }
    }
}

//! Opens a node's log directories at a start, with the checks of Java in the same order.
//!
//! All checks come before the first change, so a refused start leaves the directories unchanged:
//! `meta.properties` of all directories, the locks, the log, the bootstrap records. Only the repair
//! of a damaged log comes before the last checks.

use std::path::{Path, PathBuf};

use kraftd_core::disk::{Completion, Recovered};
use kraftd_core::types::ids::{base64url, is_reserved};
use kraftd_core::types::{NodeId, Uuid};
use tracing::{info, warn};

use super::fault::{FaultKind, IoContext as _, Result, StorageFault};
use super::formats::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use super::fs::{self, lock::DirLock};
pub use super::listing::PARTITION_DIR;
use super::recovery::{OpenOptions, Plan, RepairOptions, presence};
use super::snapshot::bootstrap::{self, Bootstrap};
use super::store::Store;
use super::threads::Disk;

/// The settings for the directories.
#[derive(Clone, Debug)]
pub struct DirectoryOptions {
    pub node_id: NodeId,
    pub log_dirs: Vec<PathBuf>,
    /// `metadata.log.dir`, by default the first of them.
    pub metadata_log_dir: PathBuf,
    /// The configuration file, for the command in an error message.
    pub config_file: Option<PathBuf>,
    pub segment_bytes: u64,
    pub segment_ms: i64,
    pub snapshot_delete_delay_ms: u64,
    pub repair: RepairOptions,
}

/// The open directories of a node.
#[derive(Debug)]
pub struct Opened<D = Disk> {
    pub cluster_id: String,
    /// The id of the metadata log directory, which the voter set has for this node.
    pub directory_id: Uuid,
    /// Each usable log directory with its id.
    pub log_dirs: Vec<(PathBuf, Uuid)>,
    /// The records of `format` for the first controller.
    pub bootstrap: Bootstrap,
    pub disk: D,
    /// Its content at the start.
    pub recovered: Recovered,
}

/// [`open_store`], and starts the threads of the disk.
///
/// # Errors
/// Those of [`open_store`], and when a thread cannot be started.
pub fn open(
    options: &DirectoryOptions,
    on_completion: impl FnMut(Completion) + Send + 'static,
) -> Result<Opened> {
    let opened = open_store(options)?;
    Ok(Opened {
        cluster_id: opened.cluster_id,
        directory_id: opened.directory_id,
        log_dirs: opened.log_dirs,
        bootstrap: opened.bootstrap,
        disk: Disk::start(opened.disk, on_completion)?,
        recovered: opened.recovered,
    })
}

/// Checks, locks, recovers and opens everything.
///
/// # Errors
/// The first reason against a start. The directories are then unchanged, unless the file system
/// failed during a repair.
pub fn open_store(options: &DirectoryOptions) -> Result<Opened<Store>> {
    let mut checked = check(options)?;
    let locks = checked
        .dirs
        .iter()
        .map(|(dir, _)| DirLock::acquire(dir))
        .collect::<Result<Vec<_>>>()?;
    let partition = OpenOptions {
        dir: options.metadata_log_dir.join(PARTITION_DIR),
        node_id: Some(options.node_id),
        cluster_id: checked.cluster_id.clone(),
        segment_bytes: options.segment_bytes,
        segment_ms: options.segment_ms,
        snapshot_delete_delay_ms: options.snapshot_delete_delay_ms,
        repair: options.repair,
    };
    let presence = presence::check_metadata(&options.metadata_log_dir);
    let plan = partition.plan(presence.is_err_and(|it| it.kind == FaultKind::Missing))?;
    // After recovery, whose errors say more about a node that took part in a quorum.
    presence::check_metadata(&options.metadata_log_dir)?;
    let bootstrap = bootstrap::load(&options.metadata_log_dir)?;
    check_voter_directory(options, &checked, &plan)?;
    let log_dirs = give_ids(&mut checked.dirs)?;
    let directory_id = log_dirs
        .iter()
        .find(|(dir, _)| *dir == options.metadata_log_dir)
        .map_or(Uuid::nil(), |(_, id)| *id);
    let (disk, recovered) = Store::open(&partition, plan, locks)?;
    presence::mark_started(&options.metadata_log_dir)?;
    Ok(Opened {
        cluster_id: checked.cluster_id,
        directory_id,
        log_dirs,
        bootstrap,
        disk,
        recovered,
    })
}

/// The usable directories, whose `meta.properties` are consistent.
#[derive(Debug)]
struct Checked {
    cluster_id: String,
    dirs: Vec<(PathBuf, MetaProperties)>,
}

/// The checks that need no lock.
fn check(options: &DirectoryOptions) -> Result<Checked> {
    let mut found = Vec::new();
    let mut unformatted = Vec::new();
    for dir in all_dirs(options) {
        let key = match options.log_dirs.iter().any(|own| own == dir) {
            true => "log.dirs (or log.dir)",
            false => "metadata.log.dir",
        };
        match MetaProperties::of_directory(dir, key) {
            Ok(Some(meta)) => found.push((dir.to_path_buf(), meta)),
            Ok(None) => unformatted.push(dir),
            Err(fault) if dir == options.metadata_log_dir => return Err(fault),
            // Like Java, a node starts without a log directory that it does not need.
            Err(fault) => warn!("{fault} Starting without this log directory"),
        }
    }
    presence::check_placement(&options.metadata_log_dir, &options.log_dirs)?;
    if unformatted.contains(&options.metadata_log_dir.as_path()) {
        presence::check_unformatted(&options.metadata_log_dir, None)?;
    }
    if found.is_empty() {
        let what = "No readable meta.properties files found".to_owned();
        return Err(unformatted_fault(options, &options.metadata_log_dir, &what));
    }
    let cluster_id = check_agreement(options, &found)?;
    for (dir, _) in &found {
        if *dir != options.metadata_log_dir && fs::exists(&dir.join(PARTITION_DIR)) {
            let sentence = format!(
                "Found unexpected metadata location in data directory `{}` (the configured \
                 metadata directory is {}): set metadata.log.dir to where the metadata is, or \
                 remove the other copy.",
                dir.join(PARTITION_DIR).display(),
                options.metadata_log_dir.display()
            );
            return Err(StorageFault::new(FaultKind::Identity, dir, sentence));
        }
    }
    if let Some(dir) = unformatted.first() {
        let what = format!("No `{META_PROPERTIES_FILE}` found in {}", dir.display());
        return Err(unformatted_fault(options, dir, &what));
    }
    for (dir, _) in &found {
        check_writable(dir)?;
    }
    let partition = options.metadata_log_dir.join(PARTITION_DIR);
    if fs::exists(&partition) {
        if !fs::is_dir(&partition) {
            let sentence = format!(
                "{} is a file instead of a directory: move it away and restore the directory from \
                 a backup.",
                partition.display()
            );
            return Err(StorageFault::new(FaultKind::Damaged, &partition, sentence));
        }
        check_writable(&partition)?;
    }
    Ok(Checked {
        cluster_id,
        dirs: found,
    })
}

fn all_dirs(options: &DirectoryOptions) -> Vec<&Path> {
    let mut dirs = vec![options.metadata_log_dir.as_path()];
    for dir in &options.log_dirs {
        if !dirs.contains(&dir.as_path()) {
            dirs.push(dir);
        }
    }
    dirs
}

/// Checks that all files have the same cluster id, this node's id and different directory ids.
fn check_agreement(
    options: &DirectoryOptions,
    found: &[(PathBuf, MetaProperties)],
) -> Result<String> {
    let refuse =
        |path: &Path, sentence: String| Err(StorageFault::new(FaultKind::Identity, path, sentence));
    let mut cluster: Option<(&str, &Path)> = None;
    for (at, (dir, meta)) in found.iter().enumerate() {
        let path = dir.join(META_PROPERTIES_FILE);
        let Some(id) = meta.cluster_id.as_deref() else {
            let line = "the line cluster.id= with the id of the cluster";
            return refuse(&path, missing("cluster.id", line, &path));
        };
        let (expected, first) = *cluster.get_or_insert((id, dir));
        if id != expected {
            return refuse(
                &path,
                format!(
                    "Invalid cluster.id in: {}. Expected {expected} (as in {}), but read {id}: \
                     these directories belong to two clusters.",
                    path.display(),
                    first.join(META_PROPERTIES_FILE).display()
                ),
            );
        }
        match meta.node_id {
            Some(id) if id == options.node_id => {}
            Some(id) => return refuse(&path, other_node(id, options.node_id, &path)),
            None => {
                let line = format!("the lines version=1 and node.id={}", options.node_id);
                return refuse(&path, missing("node.id", &line, &path));
            }
        }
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
        if let Some((other, _)) = found[..at]
            .iter()
            .find(|(_, meta)| meta.directory_id == Some(id))
        {
            return refuse(
                &path,
                format!(
                    "Duplicate directory ID {} found. It was the ID of {}, but also of {}: one of \
                     them is a copy; remove it.",
                    base64url(id),
                    other.display(),
                    dir.display()
                ),
            );
        }
    }
    let (id, _) = cluster.expect("at least one file was found");
    Ok(id.to_owned())
}

fn missing(key: &str, line: &str, path: &Path) -> String {
    format!(
        "{key} was not specified in {}: restore the file from a backup, or add {line}.",
        path.display()
    )
}

fn other_node(stored: NodeId, configured: NodeId, path: &Path) -> String {
    format!(
        "Stored node id {stored} doesn't match previous node id {configured} in {}. If you moved \
         your data, make sure your configured node id matches (node.id={stored}). If you intend to \
         create a new node, you should remove all data in your data directories.",
        path.display()
    )
}

fn unformatted_fault(options: &DirectoryOptions, dir: &Path, what: &str) -> StorageFault {
    let config = options
        .config_file
        .as_deref()
        .unwrap_or_else(|| Path::new("server.properties"));
    let sentence = format!(
        "{what} (have you formatted the directory {}? Run `kraftd format -t CLUSTER_ID -c {}`. If \
         controller.quorum.voters is not set, add one of --standalone, --initial-controllers or \
         --no-initial-controllers. `kraftd random-uuid` makes a cluster id).",
        dir.display(),
        config.display()
    );
    StorageFault::new(FaultKind::NotFormatted, dir, sentence)
}

fn check_writable(dir: &Path) -> Result<()> {
    fs::check_writable(dir).context("write to", dir)
}

/// A voter whose directory lost its id would get a new one and could never vote again.
fn check_voter_directory(options: &DirectoryOptions, checked: &Checked, plan: &Plan) -> Result<()> {
    let own = checked
        .dirs
        .iter()
        .find(|(dir, _)| *dir == options.metadata_log_dir);
    let mut voters = plan.voters().unwrap_or_default().iter();
    let voter = voters.find(|voter| voter.key.id == options.node_id);
    let id = voter.map_or(Uuid::nil(), |voter| voter.key.directory);
    let Some((dir, meta)) = own.filter(|_| !id.is_nil()) else {
        return Ok(());
    };
    if meta.directory_id.is_some() {
        return Ok(());
    }
    let path = dir.join(META_PROPERTIES_FILE);
    let id = base64url(id);
    let sentence = format!(
        "{} has no directory.id, but node {} is a voter with directory {id}: if this is the \
         voter's original directory, add the line directory.id={id} to the file.",
        path.display(),
        options.node_id,
    );
    Err(StorageFault::new(FaultKind::Identity, &path, sentence))
}

/// Assigns ids to directories of a release without directory ids.
fn give_ids(dirs: &mut [(PathBuf, MetaProperties)]) -> Result<Vec<(PathBuf, Uuid)>> {
    let mut ids = Vec::with_capacity(dirs.len());
    for (dir, meta) in dirs {
        let id = match meta.directory_id {
            Some(id) => id,
            None => {
                let id = fs::mounted_id().unwrap_or_else(random_id);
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

/// A random id like Kafka's: not reserved, and without a dash at the start.
pub fn random_id() -> Uuid {
    loop {
        let id = Uuid::new_v4();
        if !is_reserved(id) && !base64url(id).starts_with('-') {
            return id;
        }
    }
}

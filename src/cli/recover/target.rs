//! The directory of `--to`. A run that fails or is killed leaves nothing there that blocks the next
//! run, or that a node could start from.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::Path;

use anyhow::{Context as _, bail};
use kraftd_storage::backup::files::create_private_dirs;
use kraftd_storage::formats::meta_properties::META_PROPERTIES_FILE;
use kraftd_storage::fs::atomic;

/// The subdirectory that has the files until all are written and verified. It is inside the target,
/// because the target may be a mount point, or the only place where the user can write.
const DRAFT_DIR: &str = ".kraftd-unfinished";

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

    // A freshly created file system contains `lost+found`, and still counts as empty.
    let is_empty = dir.read_dir().map(|entries| {
        let mut names = entries.flatten().map(|entry| entry.file_name());
        names.all(|name| name == "lost+found" || name == DRAFT_DIR)
    });
    match is_empty {
        Ok(false) => refuse("is not empty"),
        Err(error) if error.kind() != ErrorKind::NotFound => {
            refuse(&format!("cannot be read ({error})"))
        }
        _ => Ok(()),
    }
}

/// Lets `write` fill a draft directory, and then moves its content into `target`.
pub(super) fn fill_target(
    target: &Path,
    write: impl FnOnce(&Path) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let name = target.display();
    create_private_dirs(target, None)?;

    // The lock tells the draft of a running command from that of a killed one. NFS cannot lock a
    // directory, which is no reason to refuse a recovery.
    let lock = File::open(target).with_context(|| format!("cannot read {name}"))?;
    if matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) {
        bail!("another command is writing to {name}: pass another directory with --to");
    }
    check_target(target)?;

    let draft = target.join(DRAFT_DIR);
    remove_draft(&draft)?;
    let written = create_private_dirs(&draft, None)
        .map_err(anyhow::Error::from)
        .and_then(|()| write(&draft))
        .and_then(|()| move_into_target(&draft, target));

    // If the write and the cleanup both fail, report the error of the write. The next run removes
    // the draft anyway.
    let removed = remove_draft(&draft);
    written.and(removed)
}

fn remove_draft(draft: &Path) -> anyhow::Result<()> {
    match fs::remove_dir_all(draft) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result.with_context(|| format!("cannot delete {}", draft.display())),
    }
}

/// Moves the entries of `draft` into `target`, or after an error none of them.
fn move_into_target(draft: &Path, target: &Path) -> anyhow::Result<()> {
    let cannot_write = || format!("cannot write to {}", target.display());
    let names = draft.read_dir().and_then(|entries| {
        let names = entries.map(|entry| Ok(entry?.file_name()));
        names.collect::<io::Result<Vec<_>>>()
    });
    let mut names = names.with_context(cannot_write)?;

    // `meta.properties` marks a log directory as complete, so all else must be durable before it.
    names.sort_by_key(|name| name == META_PROPERTIES_FILE);
    let moved = names.iter().try_for_each(|name| {
        let path = target.join(name);
        fs::rename(draft.join(name), &path).with_context(cannot_write)?;
        anyhow::Ok(atomic::sync_parent(&path)?)
    });

    if moved.is_err() {
        for name in names.iter().rev() {
            // Move the entries back. That fails for each entry that was never moved, which is
            // harmless.
            let _ = fs::rename(target.join(name), draft.join(name));
        }
    }
    moved
}

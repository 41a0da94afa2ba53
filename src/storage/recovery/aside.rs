//! The subdirectories `damaged-N`, which keep the files that a repair replaces.
//!
//! A repair first saves the valid batches in a file named `OFFSET.repaired-N.deleted`, and only
//! then deletes the old files from the partition's directory. So a start that finds this file can
//! finish a repair that a crash interrupted.
//!
//! The name ends in `.deleted` so that the Java controller and an older kraftd delete the file when
//! they start. Otherwise a later start of this release would finish the old repair, and so destroy
//! the log that the other program has written since.

use std::path::{Path, PathBuf};

use kraftd_core::types::Offset;

use crate::fault::{IoContext as _, Result};
use crate::fs::{self, File, atomic};
use crate::listing::{DAMAGED_DIR_PREFIX, offset_in_name, sorted_names};
use crate::log::segment::log_path;

/// The part of `OFFSET.repaired-N.deleted` before the number of the repair.
const REPAIRED_PREFIX: &str = "repaired-";
/// The part of `OFFSET.repaired-N.deleted` after the number of the repair.
const DELETED_SUFFIX: &str = ".deleted";

pub(super) fn path(dir: &Path, number: u32) -> PathBuf {
    dir.join(format!("{DAMAGED_DIR_PREFIX}{number}"))
}

/// The lowest N for which `damaged-N` does not exist yet.
pub(super) fn first_unused_number(dir: &Path) -> u32 {
    let unused_number = (1..u32::MAX).find(|number| !fs::exists(&path(dir, *number)));
    unused_number.unwrap_or_default()
}

/// Creates the subdirectory `aside_dir` (a `damaged-N`, which the Java controller ignores), and
/// durably hard-links the files into it. A file that cannot be linked is copied.
pub(super) fn link_or_copy_into(aside_dir: &Path, files: &[PathBuf]) -> Result<()> {
    fs::create_dir(aside_dir).context("create directory", aside_dir)?;
    for file in files {
        let target = aside_dir.join(file.file_name().unwrap_or_default());
        let copy = |_| fs::copy(file, &target).and_then(|()| File::open(&target)?.sync_all());
        fs::hard_link(file, &target)
            .or_else(copy)
            .context("copy", file)?;
    }
    atomic::sync_dir(aside_dir)?;
    atomic::sync_parent(aside_dir)
}

/// Deletes the files that were saved in `damaged-{number}` from `dir`, and makes the durable file
/// `batches_path` the new segment with the base offset `base`.
pub(super) fn replace_with(
    dir: &Path,
    number: u32,
    batches_path: &Path,
    base: Offset,
) -> Result<()> {
    let pending_segment =
        log_path(dir, base).with_extension(format!("{REPAIRED_PREFIX}{number}{DELETED_SUFFIX}"));
    fs::rename(batches_path, &pending_segment).context("rename", batches_path)?;
    finish_replacement(dir)
}

/// Finishes a [`replace_with`] that has begun: deletes the originals of the files in `damaged-N`,
/// and renames the kept batches to a segment.
pub(super) fn finish_replacement(dir: &Path) -> Result<()> {
    let list_names = |dir: &Path| {
        if fs::is_dir(dir) {
            sorted_names(dir)
        } else {
            Ok(Vec::new())
        }
    };
    for name in list_names(dir)? {
        let Some((base, number)) = parse_pending_name(&name) else {
            continue;
        };

        // The order matters after a crash. The name of the file with the kept batches must be
        // durable before any old file is deleted, and the deletions must be durable before that
        // file becomes the log.
        atomic::sync_dir(dir)?;
        for replaced_name in list_names(&path(dir, number))? {
            atomic::remove(&dir.join(replaced_name))?;
        }
        atomic::sync_dir(dir)?;
        let pending_segment = dir.join(name);
        fs::rename(&pending_segment, &log_path(dir, base)).context("rename", &pending_segment)?;
    }
    Ok(())
}

/// The base offset and the number N in a name of the form `OFFSET.repaired-N.deleted`.
fn parse_pending_name(name: &str) -> Option<(Offset, u32)> {
    let (_, extension) = name.split_once('.')?;
    let number = extension
        .strip_prefix(REPAIRED_PREFIX)?
        .strip_suffix(DELETED_SUFFIX)?;
    Some((offset_in_name(name, extension)?, number.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::listing;

    #[test]
    fn kept_batches_are_a_leftover_for_a_program_that_cannot_finish_the_repair() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path();
        let (batches, obstacle) = (dir.join("batches"), dir.join("obstacle"));
        fs::write(&batches, b"kept").unwrap();
        // The deletion of a directory fails, which interrupts the repair.
        fs::create_dir(&obstacle).unwrap();
        fs::create_dir_all(&path(dir, 3).join("obstacle")).unwrap();
        replace_with(dir, 3, &batches, Offset(7)).unwrap_err();
        let leftovers = listing::list(dir).unwrap().leftovers;
        assert_eq!(leftovers.len(), 1);
        assert_eq!(fs::read(&leftovers[0]).unwrap(), b"kept");

        std::fs::remove_dir(obstacle).unwrap();
        finish_replacement(dir).unwrap();
        assert_eq!(fs::read(&log_path(dir, Offset(7))).unwrap(), b"kept");
    }
}

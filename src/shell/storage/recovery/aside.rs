//! The directories `damaged-N`, with the files that a repair replaces.
//!
//! The batches that it keeps wait in `OFFSET.repaired-N.deleted` while those files are deleted from
//! the partition's directory. So a start can finish a repair that a crash interrupted.
//!
//! Java and an older kraftd delete a file with such a name when they start. Otherwise a later start
//! would finish the repair, and replace the log that they have written since.

use std::path::{Path, PathBuf};

use kraftd_core::types::Offset;

use crate::storage::fault::{IoContext as _, Result};
use crate::storage::fs::{self, File, atomic};
use crate::storage::listing::{SET_ASIDE, names, numbered};
use crate::storage::log::segment::log_path;

/// The extension of the kept batches, before the number.
const REPAIRED: &str = "repaired-";
/// After the number.
const DELETED: &str = ".deleted";

pub(super) fn path(dir: &Path, number: u32) -> PathBuf {
    dir.join(format!("{SET_ASIDE}{number}"))
}

pub(super) fn free_number(dir: &Path) -> u32 {
    let free = (1..u32::MAX).find(|number| !fs::exists(&path(dir, *number)));
    free.unwrap_or_default()
}

/// Links or copies files into a new subdirectory, which Java ignores.
pub(super) fn keep_in(aside: &Path, files: &[PathBuf]) -> Result<()> {
    fs::create_dir(aside).context("create directory", aside)?;
    for file in files {
        let target = aside.join(file.file_name().unwrap_or_default());
        let copy = |_| fs::copy(file, &target).and_then(|()| File::open(&target)?.sync_all());
        fs::hard_link(file, &target)
            .or_else(copy)
            .context("copy", file)?;
    }
    atomic::sync_dir(aside)?;
    atomic::sync_parent(aside)
}

/// Replaces the files that are set aside under `number` with the durable file `batches`, which
/// becomes the segment at `base`.
pub(super) fn replace_with(dir: &Path, number: u32, batches: &Path, base: Offset) -> Result<()> {
    let waiting = log_path(dir, base).with_extension(format!("{REPAIRED}{number}{DELETED}"));
    fs::rename(batches, &waiting).context("rename", batches)?;
    finish(dir)
}

/// Finishes [`replace_with`], if it has begun.
pub(super) fn finish(dir: &Path) -> Result<()> {
    let list = |dir: &Path| match fs::is_dir(dir) {
        true => names(dir),
        false => Ok(Vec::new()),
    };
    for name in list(dir)? {
        let Some((base, number)) = parse(&name) else {
            continue;
        };
        atomic::sync_dir(dir)?;
        for old in list(&path(dir, number))? {
            atomic::remove(&dir.join(old))?;
        }
        atomic::sync_dir(dir)?;
        let waiting = dir.join(name);
        fs::rename(&waiting, &log_path(dir, base)).context("rename", &waiting)?;
    }
    Ok(())
}

fn parse(name: &str) -> Option<(Offset, u32)> {
    let (_, extension) = name.split_once('.')?;
    let number = extension.strip_prefix(REPAIRED)?.strip_suffix(DELETED)?;
    Some((numbered(name, extension)?, number.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::listing;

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
        finish(dir).unwrap();
        assert_eq!(fs::read(&log_path(dir, Offset(7))).unwrap(), b"kept");
    }
}

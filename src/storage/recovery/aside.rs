//! The directories `damaged-N`, with the files that a repair replaces.
//!
//! The batches that it keeps wait in `OFFSET.repaired-N` while those files are deleted from the
//! partition's directory. So a start can finish a repair that a crash interrupted.

use std::path::{Path, PathBuf};

use crate::storage::fault::{IoContext as _, Result};
use crate::storage::fs::{self, File, atomic};
use crate::storage::listing::{names, numbered};
use crate::storage::log::segment::log_path;
use crate::types::Offset;

/// The extension of the kept batches, before the number.
const REPAIRED: &str = "repaired-";

pub(super) fn path(dir: &Path, number: u32) -> PathBuf {
    dir.join(format!("damaged-{number}"))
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
    let waiting = log_path(dir, base).with_extension(format!("{REPAIRED}{number}"));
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
    let number = extension.strip_prefix(REPAIRED)?.parse().ok()?;
    Some((numbered(name, extension)?, number))
}

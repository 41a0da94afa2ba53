//! Replaces a node's `server.properties` in one step, and keeps the old one beside it.

use std::fs::Metadata;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};

use super::files::{Owner, create_private, free_name, write_private};
use crate::storage::fault::{IoContext as _, Result};
use crate::storage::fs::{self, atomic};
use crate::storage::listing::REPLACED;

/// The content of a node's new file.
pub struct NewFile {
    pub bytes: Vec<u8>,
    /// It has a secret that the present file lacks.
    pub has_new_secret: bool,
}

/// The new file of a node, beside the place that it will take. Dropping deletes it.
pub(super) struct Staged<'a> {
    temporary: PathBuf,
    place: &'a Path,
}

impl<'a> Staged<'a> {
    /// The file keeps the owner and the mode of the present one, unless every user could then read
    /// a new secret. Otherwise only the `owner` of the node can read it.
    pub(super) fn write(place: &'a Path, file: &NewFile, owner: Option<Owner>) -> Result<Self> {
        create_private(place.parent().unwrap_or(place), owner)?;
        let temporary = beside(place, "new-");
        let staged = Self { temporary, place };
        let is_public = |old: &Metadata| old.mode() & 0o004 != 0;
        let grant = || match fs::ownership(place) {
            Some(old) if !(file.has_new_secret && is_public(&old)) => {
                copy_access(&old, &staged.temporary)
            }
            _ => Owner::give(owner, &staged.temporary),
        };
        write_private(&staged.temporary, &file.bytes, grant)?;
        Ok(staged)
    }

    /// Returns the path of the old file. The caller makes the name of the new one durable.
    pub(super) fn finish(self) -> Result<Option<PathBuf>> {
        let place = self.place;
        let kept = fs::exists(place).then(|| beside(place, REPLACED));
        if let Some(copy) = &kept {
            let grant = || fs::ownership(place).map_or(Ok(()), |old| copy_access(&old, copy));
            write_private(copy, &fs::read(place).context("read", place)?, grant)?;
            atomic::sync_path(copy.parent().unwrap_or(copy))?;
        }
        fs::rename(&self.temporary, place).context("replace", place)?;
        Ok(kept)
    }
}

impl Drop for Staged<'_> {
    fn drop(&mut self) {
        // A finished one no longer has this name.
        let _ = fs::remove_file(&self.temporary);
    }
}

fn copy_access(from: &Metadata, to: &Path) -> Result<()> {
    // Only root can keep the user. Any other user is the one that runs the node.
    let _ = chown(to, Some(from.uid()), Some(from.gid()))
        .or_else(|_| chown(to, None, Some(from.gid())));
    fs::set_mode(to, from.mode() & 0o777).context("change the mode of", to)
}

/// A free name in the directory of `file`, such as `server.properties.replaced-1`.
fn beside(file: &Path, kind: &str) -> PathBuf {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    free_name(file.parent().unwrap_or(file), &format!("{name}.{kind}"))
}

//! Replaces a node's `server.properties` in one step, and keeps the old one beside it.

use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};

use kraftd_core::types::Failure;
use kraftd_shell::config::moved::NodeFile;
use kraftd_shell::storage::backup::replace::{Owner, create_private, free_name};
use kraftd_shell::storage::fs::atomic;
use kraftd_shell::storage::listing::REPLACED;

use super::node_files::write_private;

/// The new file of a node, beside the place that it will take. Dropping deletes it.
pub(super) struct Staged {
    temporary: PathBuf,
    /// Without links, so that a link keeps pointing to the file.
    place: PathBuf,
}

impl Staged {
    /// The file keeps the owner and the mode of the present one, unless every user could then read
    /// a new secret. Otherwise only the `owner` of the node can read it.
    pub(super) fn write(
        path: &Path,
        file: &NodeFile,
        present: Option<&NodeFile>,
        owner: Option<Owner>,
    ) -> Result<Self, Failure> {
        let place = path.canonicalize().or_else(|_| std::path::absolute(path));
        let place = place.map_err(|error| format!("{}: {error}", path.display()))?;
        create_private(place.parent().unwrap_or(&place), owner)?;
        let temporary = beside(&place, "new-");
        let staged = Self { temporary, place };
        write_private(&staged.temporary, &file.bytes())
            .map_err(|why| format!("{why}. If this user may not write there, run this as root"))?;
        let has_new_secret = present.is_some_and(|old| file.adds_secret_to(old));
        let is_public = |old: &Metadata| old.mode() & 0o004 != 0;
        match staged.place.metadata() {
            Ok(old) if !(has_new_secret && is_public(&old)) => copy_access(&old, &staged.temporary)
                .map_err(|error| format!("{}: {error}", staged.temporary.display()))?,
            _ => Owner::give(owner, &staged.temporary)?,
        }
        Ok(staged)
    }

    /// Returns what it has done.
    pub(super) fn finish(self) -> Result<String, Failure> {
        let (name, copy) = (self.place.display(), beside(&self.place, REPLACED));
        let old = self.place.metadata().ok();
        let keep = |old| fs::copy(&self.place, &copy).and_then(|_| copy_access(old, &copy));
        let kept = old.iter().try_for_each(keep);
        let renamed = kept.and_then(|()| fs::rename(&self.temporary, &self.place));
        renamed.map_err(|error| format!("cannot replace {name}: {error}"))?;
        atomic::sync_parent(&self.place)?;
        Ok(match old {
            Some(_) => format!("{name} is the new file. The old one is {}.", copy.display()),
            None => format!("{name} is the new file."),
        })
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        // A finished one no longer has this name.
        let _ = fs::remove_file(&self.temporary);
    }
}

fn copy_access(from: &Metadata, to: &Path) -> io::Result<()> {
    // Only root can keep the user. Any other user is the one that runs the node.
    let _ = chown(to, Some(from.uid()), Some(from.gid()))
        .or_else(|_| chown(to, None, Some(from.gid())));
    fs::set_permissions(to, Permissions::from_mode(from.mode() & 0o777))
}

/// A free name in the directory of `file`, such as `server.properties.replaced-1`.
fn beside(file: &Path, kind: &str) -> PathBuf {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    free_name(file.parent().unwrap_or(file), &format!("{name}.{kind}"))
}

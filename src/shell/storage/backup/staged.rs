//! Replaces a node's `server.properties` in one step, and keeps the old one beside it.

use std::fs::Metadata;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};

use rustix::fs::{XattrFlags, getxattr, removexattr, setxattr};

use super::files::{Owner, create_private, free_name, write_private};
use crate::storage::fault::{IoContext as _, Result};
use crate::storage::fs::{self, atomic};
use crate::storage::listing::REPLACED;

/// The ends of the names of the new file, and of the copy of the old one, until they are complete.
const NEW: &str = "kraftd-new";
const OLD: &str = "kraftd-old";

const POSIX_ACL: &str = "system.posix_acl_access";
/// Further attributes that decide who may read a file.
const LABELS: [&str; 2] = ["system.nfs4_acl", "security.selinux"];
/// Linux's limit for the value of an attribute.
const ATTRIBUTE_BYTES_MAX: usize = 65_536;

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
    /// The file keeps the owner, mode and ACL of the present one, unless every user could then read
    /// a new secret. Otherwise only the `owner` of the node can read it.
    pub(super) fn write(place: &'a Path, file: &NewFile, owner: Option<Owner>) -> Result<Self> {
        create_private(place.parent().unwrap_or(place), owner)?;
        let temporary = place.with_added_extension(NEW);
        let staged = Self { temporary, place };
        let is_public = |old: &Metadata| old.mode() & 0o004 != 0;
        let grant = || match fs::ownership(place) {
            Some(old) if !(file.has_new_secret && is_public(&old)) => {
                copy_access(place, &old, &staged.temporary)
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
            let (part, old) = (place.with_added_extension(OLD), fs::ownership(place));
            let grant = || old.map_or(Ok(()), |old| copy_access(place, &old, &part));
            write_private(&part, &fs::read(place).context("read", place)?, grant)?;
            fs::rename(&part, copy).context("rename", &part)?;
            atomic::sync_path(copy.parent().unwrap_or(copy))?;
        }
        fs::rename(&self.temporary, place).context("replace", place)?;
        Ok(kept)
    }
}

impl Drop for Staged<'_> {
    fn drop(&mut self) {
        remove_temporaries(self.place);
    }
}

/// Deletes what an unfinished replacement of `place` has left. The caller has locked the node.
pub(super) fn remove_temporaries(place: &Path) {
    for end in [NEW, OLD] {
        // A file that stays is harmless, or makes the next write fail.
        let _ = fs::remove_file(&place.with_added_extension(end));
    }
}

fn copy_access(source: &Path, from: &Metadata, to: &Path) -> Result<()> {
    // Only root can keep the user. Any other user is the one that runs the node.
    let _ = chown(to, Some(from.uid()), Some(from.gid()))
        .or_else(|_| chown(to, None, Some(from.gid())));
    // With an ACL, the group's bits of the mode are its mask. Alone, they would grant too much.
    match attribute(source, POSIX_ACL) {
        Some(acl) => {
            setxattr(to, POSIX_ACL, &acl, XattrFlags::empty()).context("set the ACL of", to)?;
        }
        None if attribute(to, POSIX_ACL).is_some() => {
            removexattr(to, POSIX_ACL).context("remove the inherited ACL of", to)?;
        }
        None => {}
    }
    fs::set_mode(to, from.mode() & 0o777).context("change the mode of", to)?;
    for name in LABELS {
        if let Some(value) = attribute(source, name) {
            // Many file systems show a value that no user may set.
            let _ = setxattr(to, name, &value, XattrFlags::empty());
        }
    }
    Ok(())
}

fn attribute(path: &Path, name: &str) -> Option<Vec<u8>> {
    let mut value = vec![0_u8; ATTRIBUTE_BYTES_MAX];
    let length = getxattr(path, name, value.as_mut_slice()).ok()?;
    value.truncate(length);
    Some(value)
}

/// A free name in the directory of `file`, such as `server.properties.replaced-1`.
fn beside(file: &Path, kind: &str) -> PathBuf {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    free_name(file.parent().unwrap_or(file), &format!("{name}.{kind}"))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    /// The owner may read and write, the user who runs the test may read, and the group may not.
    fn acl() -> Vec<u8> {
        let (user, no_id) = (rustix::process::geteuid().as_raw(), u32::MAX);
        let entries: [(u8, u8, u32); 5] = [
            (0x01, 6, no_id),
            (0x02, 4, user),
            (0x04, 0, no_id),
            (0x10, 4, no_id),
            (0x20, 0, no_id),
        ];
        let mut bytes = vec![2, 0, 0, 0];
        for (tag, rights, id) in entries {
            bytes.extend([tag, 0, rights, 0]);
            bytes.extend(id.to_le_bytes());
        }
        bytes
    }

    #[test]
    fn both_files_get_the_acl_of_the_old_one_and_no_other() {
        for has_own in [true, false] {
            let dir = tempfile::tempdir().unwrap();
            let place = dir.path().join("server.properties");
            fs::write(&place, b"old").unwrap();
            let (path, name) = match has_own {
                true => (place.as_path(), POSIX_ACL),
                false => (dir.path(), "system.posix_acl_default"),
            };
            match setxattr(path, name, &acl(), XattrFlags::empty()) {
                Err(rustix::io::Errno::NOTSUP) => return,
                result => result.unwrap(),
            }
            let new = NewFile {
                bytes: b"new".to_vec(),
                has_new_secret: false,
            };
            let kept = Staged::write(&place, &new, None).unwrap().finish().unwrap();
            for file in [place, kept.unwrap()] {
                assert_eq!(attribute(&file, POSIX_ACL), has_own.then(acl));
            }
        }
    }
}

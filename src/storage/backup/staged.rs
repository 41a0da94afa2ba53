//! Replaces a node's `server.properties` atomically, and keeps a copy of the old one beside it.

use std::fs::Metadata;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};

use rustix::fs::{XattrFlags, getxattr, removexattr, setxattr};

use super::files::{Owner, create_private_dirs, unused_path, write_private};
use crate::fault::{IoContext as _, Result};
use crate::fs::{self, atomic};
use crate::listing::REPLACED_DIR_PREFIX;

/// The extension of the new file until it is renamed into place.
const NEW_EXTENSION: &str = "kraftd-new";
/// The extension of the old file's copy until it is complete.
const OLD_EXTENSION: &str = "kraftd-old";

const POSIX_ACL: &str = "system.posix_acl_access";
/// The extended attributes, besides the POSIX ACL, that decide who may read a file.
const ACCESS_ATTRIBUTES: [&str; 2] = ["system.nfs4_acl", "security.selinux"];
/// Linux's size limit for the value of an extended attribute.
const ATTRIBUTE_BYTES_MAX: usize = 65_536;

/// The content of a node's new `server.properties`.
pub struct NewConfigFile {
    pub bytes: Vec<u8>,
    /// Whether the new file has a secret that the current one lacks.
    pub has_new_secret: bool,
}

/// A new `server.properties` that is written under a temporary name, beside the file that it will
/// replace. Dropping this value deletes the temporary file.
pub(super) struct StagedConfig<'a> {
    temporary_path: PathBuf,
    target: &'a Path,
}

impl<'a> StagedConfig<'a> {
    /// Writes the new file under its temporary name. It gets the owner, mode and ACL of the current
    /// file. If there is none, or if every user could then read a new secret, only the node's
    /// `owner` can read it.
    pub(super) fn write(
        target: &'a Path,
        file: &NewConfigFile,
        owner: Option<Owner>,
    ) -> Result<Self> {
        create_private_dirs(target.parent().unwrap_or(target), owner)?;
        let temporary = target.with_added_extension(NEW_EXTENSION);
        let staged_config = Self {
            temporary_path: temporary,
            target,
        };

        let is_world_readable = |old_metadata: &Metadata| old_metadata.mode() & 0o004 != 0;
        let grant_access = || match fs::ownership(target) {
            Some(old_metadata) if !(file.has_new_secret && is_world_readable(&old_metadata)) => {
                copy_access(target, &old_metadata, &staged_config.temporary_path)
            }
            _ => Owner::chown_if_root(owner, &staged_config.temporary_path),
        };
        write_private(&staged_config.temporary_path, &file.bytes, grant_access)?;
        Ok(staged_config)
    }

    /// Keeps a copy of the current file, and renames the new one into place. Returns the path of
    /// the copy. The caller must fsync the directory.
    pub(super) fn finish(self) -> Result<Option<PathBuf>> {
        let target = self.target;
        let kept_copy = fs::exists(target).then(|| unused_name_beside(target, REPLACED_DIR_PREFIX));
        if let Some(copy) = &kept_copy {
            let unfinished_copy = target.with_added_extension(OLD_EXTENSION);
            let old_metadata = fs::ownership(target);
            let grant_access = || {
                old_metadata.map_or(Ok(()), |old_metadata| {
                    copy_access(target, &old_metadata, &unfinished_copy)
                })
            };
            write_private(
                &unfinished_copy,
                &fs::read(target).context("read", target)?,
                grant_access,
            )?;
            fs::rename(&unfinished_copy, copy).context("rename", &unfinished_copy)?;
            atomic::sync_path(copy.parent().unwrap_or(copy))?;
        }

        fs::rename(&self.temporary_path, target).context("replace", target)?;
        Ok(kept_copy)
    }
}

impl Drop for StagedConfig<'_> {
    fn drop(&mut self) {
        remove_temporaries(self.target);
    }
}

/// Deletes the temporary files that an unfinished replacement of `target` has left. The caller must
/// hold the node's lock.
pub(super) fn remove_temporaries(target: &Path) {
    for extension in [NEW_EXTENSION, OLD_EXTENSION] {
        // Ignore errors: a leftover file is harmless, and a write that needs its name reports the
        // problem.
        let _ = fs::remove_file(&target.with_added_extension(extension));
    }
}

/// Gives the file `to` the owner, ACL and mode of `source`.
fn copy_access(source: &Path, source_metadata: &Metadata, to: &Path) -> Result<()> {
    // Only root can give a file to another user. If that fails, this process is taken to run as the
    // node's user, so setting the group is enough.
    let _ = chown(to, Some(source_metadata.uid()), Some(source_metadata.gid()))
        .or_else(|_| chown(to, None, Some(source_metadata.gid())));

    // Copy the ACL before the mode. If the source has an ACL, the group bits of its mode are the
    // ACL's mask, and on a file without that ACL they would grant the group too much.
    match read_attribute(source, POSIX_ACL) {
        Some(acl) => {
            setxattr(to, POSIX_ACL, &acl, XattrFlags::empty()).context("set the ACL of", to)?;
        }
        None if read_attribute(to, POSIX_ACL).is_some() => {
            removexattr(to, POSIX_ACL).context("remove the inherited ACL of", to)?;
        }
        None => {}
    }
    fs::set_mode(to, source_metadata.mode() & 0o777).context("change the mode of", to)?;

    for name in ACCESS_ATTRIBUTES {
        if let Some(value) = read_attribute(source, name) {
            // Many file systems report a value that no user may set, so an error is ignored.
            let _ = setxattr(to, name, &value, XattrFlags::empty());
        }
    }
    Ok(())
}

fn read_attribute(path: &Path, name: &str) -> Option<Vec<u8>> {
    let mut value = vec![0_u8; ATTRIBUTE_BYTES_MAX];
    let length = getxattr(path, name, value.as_mut_slice()).ok()?;
    value.truncate(length);
    Some(value)
}

/// An unused name in the directory of `file`, such as `server.properties.replaced-1`.
fn unused_name_beside(file: &Path, suffix: &str) -> PathBuf {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    unused_path(file.parent().unwrap_or(file), &format!("{name}.{suffix}"))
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
            let new = NewConfigFile {
                bytes: b"new".to_vec(),
                has_new_secret: false,
            };
            let kept = StagedConfig::write(&place, &new, None)
                .unwrap()
                .finish()
                .unwrap();
            for file in [place, kept.unwrap()] {
                assert_eq!(read_attribute(&file, POSIX_ACL), has_own.then(acl));
            }
        }
    }
}

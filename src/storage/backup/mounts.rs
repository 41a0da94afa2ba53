//! Finds the paths that no rename can replace, because something is mounted on them.

use std::path::Path;

use crate::fault::{FaultKind, Result, StorageFault};
use crate::fs;

/// The kernel's table of mounts. Comparing device numbers would not find every mount point, because
/// a bind-mounted file can be on the same device as its directory.
const MOUNT_TABLE: &str = "/proc/self/mountinfo";
/// The index of the column with the mount point in the table of mounts.
const MOUNT_POINT_COLUMN: usize = 4;

/// Refuses `path` if it is a mount point. Every path passes if there is no table of mounts, or on a
/// simulated file system.
pub(super) fn check_replaceable(path: &Path) -> Result<()> {
    if fs::is_simulated() {
        return Ok(());
    }

    let table = std::fs::read(MOUNT_TABLE).unwrap_or_default();
    // Resolve symbolic links as a rename does: in the parent directory, but not in the last
    // component.
    let dir = path.parent().and_then(|dir| dir.canonicalize().ok());
    let resolved_path = dir.zip(path.file_name()).map(|(dir, name)| dir.join(name));
    if !resolved_path.is_some_and(|resolved_path| {
        is_mount_point(&String::from_utf8_lossy(&table), &resolved_path)
    }) {
        return Ok(());
    }

    let message = format!(
        "{} is a mount point, and cannot be replaced",
        path.display()
    );
    let help = "mount its parent directory instead, or run this command where the path is not a \
        mount point. Nothing was changed.";
    Err(StorageFault::new(FaultKind::Io, path, message).with_help(help))
}

fn is_mount_point(table: &str, path: &Path) -> bool {
    // The mount table writes whitespace and backslashes in a path as octal escapes.
    let escape = |character: char| match character {
        ' ' | '\t' | '\n' | '\\' => format!("\\{:03o}", u32::from(character)),
        _ => character.to_string(),
    };
    let escaped_path = String::from_iter(path.to_string_lossy().chars().map(escape));
    let mut mount_points = table
        .lines()
        .filter_map(|line| line.split(' ').nth(MOUNT_POINT_COLUMN));
    mount_points.any(|mount_point| mount_point == escaped_path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_mount_point_itself_is_listed() {
        let table = "21 1 8:1 / / rw - ext4 /dev/sda1 rw\n\
                     22 21 8:1 /host/file /my\\040etc/file rw - ext4 /dev/sda1 rw\n";
        assert!(is_mount_point(table, Path::new("/my etc/file")));
        for other in ["/my etc", "/my etc/file2", "/host/file"] {
            assert!(!is_mount_point(table, Path::new(other)), "{other}");
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn mount_point_is_refused_but_not_a_link_to_it() {
        let fault = check_replaceable(Path::new("/proc")).unwrap_err();
        assert!(fault.to_string().contains("is a mount point"), "{fault}");
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("link");
        std::os::unix::fs::symlink("/proc", &link).unwrap();
        check_replaceable(&link).unwrap();
    }
}

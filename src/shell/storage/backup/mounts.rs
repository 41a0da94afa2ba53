//! Finds the paths that no rename can replace, because something is mounted on them.

use std::path::Path;

use crate::storage::fault::{FaultKind, Result, StorageFault};
use crate::storage::fs;

/// A mount of a single file can have the device of its directory, so only this table shows it.
const TABLE: &str = "/proc/self/mountinfo";
/// The column with the mount point, from 0.
const COLUMN: usize = 4;

/// Refuses a mount point. Without the table, or on a simulated disk, every path passes.
pub(super) fn check_replaceable(path: &Path) -> Result<()> {
    if fs::is_mounted() {
        return Ok(());
    }
    let table = std::fs::read(TABLE).unwrap_or_default();
    // A rename follows the links in the directory, but not one in the last name.
    let dir = path.parent().and_then(|dir| dir.canonicalize().ok());
    let real = dir.zip(path.file_name()).map(|(dir, name)| dir.join(name));
    if !real.is_some_and(|real| lists(&String::from_utf8_lossy(&table), &real)) {
        return Ok(());
    }
    let sentence = format!(
        "{} is a mount point, and cannot be replaced",
        path.display()
    );
    let help = "mount its parent directory instead, or run this command where the path is not a \
        mount point. Nothing was changed.";
    Err(StorageFault::new(FaultKind::Io, path, sentence).with_help(help))
}

fn lists(table: &str, path: &Path) -> bool {
    let escape = |letter: char| match letter {
        ' ' | '\t' | '\n' | '\\' => format!("\\{:03o}", u32::from(letter)),
        _ => letter.to_string(),
    };
    let wanted = String::from_iter(path.to_string_lossy().chars().map(escape));
    let mut points = table.lines().filter_map(|line| line.split(' ').nth(COLUMN));
    points.any(|point| point == wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_mount_point_itself_is_listed() {
        let table = "21 1 8:1 / / rw - ext4 /dev/sda1 rw\n\
                     22 21 8:1 /host/file /my\\040etc/file rw - ext4 /dev/sda1 rw\n";
        assert!(lists(table, Path::new("/my etc/file")));
        for other in ["/my etc", "/my etc/file2", "/host/file"] {
            assert!(!lists(table, Path::new(other)), "{other}");
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn mount_point_is_refused_but_not_a_link_to_it() {
        let fault = check_replaceable(Path::new("/proc")).unwrap_err();
        assert!(fault.sentence.contains("is a mount point"), "{fault}");
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("link");
        std::os::unix::fs::symlink("/proc", &link).unwrap();
        check_replaceable(&link).unwrap();
    }
}

//! A path to read, with the name that messages show for it.

use std::path::{Path, PathBuf};

/// A path to read, with the name that messages show for it. The user knows a temporary copy only by
/// its source, such as a backup file or the address of a cluster. For any other path, the two are
/// equal.
#[derive(Clone, Copy, Debug)]
pub struct NamedPath<'a> {
    pub path: &'a Path,
    pub name: &'a Path,
}

impl NamedPath<'_> {
    /// The name to show for `file`, which is this path or lies below it.
    pub fn name_of(self, file: &Path) -> PathBuf {
        match file.strip_prefix(self.path) {
            // `join` would append a slash.
            Ok(inner) if inner.as_os_str().is_empty() => self.name.to_path_buf(),
            Ok(inner) => self.name.join(inner),
            Err(_) => file.to_path_buf(),
        }
    }
}

impl<'a, P: AsRef<Path> + ?Sized> From<&'a P> for NamedPath<'a> {
    fn from(path: &'a P) -> Self {
        let path = path.as_ref();
        Self { path, name: path }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_a_copy_are_named_after_its_source() {
        let copy = NamedPath {
            path: Path::new("scratch/copy"),
            name: Path::new("backup.tgz"),
        };
        for (file, name) in [
            ("scratch/copy", "backup.tgz"),
            ("scratch/copy/a/0.log", "backup.tgz/a/0.log"),
            ("scratch/copy2/0.log", "scratch/copy2/0.log"),
        ] {
            assert_eq!(copy.name_of(Path::new(file)).as_os_str(), name);
        }
    }
}

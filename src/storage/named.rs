//! A path to read, with the name that messages show for it.

use std::path::{Path, PathBuf};

/// A path to read, with the name that messages show for it. For a temporary copy, `name` is the
/// source that the user knows, such as a backup file or the address of a cluster. Otherwise `name`
/// equals `path`.
#[derive(Clone, Copy, Debug)]
pub struct NamedPath<'a> {
    pub path: &'a Path,
    pub name: &'a Path,
}

impl NamedPath<'_> {
    /// The name to show for `file`, which is this path or lies below it.
    pub fn name_of(self, file: &Path) -> PathBuf {
        match file.strip_prefix(self.path) {
            // Joining an empty path would append a trailing slash to the name.
            Ok(relative_path) if relative_path.as_os_str().is_empty() => self.name.to_path_buf(),
            Ok(relative_path) => self.name.join(relative_path),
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

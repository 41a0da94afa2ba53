//! Reads the fixtures from which the seeds come.

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

pub(crate) fn path(name: &str) -> PathBuf {
    kraftd_test_support::fixtures().join(name)
}

/// The entries of a folder, sorted.
pub(crate) fn list(folder: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::from_iter(folder.read_dir().unwrap().map(|it| it.unwrap().path()));
    paths.sort();
    paths
}

/// The contents of the files with this extension in a folder and below it.
pub(crate) fn files(folder: &Path, extension: &str) -> Vec<Vec<u8>> {
    let read = |path: PathBuf| match path.extension() {
        _ if path.is_dir() => files(&path, extension),
        Some(it) if it == extension => vec![std::fs::read(&path).unwrap()],
        _ => Vec::new(),
    };
    list(folder).into_iter().flat_map(read).collect()
}

/// The columns of each line of a table.
pub(crate) fn rows(name: &str) -> Vec<Vec<String>> {
    let text = std::fs::read_to_string(path(name)).unwrap();
    let lines = text.lines().filter(|it| !it.starts_with('#'));
    lines
        .map(|it| it.split('\t').map(Into::into).collect())
        .collect()
}

pub(crate) fn base64(text: &str) -> Vec<u8> {
    STANDARD.decode(text).unwrap()
}

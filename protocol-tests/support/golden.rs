//! Golden files: expected outputs, and the generated parts of the manual. `make golden` runs their
//! tests with the variable `GOLDEN`, and they then rewrite the files.

use std::fs;
use std::path::Path;

use crate::paths::root;

/// Whether [`assert_golden`] rewrites its file, and does not compare it.
pub fn is_rewriting() -> bool {
    std::env::var_os("GOLDEN").is_some()
}

/// The file must have exactly this text. A relative path starts at the top of the repository.
#[track_caller]
pub fn assert_golden(file: impl AsRef<Path>, actual: &str) {
    let file = file.as_ref();
    let path = root().join(file);

    // A missing file counts as empty, so that `make golden` can create it. An equal file is not
    // written, because another test may be reading it.
    let recorded = fs::read_to_string(&path).unwrap_or_default();
    if recorded == actual {
        return;
    }
    if is_rewriting() {
        return fs::write(path, actual).expect("a golden file is writable");
    }

    let old_lines = Vec::from_iter(recorded.split_inclusive('\n'));
    let new_lines = Vec::from_iter(actual.split_inclusive('\n'));
    let pairs = old_lines.iter().zip(&new_lines);
    let equal_count = pairs.take_while(|(old, new)| old == new).count();
    let [old, new] = [old_lines, new_lines].map(|lines| {
        let line = lines.get(equal_count);
        line.map_or("(the end)", |line| line.trim_end_matches('\n'))
    });
    panic!(
        "{}:{} has changed; `make golden` rewrites the file:\n- {old}\n+ {new}",
        file.display(),
        equal_count + 1
    );
}

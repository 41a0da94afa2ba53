//! Folders of the repository, which are the same for the tests of each crate.

use std::path::{Path, PathBuf};

/// The top folder of the repository.
pub fn root() -> PathBuf {
    let this_crate = Path::new(env!("CARGO_MANIFEST_DIR"));
    let root = this_crate.ancestors().nth(2);
    root.expect("it is in `protocol-tests`").to_owned()
}

/// The folder of all fixtures.
pub fn fixtures() -> PathBuf {
    root().join("fixtures")
}

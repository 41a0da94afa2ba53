//! Detects a configured log directory that is one level above or below the node's data. `cp -r` and
//! `scp -r` put a copy below an existing directory, and a config can name the parent or a child.
//! Formatting such a directory would start an empty node.

use std::path::{Path, PathBuf};

use super::fault::{FaultKind, Result, StorageFault};
use super::formats::meta_properties::META_PROPERTIES_FILE;
use super::fs;
use super::listing;
use super::named::NamedPath;

/// How many levels below a directory are searched. A copy of the whole output of `kraftd move` or
/// `kraftd recover` has its log directories on the second level.
const DEPTH_MAX: usize = 2;

pub(super) fn is_formatted(dir: &Path) -> bool {
    fs::exists(&dir.join(META_PROPERTIES_FILE))
}

/// The formatted directories on the nearest level below `dir`, except the node's `configured` ones.
fn formatted_dirs_below(dir: &Path, configured: &[&Path]) -> Vec<PathBuf> {
    let mut level = vec![dir.to_path_buf()];
    for _ in 0..DEPTH_MAX {
        let children = level.iter().flat_map(|parent| {
            // An unreadable folder, such as lost+found, is no log directory of this user.
            let names = listing::sorted_names(parent).unwrap_or_default();
            names.into_iter().map(|name| parent.join(name))
        });
        level = Vec::from_iter(
            children.filter(|child| fs::is_dir(child) && !configured.contains(&&**child)),
        );

        let formatted = Vec::from_iter(level.iter().filter(|child| is_formatted(child)).cloned());
        if !formatted.is_empty() {
            return formatted;
        }
    }
    Vec::new()
}

/// Refuses `dir` if a formatted directory lies inside it, or if `dir` is unformatted and lies
/// inside one. The node's `configured` log directories do not count.
pub(crate) fn check<'a>(dir: impl Into<NamedPath<'a>>, configured: &[&Path]) -> Result<()> {
    let named = dir.into();
    let dir = named.path;
    let dir_name = named.name.display();

    let is_other_log_dir = |parent: &&Path| is_formatted(parent) && !configured.contains(parent);
    let enclosing = dir
        .parent()
        .filter(|parent| is_other_log_dir(parent) && !is_formatted(dir));

    let (what, help) = match (formatted_dirs_below(dir, configured).as_slice(), enclosing) {
        ([], None) => return Ok(()),
        ([], Some(parent)) => (
            format!(
                "{dir_name} lies inside the log directory {}",
                parent.display()
            ),
            "use that directory instead, or one outside it.",
        ),
        ([first, more @ ..], _) => (
            format!(
                "{dir_name} contains the log directory {}{}",
                named.name_of(first).display(),
                if more.is_empty() { "" } else { " and others" }
            ),
            "if the inner directory has this node's data, use that directory instead, or replace \
             the outer directory's files with the inner one's. Otherwise move the inner directory \
             elsewhere.",
        ),
    };
    Err(StorageFault::new(FaultKind::Identity, dir, what).with_help(help))
}

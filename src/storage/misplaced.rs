//! Detects a configured log directory that is a parent or a child of the directory with the node's
//! data. This happens when `cp -r` or `scp -r` puts a copy inside an existing directory, or when
//! the config names the wrong level. Formatting such a directory would start an empty node.

use std::path::{Path, PathBuf};

use super::fault::{FaultKind, Result, StorageFault};
use super::formats::meta_properties::META_PROPERTIES_FILE;
use super::fs;
use super::listing;
use super::named::NamedPath;

/// How many levels below a directory are searched. A copy of the whole output of `kraftd move` or
/// `kraftd recover` has its log directories on the second level.
const SEARCH_DEPTH_MAX: usize = 2;

pub(crate) fn is_formatted(dir: &Path) -> bool {
    fs::exists(&dir.join(META_PROPERTIES_FILE))
}

/// Returns the formatted directories on the nearest level below `dir` that has any. Skips the
/// node's `configured_dirs`.
fn formatted_dirs_below(dir: &Path, configured_dirs: &[&Path]) -> Vec<PathBuf> {
    let mut dirs_on_level = vec![dir.to_path_buf()];
    for _ in 0..SEARCH_DEPTH_MAX {
        let children = dirs_on_level.iter().flat_map(|parent| {
            // Skip an unreadable folder such as lost+found: it cannot be this user's log directory.
            let names = listing::sorted_names(parent).unwrap_or_default();
            names.into_iter().map(|name| parent.join(name))
        });
        dirs_on_level = Vec::from_iter(
            children.filter(|child| fs::is_dir(child) && !configured_dirs.contains(&&**child)),
        );

        let formatted_dirs = Vec::from_iter(
            dirs_on_level
                .iter()
                .filter(|child| is_formatted(child))
                .cloned(),
        );
        if !formatted_dirs.is_empty() {
            return formatted_dirs;
        }
    }
    Vec::new()
}

/// Refuses `dir` if a formatted directory lies inside it, or if `dir` is unformatted and lies
/// inside one. The node's `configured_dirs` log directories do not count.
pub(crate) fn check<'a>(dir: impl Into<NamedPath<'a>>, configured_dirs: &[&Path]) -> Result<()> {
    let named_dir = dir.into();
    let dir = named_dir.path;
    let dir_name = named_dir.name.display();

    let is_other_log_dir =
        |parent: &&Path| is_formatted(parent) && !configured_dirs.contains(parent);
    let enclosing_log_dir = dir
        .parent()
        .filter(|parent| is_other_log_dir(parent) && !is_formatted(dir));

    let (what, help) = match (
        formatted_dirs_below(dir, configured_dirs).as_slice(),
        enclosing_log_dir,
    ) {
        ([], None) => return Ok(()),
        ([], Some(parent)) => (
            format!(
                "{dir_name} lies inside the log directory {}",
                parent.display()
            ),
            "use that directory instead, or one outside it.",
        ),
        ([inner_dir, other_inner_dirs @ ..], _) => (
            format!(
                "{dir_name} contains the log directory {}{}",
                named_dir.name_of(inner_dir).display(),
                if other_inner_dirs.is_empty() {
                    ""
                } else {
                    " and others"
                }
            ),
            "if the inner directory has this node's data, use that directory instead, or replace \
             the outer directory's files with the inner one's. Otherwise move the inner directory \
             elsewhere.",
        ),
    };
    Err(StorageFault::new(FaultKind::Identity, dir, what).with_help(help))
}

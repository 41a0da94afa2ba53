//! The maps at the top of the large modules, which lead from a rule or a job to its function.

use super::code::{Source, regex};

/// The files that begin with a map. The paths in a map are relative to its folder.
pub(crate) const MAPS: [&str; 7] = [
    "src/core/controller/mod.rs",
    "src/core/raft/mod.rs",
    "src/diagnosis/lib.rs",
    "src/inspection/history/mod.rs",
    "src/inspection/source/mod.rs",
    "src/inspection/tree/mod.rs",
    "src/storage/lib.rs",
];

/// The rows of one map, each with whether its file has its function.
pub(crate) fn rows(map_path: &str, sources: &[Source]) -> Vec<(String, bool)> {
    let find = |path: &str| sources.iter().find(|source| source.path == path);
    let map = &find(map_path).expect("the root of the module").text;
    let (folder, _) = map_path.rsplit_once('/').expect("a path with a folder");

    let row = regex(r"\| `([\w/]+\.rs)` \| `(\w+)` \|");
    let rows = row.captures_iter(map).map(|cells| {
        let (_, [file, function]) = cells.extract();
        let path = format!("{folder}/{file}");
        let signature = regex(&format!(r"\bfn {function}[(<]"));
        let exists = find(&path).is_some_and(|source| {
            let mut lines = source.product_lines();
            lines.any(|(_, code)| signature.is_match(code))
        });
        (format!("{path}: {function}"), exists)
    });
    rows.collect()
}

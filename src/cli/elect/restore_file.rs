//! The file with the original replica lists. `docs/formats.md` has its format.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail};
use kraftd_core::types::ids::{base64url, parse_base64url};
use kraftd_core::types::quote;
use kraftd_diagnosis::PartitionName;
use kraftd_diagnosis::elect::Reorder;
use kraftd_storage::fs::atomic;
use serde_json::{Value, json};

const FORMAT: &str = "kraftd-elect";
const VERSION: u64 = 1;
/// The maximum size of the file, which is more than a million replica lists take.
const FILE_BYTES_MAX: u64 = 1 << 29;

pub(crate) struct RestoreFile {
    path: PathBuf,
    cluster_id: String,
}

/// Locks the directory of the file at `path`, so that a second run cannot restore the replica lists
/// that this run has reordered. The file itself is replaced and deleted, so it cannot hold the
/// lock. On a file system without locks, the run continues unlocked.
pub(crate) fn lock(path: &Path) -> anyhow::Result<File> {
    let dir = path.parent().unwrap_or(path);
    let name = dir.display();
    let file = File::open(dir).with_context(|| format!("cannot open {name}"))?;
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => {
            bail!("another `kraftd elect --execute` uses {name}; wait until it finishes")
        }
        _ => Ok(file),
    }
}

impl RestoreFile {
    pub(crate) const fn new(path: PathBuf, cluster_id: String) -> Self {
        Self { path, cluster_id }
    }

    /// Reads the saved replica lists. There are none if the file does not exist.
    pub(crate) fn read(&self) -> anyhow::Result<Vec<Reorder>> {
        let Some(bytes) = atomic::read_small(&self.path, FILE_BYTES_MAX)? else {
            return Ok(Vec::new());
        };

        let all: Value = serde_json::from_slice(&bytes).unwrap_or_default();
        let lists = all["partitions"]
            .as_array()
            .and_then(|entries| entries.iter().map(parse_reorder).collect());

        let why = match (all["clusterId"].as_str(), lists) {
            _ if all["format"] != FORMAT => {
                "is damaged, or was not written by `kraftd elect`".to_owned()
            }
            _ if all["version"] != VERSION => "needs a newer release of kraftd".to_owned(),
            (Some(id), Some(lists)) if id == self.cluster_id => return Ok(lists),
            (Some(id), Some(_)) => format!("belongs to the cluster {}", quote(id)),
            _ => "is damaged".to_owned(),
        };
        bail!(
            "{} {why}; pass another path with --file",
            self.path.display()
        )
    }

    /// Saves the replica lists. If there are none, it deletes the file.
    pub(crate) fn write(&self, lists: &[Reorder]) -> anyhow::Result<()> {
        if lists.is_empty() {
            if atomic::is_file(&self.path)? {
                atomic::remove(&self.path)?;
                atomic::sync_parent(&self.path)?;
            }
            return Ok(());
        }

        let lists = lists.iter().map(|list| {
            json!({
                "topic": *list.partition.topic,
                "topicId": base64url(list.topic_id),
                "partition": list.partition.index,
                "original": list.original_order,
                "temporary": list.temporary_order,
                "removing": list.removing_replicas,
            })
        });
        let all = json!({
            "format": FORMAT,
            "version": VERSION,
            "clusterId": self.cluster_id,
            "partitions": Value::from_iter(lists),
        });

        let written = atomic::replace(&self.path, format!("{all}\n").as_bytes());
        written.map_err(|error| anyhow!("{error}; pass another path with --file"))
    }
}

fn parse_reorder(entry: &Value) -> Option<Reorder> {
    let number = |value: &Value| i32::try_from(value.as_u64()?).ok();
    let ids =
        |key: &str| -> Option<Vec<i32>> { entry[key].as_array()?.iter().map(number).collect() };
    let list = Reorder {
        partition: PartitionName {
            topic: entry["topic"].as_str()?.into(),
            index: number(&entry["partition"])?,
        },
        topic_id: parse_base64url(entry["topicId"].as_str()?)?,
        original_order: ids("original")?,
        temporary_order: ids("temporary")?,
        removing_replicas: ids("removing")?,
    };

    // Both orders must have the same brokers, so that restoring a damaged entry cannot move
    // replicas.
    let mut both = [list.original_order.clone(), list.temporary_order.clone()];
    both.iter_mut().for_each(|order| order.sort_unstable());
    (both[0] == both[1]).then_some(list)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_file_is_read_and_written_again_and_others_are_refused() {
        let sample = "fixtures/kraftd/elect-v1/kraftd-elect.json";
        let text =
            std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(sample)).unwrap();
        let (all, dir) = (text.parse::<Value>().unwrap(), tempfile::tempdir().unwrap());
        let id = all["clusterId"].as_str().unwrap();
        let saved = RestoreFile::new(dir.path().join("file"), id.to_owned());
        let read = |text: &str| {
            std::fs::write(&saved.path, text).unwrap();
            saved.read()
        };
        let lists = read(&text).unwrap();
        assert_eq!(
            [&lists[0].original_order[..], &lists[0].temporary_order],
            [[2, 3, 4], [4, 2, 3]]
        );
        for (old, new, why) in [
            (id, "other", "belongs to the cluster other"),
            ("\"version\":1", "\"version\":2", "newer release"),
            ("[2,3,4]", "[2,3]", "is damaged"),
            ("}]}", "", "is damaged"),
        ] {
            assert!(
                read(&text.replace(old, new))
                    .unwrap_err()
                    .to_string()
                    .contains(why)
            );
        }
        saved.write(&lists).unwrap();
        assert_eq!(std::fs::read_to_string(&saved.path).unwrap(), text);
        saved.write(&[]).unwrap();
        assert!(!saved.path.exists() && saved.read().unwrap().is_empty());
    }
}

//! Lists stray partition folders. At its start, a broker renames a folder to
//! `TOPIC-INDEX.RANDOM-stray` if the metadata does not assign that replica to the broker.

use std::path::Path;

use kraftd_common::stray::Stray;
use kraftd_core::types::PartitionId;

use super::fault::Result;
use super::formats::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use super::formats::partition_metadata::{self, PARTITION_METADATA_FILE};
use super::fs;
use super::listing::{self, Location};

/// Lists the stray partition folders in the log directory at `path`. The list is empty if `path` is
/// no log directory.
///
/// # Errors
/// When the directory cannot be read.
pub fn list(path: &Path) -> Result<Vec<Stray>> {
    let Some(root) = Location::of(path).root else {
        return Ok(Vec::new());
    };

    // An invalid `meta.properties` is ignored here, because `fsck` reports it.
    let meta = MetaProperties::read(&root.join(META_PROPERTIES_FILE)).unwrap_or_default();
    let broker = meta.and_then(|meta| meta.node_id);

    let parse_stray = |folder: String| {
        let (partition, _) = folder.strip_suffix("-stray")?.rsplit_once('.')?;
        let (_, index) = partition.rsplit_once('-')?;
        let dir = Some(root.join(&folder)).filter(|dir| fs::is_dir(dir))?;
        Some(Stray {
            index: PartitionId(index.parse().ok()?),
            topic_id: partition_metadata::topic_id(&dir.join(PARTITION_METADATA_FILE)),
            broker,
            folder,
        })
    };
    Ok(Vec::from_iter(
        listing::sorted_names(&root)?
            .into_iter()
            .filter_map(parse_stray),
    ))
}

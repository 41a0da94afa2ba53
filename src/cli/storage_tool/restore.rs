//! The identity of a metadata directory that has a log and lost its `meta.properties`.
//!
//! A dynamic quorum knows a voter by node id and directory id (KIP-853). With a new directory id
//! the node would be an observer, and a single controller would never lead again.

use std::path::Path;

use kraftd_core::records::ControlRecord;
use kraftd_core::types::{NodeId, Offset, Uuid};
use kraftd_storage::directory::PARTITION_DIR;
use kraftd_storage::fault::Result;
use kraftd_storage::formats::commit_file::{self, COMMIT_FILE};
use kraftd_storage::formats::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use kraftd_storage::reader::{Item, Role, Source};
use kraftd_storage::recovery::presence;

use super::{FormatArgs, report};

/// The log in `dir`, which has no `meta.properties`; `None` if no node has run there.
///
/// # Errors
/// The log is of another cluster, or without `--ignore-formatted` of an unknown one.
pub(super) fn find_log(dir: &Path, args: &FormatArgs) -> Result<Option<Source>> {
    let partition = dir.join(PARTITION_DIR);
    let source = Source::open_partition(&partition)?;
    if !source.has_records() {
        return Ok(None);
    }
    if has_cluster_id(&partition) || !args.ignore_formatted {
        presence::check_unformatted(dir, Some(&args.cluster_id))?;
    } else {
        report::eprint_plain(&format!(
            "Warning: {}",
            no_cluster_id_text(&partition, args)
        ));
    }
    Ok(Some(source))
}

/// A warning that `--ignore-formatted` would also adopt the metadata log in `dir`, although no file
/// names its cluster. `None` if `dir` has no such log.
pub(super) fn ignore_formatted_warning(dir: &Path, args: &FormatArgs) -> Option<String> {
    let partition = dir.join(PARTITION_DIR);
    let is_unformatted = matches!(
        MetaProperties::read(&dir.join(META_PROPERTIES_FILE)),
        Ok(None)
    );
    // An unreadable directory needs no warning: `find_log` refuses it even with the flag.
    let has_log = || Source::open_partition(&partition).is_ok_and(|log| log.has_records());

    (is_unformatted && has_log() && !has_cluster_id(&partition)).then(|| {
        format!(
            "That flag also writes a new {META_PROPERTIES_FILE} for the metadata log in {}, \
             although {}",
            dir.display(),
            no_cluster_id_text(&partition, args)
        )
    })
}

fn has_cluster_id(partition: &Path) -> bool {
    matches!(commit_file::read(&partition.join(COMMIT_FILE)), Ok(Some(_)))
}

fn no_cluster_id_text(partition: &Path, args: &FormatArgs) -> String {
    format!(
        "no file in {} records a cluster id. Start this node only if this metadata log belongs to \
         cluster {}.",
        partition.display(),
        args.cluster_id
    )
}

/// The directory id of `node` in the newest readable voters record. Damaged batches are skipped
/// here; the next start of the node deals with them.
pub(super) fn voter_directory_id(source: &Source, node: NodeId) -> Result<Option<Uuid>> {
    let mut newest_end = Offset::ZERO;
    let mut directory_id = None;
    for file in source.files() {
        for item in source.walk(file) {
            let Item::Batch { batch, .. } = item? else {
                continue;
            };
            let end = match file.role {
                Role::Checkpoint { id } => id.offset,
                Role::Segment { .. } => batch.end_offset(),
            };
            if !batch.is_control() || end < newest_end {
                continue;
            }

            for record in batch.records().map_while(std::result::Result::ok) {
                let record = ControlRecord::decode(record.key.as_ref(), record.value.as_ref());
                if let Ok(ControlRecord::KRaftVoters(set)) = record {
                    let own = set.voters.iter().find(|voter| voter.voter_id == node.0);
                    newest_end = end;
                    directory_id = own.map(|voter| voter.voter_directory_id);
                }
            }
        }
    }
    Ok(directory_id.filter(|id| !id.is_nil()))
}

//! What `backup` and `recover` share: checks of what they read and of what they wrote.

use std::path::Path;

use super::fsck::Metadata;
use super::past::Past;
use super::report::Progress;
use crate::observe::iso_time;
use crate::storage::archive;
use crate::storage::rebuild::Quorum;
use crate::storage::verify::{Severity, verify};
use crate::types::Offset;

/// The quorum of `past`, which was read from `path` and must be a state that a cluster had.
pub(super) fn quorum(path: &Path, past: &Past) -> Result<Quorum, String> {
    let last = past.provenance.offset;
    if last < Offset::ZERO || past.image.features().metadata_version().is_none() {
        return Err(format!(
            "{} has no metadata of a cluster that has run; a checkpoint needs its original name, \
             OFFSET-EPOCH.checkpoint",
            path.display()
        ));
    }
    archive::with_unpacked(path, |path| {
        Quorum::read(path, last).map_err(|fault| fault.sentence)
    })
}

/// The cluster id of the files or of `--cluster-id`, which must agree.
pub(super) fn cluster_id(found: Option<&str>, given: Option<&str>) -> Result<String, String> {
    match (found, given) {
        (Some(found), Some(given)) if found != given => Err(format!(
            "the source is of cluster {found}, but --cluster-id is {given}"
        )),
        (Some(id), _) | (_, Some(id)) if !id.is_empty() => Ok(id.to_owned()),
        _ => Err(
            "the source does not name its cluster: pass --cluster-id, as in the \
                  meta.properties of a broker"
                .to_owned(),
        ),
    }
}

/// Position and size of a state.
pub(super) fn summary(past: &Past) -> String {
    let (image, at) = (&past.image, past.provenance);
    format!(
        "offset {}, epoch {}, {}: brokers={} topics={} partitions={}",
        at.offset,
        at.epoch,
        iso_time(at.time),
        image.brokers().len(),
        image.topic_count(),
        image.partition_count()
    )
}

/// Runs the checks of `fsck` on a new directory.
pub(super) fn check(dir: &Path) -> Result<(), String> {
    let mut bar = None;
    let report = verify::<Metadata>(dir, &mut |total, done| {
        bar.get_or_insert_with(|| Progress::of_bytes(total))
            .at(done);
    });
    let findings = report.map_err(|fault| fault.sentence)?.findings;
    match findings.iter().find(|it| it.severity > Severity::Note) {
        Some(finding) => Err(format!(
            "the result is invalid, do not use it: {}",
            finding.what
        )),
        None => Ok(()),
    }
}

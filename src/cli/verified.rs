//! Checks of input and output that `backup` and `recover` share.

use std::path::Path;

use anyhow::bail;
use kraftd_core::records::{Record, VersionedRecord};
use kraftd_core::types::Offset;
use kraftd_storage::backup::rebuild::{Quorum, RecordSink};
use kraftd_storage::verify::metadata::Metadata;
use kraftd_storage::verify::{Severity, verify};
use serde_json::Value;

use super::progress::phase;
use crate::inspection::source::origin::Origin;
use crate::inspection::source::past::ReplayedImage;
use crate::inspection::tree::iso_time;
use crate::inspection::tree::leaf::provenance_json;

/// Reads the voters and the `kraft.version` from the files of `origin`, as they were at the last
/// offset of `past`. Fails if `past` has no records or no `metadata.version`, because no cluster
/// that has started has such metadata.
pub(crate) fn read_quorum(origin: &Origin, past: &ReplayedImage) -> anyhow::Result<Quorum> {
    let last = past.provenance.offset;
    if last < Offset::ZERO || past.image.features().metadata_version().is_none() {
        bail!(
            "{} has no metadata from a cluster that has been started; if it is a checkpoint, it \
             needs its original file name, OFFSET-EPOCH.checkpoint",
            origin.name().display()
        );
    }
    origin.read(|files| Ok(Quorum::read(files, last)?))
}

/// Returns the cluster id that was `found` in the files, or else the one `given` with
/// `--cluster-id`. Fails if the two differ, or if both are missing.
pub(crate) fn cluster_id(found: Option<&str>, given: Option<&str>) -> anyhow::Result<String> {
    match (found, given) {
        (Some(found), Some(given)) if found != given => {
            bail!("the source belongs to cluster {found}, but --cluster-id is {given}")
        }
        (Some(id), _) | (_, Some(id)) if !id.is_empty() => Ok(id.to_owned()),
        _ => bail!(
            "the source has no cluster id: pass --cluster-id with the id from a broker's \
             meta.properties"
        ),
    }
}

/// Describes the position and the size of a metadata state in one line.
pub(crate) fn summary(past: &ReplayedImage) -> String {
    let image = &past.image;
    let at = past.provenance;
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

/// The [`summary`] as JSON.
pub(crate) fn summary_json(past: &ReplayedImage) -> Value {
    let mut summary = provenance_json(past.provenance);
    summary["brokers"] = past.image.brokers().len().into();
    summary["topics"] = past.image.topic_count().into();
    summary["partitions"] = past.image.partition_count().into();
    summary
}

/// Passes the records of `past` on to `sink`, and shows the progress.
pub(crate) fn with_progress(
    past: &ReplayedImage,
    sink: RecordSink<'_>,
) -> impl FnMut(VersionedRecord) {
    let total = past.image.partition_count() as u64;
    let mut done = 0;
    let mut progress = phase("Writing");
    move |record| {
        done += u64::from(matches!(record.record, Record::Partition(_)));
        progress(total, done);
        sink(record);
    }
}

/// Runs the checks of `fsck` on a new directory.
pub(crate) fn verify_log_dir(dir: &Path) -> anyhow::Result<()> {
    let report = verify::<Metadata>(dir, &mut phase("Checking"))?;
    let mut findings = report.findings.iter();
    if let Some(finding) = findings.find(|found| found.severity > Severity::Note) {
        bail!("the result is invalid, do not use it: {}", finding.what);
    }
    Ok(())
}

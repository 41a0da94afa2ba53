//! Reports that the log directory being diagnosed is on a full volume. The node that owns the
//! directory has probably stopped, and so cannot report that itself.

use kraftd_core::types::format::bytes;
use kraftd_core::types::report::Volume;

use super::table::Check;
use crate::facts::poller::disks::FULL_PERCENT;
use crate::facts::readings::Disk;
use crate::facts::source::SourceKind;
use crate::facts::subject::Subject;
use crate::finding::Finding;

/// A volume with at least this many free bytes is not reported, however full it is in percent. The
/// value is the default size of a log segment.
const FREE_BYTES_MIN: i64 = 1 << 30;

const FULL_VOLUME_ADVICE: &str = "A controller stops if it cannot write, and a broker takes the \
    directory offline or stops. Enlarge the volume, or move other files away, and then restart the \
    node. Do not delete segments or snapshots. See docs/guide/emergencies.md#full-disk.";

/// Reports a full volume under the log directory from which the metadata was read. Returns `None`
/// if the metadata has another source.
pub(super) fn source_directory_finding(subject: &Subject<'_>) -> Option<Finding> {
    let SourceKind::Files { volume, .. } = subject.facts.source.kind else {
        return None;
    };
    full_volume_finding(volume?)
}

/// Reports a full volume. Returns `None` if the volume has enough space.
pub fn full_volume_finding(volume: Volume) -> Option<Finding> {
    let disk = disk_of(volume);
    if disk.percent() < FULL_PERCENT || disk.free >= FREE_BYTES_MIN {
        return None;
    }

    let fill = describe_fill(&disk);
    let text = format!("The volume of this log directory is {fill}.");
    Some(Finding::new(Check::DiskFilling, text, FULL_VOLUME_ADVICE))
}

pub(super) fn disk_of(Volume { total, free }: Volume) -> Disk {
    Disk {
        total,
        free,
        ..Disk::default()
    }
}

/// Text such as `90 % full: 1.0 GB of 10.0 GB are free`.
pub(super) fn describe_fill(disk: &Disk) -> String {
    let [free, total] = [disk.free, disk.total].map(bytes);
    format!("{} % full: {free} of {total} are free", disk.percent())
}

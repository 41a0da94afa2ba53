//! A log directory on a full volume. Its node has probably stopped, so only the files can show it.

use kraftd_core::records::readings::Disk;
use kraftd_core::types::format::bytes;
use kraftd_core::types::report::Volume;

use super::table::Check;
use crate::facts::meter::disks::FULL_PERCENT;
use crate::facts::source::SourceKind;
use crate::facts::subject::Subject;
use crate::finding::{Finding, Severity};

/// The default size of a segment. A large volume with more space than this stops no node.
const FREE_MIN: i64 = 1 << 30;

const ADVICE: &str = "A controller stops if it cannot write, and a broker takes the directory \
    offline or stops. Enlarge the volume, or move other files away, and then restart the node. Do \
    not delete segments or snapshots. See docs/guide/emergencies.md#full-disk.";

/// `None` unless the metadata comes from such a directory.
pub(super) fn of_source(subject: &Subject<'_>) -> Option<Finding> {
    let SourceKind::Files { volume, .. } = subject.facts.source.kind else {
        return None;
    };
    finding(volume?)
}

/// `None` if the volume has space.
pub fn finding(Volume { total, free }: Volume) -> Option<Finding> {
    let disk = Disk {
        total,
        free,
        ..Disk::default()
    };
    if disk.percent() < FULL_PERCENT || free >= FREE_MIN {
        return None;
    }

    let text = format!(
        "The volume of this log directory is {} % full: {} of {} are free.",
        disk.percent(),
        bytes(free),
        bytes(total)
    );
    let finding = Finding::new(Check::DiskFilling, Severity::Degraded, text, ADVICE);
    Some(finding)
}

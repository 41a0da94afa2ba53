//! The failures that are about to happen. These rules read no partitions, so `can-stop` runs them.

use super::{clients, disks};
use crate::facts::subject::Subject;
use crate::finding::Finding;

pub(crate) fn imminent_failures(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    disks::findings(subject)
        .chain(disks::controller_disk_findings(subject))
        .chain(clients::broker_certificate_findings(subject))
}

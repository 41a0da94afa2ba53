//! Reports imminent failures: filling disks and expiring certificates. These rules need no survey
//! of all partitions, so `kraftd can-stop` runs them too.

use super::{clients, disks};
use crate::facts::subject::Subject;
use crate::finding::Finding;

pub(crate) fn imminent_failures(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    disks::findings(subject)
        .chain(disks::controller_disk_findings(subject))
        .chain(clients::broker_certificate_findings(subject))
}

//! Outages that leave all partitions in sync: full disks, slow brokers and floods of producers.

mod clients;
mod disks;
mod producers;
mod slow;
pub(super) mod unresponsive;

pub(super) use self::producers::producer_flood_finding;
use super::full_volume;
use crate::facts::subject::Subject;
use crate::finding::Finding;

pub(crate) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    imminent_failures(subject)
        .chain(full_volume::source_directory_finding(subject))
        .chain(slow::findings(subject))
        .chain(producer_flood_finding(subject))
        .chain(clients::coordinator_findings(subject))
        .chain(clients::hanging_transaction_findings(subject))
}

/// Reports imminent failures: filling disks and expiring certificates. These rules need no survey
/// of all partitions, so `kraftd can-stop` runs them too.
pub(crate) fn imminent_failures(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    disks::findings(subject)
        .chain(disks::controller_disk_findings(subject))
        .chain(clients::broker_certificate_findings(subject))
}

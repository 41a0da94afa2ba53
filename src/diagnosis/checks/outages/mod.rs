//! Outages that leave all partitions in sync: full disks, slow brokers and floods of producers.

mod clients;
mod disks;
mod forecasts;
mod producers;
mod slow;
pub(super) mod unresponsive;

pub(crate) use self::forecasts::imminent_failures;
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

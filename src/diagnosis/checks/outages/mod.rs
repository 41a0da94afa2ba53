//! Outages that leave all partitions in sync: full disks, slow brokers and floods of producers.

mod clients;
mod disks;
mod forecasts;
mod producers;
mod slow;
pub(super) mod unresponsive;

pub(crate) use self::forecasts::forecasts;
pub(super) use self::producers::flood;
use super::full_volume;
use crate::facts::subject::Subject;
use crate::finding::Finding;

pub(crate) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    forecasts(subject)
        .chain(full_volume::of_source(subject))
        .chain(slow::findings(subject))
        .chain(flood(subject))
        .chain(clients::coordinators(subject))
        .chain(clients::transactions(subject))
}

//! Outages that leave all partitions in sync: full disks, slow brokers and floods of producers.

mod disks;
mod producers;
mod slow;

pub(super) use self::producers::flood;
use crate::advice::facts::subject::Subject;
use crate::advice::finding::Finding;

pub(crate) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    forecasts(subject)
        .chain(slow::findings(subject))
        .chain(flood(subject))
}

/// The failures that are about to happen. These rules read no partitions, so `can-stop` runs them.
pub(crate) fn forecasts(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    disks::findings(subject).chain(disks::of_controllers(subject))
}

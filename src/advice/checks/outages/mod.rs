//! Outages that leave all partitions in sync: full disks, slow brokers and floods of producers.

mod disks;
mod producers;
mod slow;

pub(super) use self::disks::blame_full_disk;
use crate::advice::facts::subject::Subject;
use crate::advice::finding::Finding;

pub(crate) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    disks::findings(subject)
        .chain(slow::findings(subject))
        .chain(producers::flood(subject))
}

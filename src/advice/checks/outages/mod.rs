//! Outages that leave all partitions in sync: full disks, slow brokers and floods of producers.

mod disks;
mod producers;
mod slow;

pub(super) use self::disks::blame_full_disk;
use crate::advice::facts::meter::BROKERS_MIN;
use crate::advice::facts::subject::Subject;
use crate::advice::finding::Finding;
use crate::records::readings::Gap;
use crate::types::format::{form, list};

pub(crate) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    disks::findings(subject)
        .chain(slow::findings(subject))
        .chain(producers::flood(subject))
}

/// The checks that lack their facts, each with the reason.
pub(crate) fn unchecked(subject: &Subject<'_>) -> Vec<String> {
    const ALL: &str = "disks, slow brokers and the progress of replicas";
    let (readings, image) = (&subject.quorum.readings, subject.image());
    if image.partition_count() == 0 || image.brokers().values().all(|broker| !broker.is_active()) {
        return Vec::new();
    }
    if readings.watched_ms == 0 {
        return vec![format!(
            "{ALL}, which need `kraftd status --bootstrap-server`"
        )];
    }
    let line = |what: &str, gaps: &[Gap]| {
        let first = gaps.first()?;
        let ids = Vec::from_iter(gaps.iter().take(5).map(|gap| gap.broker));
        let more = if gaps.len() > ids.len() {
            " and others"
        } else {
            ""
        };
        Some(format!(
            "{what} at {} {}{more}: {}",
            form(ids.len(), "broker", "brokers"),
            list(ids),
            first.reason
        ))
    };
    let (disks, offsets) = (&readings.without_disks, &readings.without_offsets);
    let lines = match disks == offsets {
        true => [line(ALL, disks), None],
        false => [
            line("disks", disks),
            line("slow brokers and the progress of replicas", offsets),
        ],
    };
    let few = (image.brokers().len() < BROKERS_MIN)
        .then(|| format!("slow brokers, because a comparison needs {BROKERS_MIN} brokers"));
    lines.into_iter().flatten().chain(few).collect()
}

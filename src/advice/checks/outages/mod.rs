//! Outages that leave all partitions in sync: full disks, slow brokers and floods of producers.

mod disks;
mod producers;
mod slow;

pub(super) use self::disks::blame_full_disk;
use crate::advice::facts::broker::BrokerFacts;
use crate::advice::facts::meter::BROKERS_MIN;
use crate::advice::facts::subject::Subject;
use crate::advice::finding::Finding;
use crate::types::format::{form, list};
use crate::types::reason::Reason;

pub(crate) fn findings(subject: &Subject<'_>) -> impl Iterator<Item = Finding> {
    disks::findings(subject)
        .chain(slow::findings(subject))
        .chain(producers::flood(subject))
}

/// The checks that lack their facts, each with the reason.
pub(crate) fn unchecked(subject: &Subject<'_>) -> Vec<String> {
    const ALL: &str = "disks, slow brokers and the progress of replicas";
    let (brokers, image) = (&subject.facts.brokers, subject.image());
    if image.partition_count() == 0 || image.brokers().values().all(|broker| !broker.is_active()) {
        return Vec::new();
    }
    if brokers.is_empty() {
        return vec![format!(
            "{ALL}, which need `kraftd status --bootstrap-server`"
        )];
    }
    let line = |what: &str, gaps: &[(i32, String)]| {
        let (_, reason) = gaps.first()?;
        let ids = Vec::from_iter(gaps.iter().take(5).map(|(id, _)| id));
        let more = if gaps.len() > ids.len() {
            " and others"
        } else {
            ""
        };
        Some(format!(
            "{what} at {} {}{more}: {}",
            form(ids.len(), "broker", "brokers"),
            list(ids),
            reason
        ))
    };
    let gaps = |select: fn(&BrokerFacts) -> Option<&Reason>| {
        let active = image
            .brokers()
            .values()
            .filter(|broker| broker.is_active())
            .map(|broker| broker.id.0);
        Vec::from_iter(active.filter_map(|id| {
            Some((
                id,
                brokers
                    .get(&id)
                    .map_or(Some(&Reason::Unanswered), select)?
                    .to_string(),
            ))
        }))
    };
    let (disks, offsets) = (
        &gaps(|broker| broker.disks.gap()),
        &gaps(|broker| broker.replication.gap()),
    );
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

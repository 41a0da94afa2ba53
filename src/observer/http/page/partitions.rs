//! Tables of partitions: of a condition, of a topic and of a broker.

use std::fmt::Write as _;

use kraftd_core::controller::partitions::replica::ReplicaPhase;
use kraftd_core::image::{FoundPartition, Partition, TopicRef};
use kraftd_core::types::PartitionId;
use kraftd_core::types::ids::{base64url, is_reserved};
use kraftd_diagnosis::facts::by_shape::ShapeCache;
use kraftd_diagnosis::facts::listed::{PartitionList, is_internal};
use kraftd_diagnosis::remedies::explain::onset;
use kraftd_diagnosis::{Condition, Severity, Since};
use maud::{Html, html};

use super::request::Page;
use super::table::{Size, Table};
use super::words::{optional, state};
use crate::observer::http::response::Error;

const COLUMNS: [&str; 4] = [
    "Partition|name",
    "State|name",
    "Leader|n leader",
    "Replicas|name",
];
const ONLINE: &str = "online";
const MIN_ISR: &str = "These partitions reject acks=all. kafka-topics.sh \
    --under-min-isr-partitions lists more, because it includes offline partitions and those with \
    fewer replicas than min.insync.replicas.";

fn worst(page: &Page<'_>, found: FoundPartition<'_>) -> Option<Condition> {
    let state = Some(found.state).filter(|state| !state.is_fully_in_sync())?;
    let defaults = &page.metadata.counts.default_min_isr;
    let min_isr = defaults.with_config(found.topic.config());
    let mut conditions = Condition::ALL.into_iter();
    conditions.find(|condition| condition.applies(state, min_isr))
}

/// Whether the row of a partition has the search term, apart from the time of its state.
pub(super) fn is_found(page: &Page<'_>, found: FoundPartition<'_>) -> bool {
    page.finds(|| {
        let label = worst(page, found).map_or(ONLINE, Condition::label);
        let (name, leader) = (found.topic.name(), found.state.leader());
        let mut row = format!("{name}-{} {label} {leader}", found.index);

        for id in found.state.replicas() {
            let _ = write!(row, " {id}");
            row.extend(replica_notes(page, found.state, *id).flat_map(|note| [" ", note]));
        }
        row
    })
}

/// The partition that a search such as `orders-1` names; nothing for another search.
pub(super) fn named(page: &Page<'_>, _: Size) -> Html {
    let find = || {
        let (name, index) = page.search().trim().rsplit_once('-')?;
        let topic = page.image.topic_by_name(name)?;
        (page.image).partition(topic.id(), PartitionId(index.parse().ok()?))
    };

    let table = Table::new("Partitions", Size::Fixed, COLUMNS);
    html! { @if let Some(found) = find() { (table.render(page, [found], |row| cells(page, row))) } }
}

/// The partitions in the condition that the parameter `state` names.
pub(super) fn in_condition(page: &Page<'_>) -> Result<Html, Error> {
    let is_named = |condition: &Condition| page.query.get("state") == Some(condition.key());
    let condition = Condition::ALL.into_iter().find(is_named);
    let condition = condition.ok_or_else(|| Error::invalid("Unknown partition state."))?;

    let counts = &page.metadata.counts;
    let partitions_of = |topic| {
        let min_isr = counts.default_min_isr.with_config(TopicRef::config(topic));
        topic
            .found_partitions()
            .filter(move |found| condition.applies(found.state, min_isr) && is_found(page, *found))
    };

    let mut topics = Vec::new();
    let mut total = 0;
    for (topic, own) in counts.troubled_topics() {
        let count = match own[condition as usize] {
            1.. if !page.has_term(topic.name()) => partitions_of(topic).count(),
            all => all,
        };
        if count > 0 {
            total += count;
            topics.push((is_internal(topic.name()), topic.name()));
        }
    }

    // Each topic has at least one row.
    page.sort_visible(Size::Full, &mut topics);
    let topics = topics
        .iter()
        .filter_map(|(_, name)| page.image.topic_by_name(name));
    let found = topics.flat_map(partitions_of);
    let found = found.take(page.rows(Size::Full).end);
    Ok(html! {
        (table(page, condition.label(), found, total))
        @if condition == Condition::UnderMinIsr { p.aside { (MIN_ISR) } }
    })
}

/// The partitions with a replica on a broker. Those in trouble come first, the worst at the top.
pub(super) fn of_broker(page: &Page<'_>, id: i32) -> Html {
    let defaults = &page.metadata.counts.default_min_isr;
    let mut ranks = ShapeCache::default();
    let mut lists = <[PartitionList; Condition::ALL.len() + 1]>::default();
    let limit = page.rows(Size::Full).end;

    for found in page.image.partitions_possibly_on(&[id]) {
        let min_isr = defaults.with_config(found.topic.config());
        let rank = ranks.get_or_compute(found.state, min_isr.topic_override, || {
            let rank = worst(page, found).map_or(Condition::ALL.len(), |worst| worst as usize);
            found.state.has_replica(id).then_some(rank)
        });
        if let Some(rank) = *rank
            && is_found(page, found)
        {
            lists[rank].add(limit, found);
        }
    }

    let found = lists.iter().flat_map(|listed| listed.find_in(page.image));
    let total = lists.iter().map(|listed| listed.count).sum();
    let note = "with a replica on this broker";
    table(page, note, found.take(limit), total)
}

/// Renders a table of partitions. `rows_min` is the total number of rows if `found` ends after the
/// visible ones, and otherwise 0.
pub(super) fn table<'a>(
    page: &Page<'_>,
    note: &str,
    found: impl Iterator<Item = FoundPartition<'a>>,
    rows_min: usize,
) -> Html {
    let mut table = Table::new("Partitions", Size::Full, COLUMNS).note(note);
    table.rows_min = rows_min;
    table.render(page, found, |found| cells(page, found))
}

fn cells(page: &Page<'_>, found: FoundPartition<'_>) -> [Html; 4] {
    let leader = found.state.leader();
    [
        html! {
            @if page.view() == "topic" { b { (found.index.0) } } @else {
                span.whole { (page.topic_link(found.topic.name())) "-" (found.index.0) }
            }
        },
        condition(page, found),
        optional((leader >= 0).then(|| page.broker_link(leader))),
        html! { @for id in found.state.replicas() { (replica(page, found.state, *id)) " " } },
    ]
}

/// The worst condition, since when, and after which event.
fn condition(page: &Page<'_>, found: FoundPartition<'_>) -> Html {
    let Some(worst) = worst(page, found) else {
        return state(page.fine(), ONLINE);
    };
    let (since, after) = onset(&page.facts.seen.subject(), found, worst);
    html! {
        (state(Severity::of(worst), worst.label()))
        span.dim {
            (Since::to_message_suffix(since, page.now))
            @if let Some(event) = after { ", after " (event) }
        }
    }
}

fn is_missing(partition: Partition<'_>, id: i32) -> bool {
    // Without ELR, an offline partition keeps its last replica in the ISR.
    partition.leader() < 0 || !partition.isr().contains(&id)
}

/// The words beside a replica that is not simply in sync.
fn replica_notes(
    page: &Page<'_>,
    partition: Partition<'_>,
    id: i32,
) -> impl Iterator<Item = &'static str> {
    let why_missing = || match ReplicaPhase::of(page.image, partition, id) {
        ReplicaPhase::Down(_) => "down",
        ReplicaPhase::DirectoryOffline => "log dir offline",
        _ => "not in ISR",
    };
    let notes = [
        is_missing(partition, id).then(why_missing),
        partition.elr().contains(&id).then_some("(ELR)"),
        partition.adding().contains(&id).then_some("adding"),
        partition.removing().contains(&id).then_some("removing"),
    ];
    notes.into_iter().flatten()
}

/// Renders one replica, with a mark if it is outside the ISR. Its directory appears on hover.
fn replica(page: &Page<'_>, partition: Partition<'_>, id: i32) -> Html {
    let directory = partition.directory_of(id).filter(|dir| !is_reserved(*dir));
    html! {
        span.replica.missing[is_missing(partition, id)]
            title=[directory.map(|dir| format!("Directory {}", base64url(dir)))] {
            (page.broker_link(id))
            @for note in replica_notes(page, partition, id) { " " small { (note) } }
        }
    }
}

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
use super::search::{Rank, SEPARATOR, best_first};
use super::table::{Size, Table};
use super::words::{healthy_state, optional, state};
use crate::inspection::http::response::Error;

const COLUMNS: [&str; 4] = [
    "Partition|name",
    "State|name",
    "Leader|n leader",
    "Replicas|name",
];
pub(super) const ONLINE: &str = "online";
const STALE_NOTE: &str = ", as last known; the present number is unknown";
const UNDER_MIN_ISR_NOTE: &str = "These partitions reject acks=all. kafka-topics.sh \
    --under-min-isr-partitions lists more, because it includes offline partitions and those with \
    fewer replicas than min.insync.replicas.";

fn worst_condition(page: &Page<'_>, found: FoundPartition<'_>) -> Option<Condition> {
    let state = Some(found.state).filter(|state| !state.is_fully_in_sync())?;
    let defaults = &page.metadata.counts.default_min_isr;
    let min_isr = defaults.with_config(found.topic.config());
    let mut conditions = Condition::ALL.into_iter();
    conditions.find(|condition| condition.applies(state, min_isr))
}

/// The values of a partition's row, apart from its name and the time of its state. `healthy_label`
/// is the state of a partition without trouble.
fn state_values(page: &Page<'_>, found: FoundPartition<'_>, healthy_label: &str) -> String {
    let label = worst_condition(page, found).map_or(healthy_label, |worst| worst.label());
    let mut values = label.to_owned();
    let leader = found.state.leader();
    if leader >= 0 {
        let _ = write!(values, "{SEPARATOR}{leader}");
    }

    // The replicas are one value, as they are one cell.
    for (at, id) in found.state.replicas().iter().enumerate() {
        let _ = write!(values, "{}{id}", if at == 0 { SEPARATOR } else { ' ' });
        values.extend(replica_notes(page, found.state, *id).flat_map(|note| [" ", note]));
    }
    values
}

/// A function that tells how well a partition matches the filter.
fn search_ranker(page: &Page<'_>) -> impl FnMut(FoundPartition<'_>) -> Option<Rank> {
    let healthy_label = page.healthy_label(ONLINE);
    let defaults = &page.metadata.counts.default_min_isr;
    let is_of_topic = page.view() == "topic";
    // A filter can read a million partitions, and most of them share their state with others.
    let mut states = ShapeCache::default();

    move |found| {
        page.term.rank(|values| {
            let topic = found.topic.name();
            values.name(topic);
            values.name(format_args!("{topic}-{}", found.index));
            // The page of a topic shows only the index.
            if is_of_topic {
                values.name(found.index);
            }

            let min_isr = defaults.with_config(found.topic.config()).topic_override;
            let describe = || state_values(page, found, healthy_label);
            values.add(states.get_or_compute(found.state, min_isr, describe));
        })
    }
}

/// The partition that a search such as `orders-1` names; nothing for another search. There are
/// several if the names of topics differ only in their letter case.
pub(super) fn search_by_name(page: &Page<'_>, _: Size) -> Html {
    let parts = page.term.as_typed().rsplit_once('-');
    let Some((name, Ok(index))) = parts.map(|(name, index)| (name, index.parse())) else {
        return Html::default();
    };

    let topics = page.image.topics_unordered();
    let topics = topics.filter(|topic| topic.name().eq_ignore_ascii_case(name));
    let partition = |topic: TopicRef<'_>| page.image.partition(topic.id(), PartitionId(index));
    let mut found = Vec::from_iter(topics.filter_map(partition));
    found.sort_by_key(|found| (found.topic.name() != name, found.topic.name()));
    if found.is_empty() {
        return Html::default();
    }

    let table = Table::new("Partitions", Size::Fixed, COLUMNS);
    table.render(page, found, |found| cells(page, found))
}

pub(super) fn topic_table(page: &Page<'_>, topic: TopicRef<'_>, note: &str) -> Html {
    let all = topic.found_partitions();
    if page.term.is_empty() {
        return table(page, note, all, topic.partition_count());
    }

    let mut rank_of = search_ranker(page);
    let found = best_first(all, |found| rank_of(*found));
    let total = found.len();
    table(page, note, found.into_iter(), total)
}

/// The partitions in the condition that the parameter `state` names.
pub(super) fn condition_table(page: &Page<'_>) -> Result<Html, Error> {
    let is_named = |condition: &Condition| page.query.get("state") == Some(condition.key());
    let condition = Condition::ALL.into_iter().find(is_named);
    let condition = condition.ok_or_else(|| Error::invalid("Unknown partition state."))?;

    let counts = &page.metadata.counts;
    let mut rank_of = search_ranker(page);
    let partitions_of = |topic| {
        let min_isr = counts.default_min_isr.with_config(TopicRef::config(topic));
        let all = topic.found_partitions();
        all.filter(move |found| condition.applies(found.state, min_isr))
    };

    let mut topics = Vec::new();
    let mut total = 0;
    for (topic, own) in counts.troubled_topics() {
        let own_count = own[condition as usize];
        if own_count == 0 {
            continue;
        }

        // If the topic's name matches, all its partitions do, and need not be read.
        let (count, rank) = match page.term.rank(|values| values.name(topic.name())) {
            Some(rank) => (own_count, rank),
            None => {
                let ranks = partitions_of(topic).filter_map(&mut rank_of);
                let none = (0, Rank::OtherValue);
                ranks.fold(none, |(count, best), rank| (count + 1, best.min(rank)))
            }
        };
        if count > 0 {
            total += count;
            topics.push((rank, is_internal(topic.name()), topic.name()));
        }
    }

    // Each topic yields at least one row, so it is enough to sort as many topics as rows are shown.
    page.sort_visible(Size::Full, &mut topics);
    let topics = topics
        .iter()
        .filter_map(|(.., name)| page.image.topic_by_name(name));
    let found = topics.flat_map(partitions_of);
    let found = found.filter(|found| rank_of(*found).is_some());

    // An empty list must not read as an all-clear.
    let caveat = if page.is_stale() { STALE_NOTE } else { "" };
    let note = format!("{}{caveat}", condition.label());
    Ok(html! {
        (table(page, &note, found, total))
        @if condition == Condition::UnderMinIsr { p.aside { (UNDER_MIN_ISR_NOTE) } }
    })
}

/// The partitions with a replica on a broker. Those that the filter names come first, and then
/// those in trouble, the worst at the top.
pub(super) fn broker_table(page: &Page<'_>, id: i32) -> Html {
    let defaults = &page.metadata.counts.default_min_isr;
    let mut ranks = ShapeCache::default();
    let mut named = PartitionList::default();
    let mut lists = <[PartitionList; Condition::ALL.len() + 1]>::default();
    let limit = page.rows_end(Size::Full);
    let mut match_rank_of = search_ranker(page);

    for found in page.image.partitions_possibly_on(&[id]) {
        let min_isr = defaults.with_config(found.topic.config());
        let rank = ranks.get_or_compute(found.state, min_isr.topic_override, || {
            let rank =
                worst_condition(page, found).map_or(Condition::ALL.len(), |worst| worst as usize);
            found.state.has_replica(id).then_some(rank)
        });
        let Some(rank) = *rank else { continue };
        match match_rank_of(found) {
            Some(match_rank) if match_rank.is_whole_name() => named.add(limit, found),
            Some(_) => lists[rank].add(limit, found),
            None => {}
        }
    }

    let all = || std::iter::once(&named).chain(&lists);
    let found = all().flat_map(|listed| listed.find_in(page.image));
    let total = all().map(|listed| listed.count).sum();
    table(page, "with a replica on this broker", found, total)
}

/// Renders a table of `total` partitions. It reads `found` only up to the end of the shown page.
fn table<'a>(
    page: &Page<'_>,
    note: &str,
    found: impl Iterator<Item = FoundPartition<'a>>,
    total: usize,
) -> Html {
    let mut table = Table::new("Partitions", Size::Full, COLUMNS).note(note);
    table.rows_min = total;
    let found = found.take(page.rows_end(Size::Full));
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
        state_cell(page, found),
        optional((leader >= 0).then(|| page.broker_link(leader))),
        html! {
            @for id in found.state.replicas() { (render_replica(page, found.state, *id)) " " }
        },
    ]
}

/// The worst condition, since when, and after which event.
fn state_cell(page: &Page<'_>, found: FoundPartition<'_>) -> Html {
    let Some(worst) = worst_condition(page, found) else {
        return healthy_state(page, ONLINE);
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

fn is_out_of_sync(partition: Partition<'_>, id: i32) -> bool {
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
        is_out_of_sync(partition, id).then(why_missing),
        partition.elr().contains(&id).then_some("(ELR)"),
        partition.adding().contains(&id).then_some("adding"),
        partition.removing().contains(&id).then_some("removing"),
    ];
    notes.into_iter().flatten()
}

/// Renders one replica, with a mark if it is outside the ISR. Its directory appears on hover.
fn render_replica(page: &Page<'_>, partition: Partition<'_>, id: i32) -> Html {
    let directory = partition.directory_of(id).filter(|dir| !is_reserved(*dir));
    html! {
        span.replica.missing[is_out_of_sync(partition, id)]
            title=[directory.map(|dir| format!("Directory {}", base64url(dir)))] {
            (page.broker_link(id))
            @for note in replica_notes(page, partition, id) { " " small { (note) } }
        }
    }
}

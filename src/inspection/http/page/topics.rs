//! Topics: the list, the counts of partitions that need attention, and one topic.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use kraftd_core::controller::configs::topic::{Layers, Source, effective_configs};
use kraftd_core::image::configs::TOPIC;
use kraftd_core::image::{ConfigResource, TopicRef};
use kraftd_core::keys::MIN_ISR;
use kraftd_core::types::format::number;
use kraftd_core::types::ids::base64url;
use kraftd_core::types::quote;
use kraftd_diagnosis::facts::listed::is_internal;
use kraftd_diagnosis::{Condition, Scope, Severity};
use maud::{Html, html};

use super::partitions::ONLINE;
use super::request::Page;
use super::search::{Rank, Values};
use super::table::{Size, Table};
use super::words::{config_value, healthy_state, optional, state, text};
use super::{acls, changes, deleted, partitions, verdict};
use crate::inspection::history::change::config_time;
use crate::inspection::history::filter::Filter;
use crate::inspection::http::response::Error;
use crate::inspection::tree::secrets::is_secret_config;

/// The maximum number of config values that the list shows of a topic.
const SHOWN_CONFIGS_MAX: usize = 2;

/// A topic's page shows these configs even if nothing sets them.
const MAIN_CONFIGS: [&str; 4] = ["cleanup.policy", MIN_ISR, "retention.bytes", "retention.ms"];

const ASSUMED_MIN_ISR_NOTE: &str = "Assumed for topics without min.insync.replicas. kraftd cannot \
    see the actual value, which is in the brokers' server.properties: set min.insync.replicas as a \
    cluster-wide dynamic config.";

/// Renders the number of partitions in each condition, such as offline, as a link to those
/// partitions.
pub(super) fn condition_counts(page: &Page<'_>) -> Html {
    // The brokers report the effective value for each topic.
    let brokers = page.cluster.source.broker_view();
    let counts = &page.metadata.counts;
    let assumed = match brokers {
        Some(view) if view.unreadable_config_topic_count == 0 => None,
        _ => counts.default_min_isr.assumed_static_value(),
    };

    html! {
        nav.counts aria-label="Partitions that need attention" {
            @for condition in Condition::ALL {
                @let count = counts.partition_count_in(condition);
                @let is_open = page.query.get("state") == Some(condition.key());
                a href=(page.to("partitions").with("state", condition.key()).link())
                    aria-current=[is_open.then_some("page")] {
                    b {
                        @if count == 0 && page.is_stale() { span title="Stale" { "?" } }
                        @else if count == 0 { "0" }
                        @else { (state(Severity::of(condition), number(count))) }
                    }
                    " "
                    span.dim {
                        @if condition == Condition::Offline {
                            @if count == 1 { "partition " } @else { "partitions " }
                        }
                        (condition.label())
                        @if let (Condition::UnderMinIsr, Some(value)) = (condition, assumed) {
                            span title=(ASSUMED_MIN_ISR_NOTE) { " (assuming " (value) ")" }
                        }
                    }
                }
            }
        }
    }
}

/// The worst condition of a topic, with its number of partitions.
fn worst_condition(page: &Page<'_>, topic: TopicRef<'_>) -> Option<(Condition, usize)> {
    let counts = page.metadata.counts.topic_counts(topic)?;
    let mut worst_first = Condition::ALL.into_iter().zip(*counts);
    worst_first.find(|(_, count)| *count > 0)
}

/// The severity and the words of a topic's state, unless it is healthy.
fn unhealthy_state(page: &Page<'_>, topic: TopicRef<'_>) -> Option<(Severity, String)> {
    let (condition, count) = worst_condition(page, topic)?;
    let words = format!("{} {}", number(count), condition.label());
    Some((Severity::of(condition), words))
}

fn replica_count(topic: TopicRef<'_>) -> Option<usize> {
    let (_, first) = topic.partitions().next()?;
    Some(first.replicas().len().saturating_sub(first.adding().len()))
}

fn public_configs(topic: TopicRef<'_>) -> impl Iterator<Item = (&str, &str)> {
    let all = topic.config().into_iter().flat_map(|values| values.iter());
    all.filter(|(key, _)| !is_secret_config(TOPIC, key))
}

fn short_value(key: &str, value: &str) -> String {
    config_time(key, value).unwrap_or_else(|| quote(value))
}

/// Adds the values by which a search finds a topic. `healthy_label` is the state shown for a
/// healthy topic.
fn add_search_values(
    page: &Page<'_>,
    topic: TopicRef<'_>,
    healthy_label: &str,
    values: &mut Values<'_>,
) {
    values.name(topic.name());
    values.id(topic.id());
    values.number(topic.partition_count());
    values.add_all(replica_count(topic));
    match unhealthy_state(page, topic) {
        Some((_, words)) => values.add(words),
        None => values.add(healthy_label),
    }

    for (key, value) in public_configs(topic) {
        values.config(key, value);
    }
    if topic.config().is_some_and(|all| all.len() > 1) {
        // A user may paste the whole config cell into the search, so its text must match too.
        let shown = public_configs(topic).take(SHOWN_CONFIGS_MAX);
        let pairs = shown.map(|(key, value)| format!("{key}={}", short_value(key, value)));
        values.add(Vec::from_iter(pairs).join(" "));
    }
}

/// Renders a few configs of a topic. Those that the search has found come first, so that the row
/// shows why it is listed.
fn config_cell(page: &Page<'_>, topic: TopicRef<'_>) -> Option<Html> {
    let total = topic.config()?.len();
    let mut shown = Vec::from_iter(public_configs(topic));
    shown.sort_by_cached_key(|(key, value)| !page.term.finds(|values| values.config(key, value)));
    shown.truncate(SHOWN_CONFIGS_MAX);

    Some(html! {
        @for (key, value) in &shown { span.pair { (key) "=" (text(short_value(key, value))) } " " }
        @if total > shown.len() { "+" (total - shown.len()) }
    })
}

/// The first `limit` topics that match the search, in the selected order, and the number of all.
fn first_matches<'a>(page: &Page<'a>, limit: usize) -> (Vec<&'a str>, usize) {
    let sort = page.query.get("sort");
    let healthy_label = page.healthy_label(ONLINE);
    let found = page.image.topics_unordered().filter_map(|topic| {
        let describe =
            |values: &mut Values<'_>| add_search_values(page, topic, healthy_label, values);
        Some((topic, page.term.rank(describe)?))
    });

    // A topic with a higher number comes first. Without a number, its condition decides.
    let plain_rank = |topic: TopicRef<'_>, match_rank: Rank| match sort {
        Some("name") => Some(0),
        Some("partitions") => Some(topic.partition_count()),
        _ if page.term.is_empty() => None,
        _ => Some(Rank::OtherValue as usize - match_rank as usize),
    };
    let weight = |condition: Condition| Condition::ALL.len() - condition as usize;
    let occurs = |condition: &Condition| page.metadata.counts.partition_count_in(*condition) > 0;
    let weight_max = Condition::ALL.into_iter().find(occurs).map_or(0, weight);

    let mut first = BinaryHeap::new();
    let mut total = 0;
    for (topic, match_rank) in found {
        total += 1;
        let name = topic.name();
        let plain = plain_rank(topic, match_rank);
        let key = |rank| (Reverse(rank), sort.is_none() && is_internal(name), name);
        // Most topics would sort after the last kept one even in the worst condition, so their
        // condition need not be looked up.
        if first.len() == limit && first.peek() < Some(&key(plain.unwrap_or(weight_max))) {
            continue;
        }

        let rank =
            plain.or_else(|| worst_condition(page, topic).map(|(condition, _)| weight(condition)));
        let own = key(rank.unwrap_or(0));
        if first.len() < limit {
            first.push(own);
        } else if let Some(mut last) = first.peek_mut().filter(|last| own < **last) {
            *last = own;
        }
    }

    let names = first.into_sorted_vec().into_iter().map(|(.., name)| name);
    (names.collect(), total)
}

pub(super) fn list(page: &Page<'_>, size: Size) -> Html {
    let (found, total) = first_matches(page, page.rows_end(size));
    let columns = [
        "Name|name",
        "Partitions|n",
        "Replicas|n wide",
        "State",
        "Set on the topic|mono dim wider",
    ];
    let mut table = Table::new("Topics", size, columns);
    table.rows_min = total;
    if size == Size::Full {
        let orders = [
            ("", "relevance"),
            ("name", "name"),
            ("partitions", "partitions"),
        ];
        table = table.note(html! { "sort by " (page.choices("sort", orders)) });
    }

    let topics = found
        .iter()
        .filter_map(|name| page.image.topic_by_name(name));
    table.render(page, topics, |topic| {
        let condition = match unhealthy_state(page, topic) {
            Some((severity, words)) => state(severity, words),
            None => healthy_state(page, ONLINE),
        };
        [
            html! { span.whole { (page.topic_link(topic.name())) } },
            text(number(topic.partition_count())),
            optional(replica_count(topic)),
            condition,
            optional(config_cell(page, topic)),
        ]
    })
}

/// The topic that the parameter `name` names. The history remains after it was deleted.
pub(super) fn topic_page(page: &Page<'_>) -> Result<Html, Error> {
    let name = page.query.get("name");
    let name = name.ok_or_else(|| Error::invalid("'name' is missing."))?;
    let topic = page.image.topic_by_name(name);
    let note = page.metadata.counts.min_isr(name).describe();
    let filter = Filter {
        topic: Some(name.to_owned()),
        ..Filter::default()
    };

    Ok(html! {
        div.title {
            h2 { (text(name)) }
            @if let Some(topic) = topic {
                span.mono.dim { (base64url(topic.id())) }
                // A page of partitions pushes these sections off the screen.
                a href="#acls" { "Go to its ACLs" }
                a href="#configs" { "Go to its configs" }
            }
        }
        div.columns {
            div {
                @if let Some(topic) = topic {
                    (verdict::findings_in(page, Scope::Topic(name)))
                    (partitions::topic_table(page, topic, &note))
                    (acls::topic_acls(page, name))
                    div #configs { (config_table(page, name)) }
                } @else {
                    (deleted::topic_page(page, name))
                    (acls::topic_acls(page, name))
                }
            }
            (changes::feed(page, &filter))
        }
    })
}

/// The assumed value, and its source, of a config that a broker's `server.properties` can set under
/// one of `names`.
fn assumed_value(page: &Page<'_>, key: &str, default: Html, names: &[&str]) -> (Html, Html) {
    let stated = page.metadata.counts.default_min_isr.static_value();
    let (value, source) = match stated {
        Some(value) if key == MIN_ISR => (text(value), "this node's value"),
        _ => (default, "Kafka's default"),
    };
    let names = names.join(" or ");
    let source = format!("assumed: {source}, unless a broker's server.properties sets {names}");
    (value, html! { span.dim { (source) } })
}

/// The table of a topic's configs. A value that the metadata does not determine is marked as
/// assumed.
fn config_table(page: &Page<'_>, topic: &str) -> Html {
    let values = |broker| {
        let layers = Layers::of_broker(page.image, broker);
        effective_configs(layers, |key| page.image.topic_config(topic)?.get(key))
    };

    // The values that single brokers set dynamically, by the name of the config.
    let mut overrides = BTreeMap::<_, Vec<_>>::new();
    let brokers = page.image.brokers().keys();
    for id in brokers.filter(|id| page.image.config(&ConfigResource::broker(**id)).is_some()) {
        let configs = values(Some(*id)).into_iter();
        for config in configs.filter(|config| config.source == Source::Node) {
            let of_key = overrides.entry(config.definition.name).or_default();
            of_key.push((id, config.value.unwrap_or_default()));
        }
    }

    let mut configs = values(None);
    configs.sort_by_key(|config| config.source.id());
    let mut main_rows = Vec::new();
    let mut unset_rows = Vec::new();
    for config in configs {
        let key = config.definition.name;
        let fallbacks = config.definition.fallbacks;
        let known = config_value(key, &config.value.unwrap_or_default());
        let (value, source) = match config.source {
            Source::Topic => (known, html! { b { "topic" } }),
            Source::Cluster => (known, text("cluster")),
            _ if fallbacks.is_empty() => (known, html! { span.dim { "default" } }),
            _ => assumed_value(page, key, known, fallbacks),
        };
        let source = html! {
            (source)
            @for (id, value) in overrides.get(key).into_iter().flatten() {
                "; on broker " (page.broker_link(id.0)) ": " (config_value(key, value))
            }
        };

        let row = [html! { span.whole.key { (key) } }, value, source];
        let is_dynamic = matches!(config.source, Source::Topic | Source::Cluster);
        if is_dynamic || MAIN_CONFIGS.contains(&key) || overrides.contains_key(key) {
            main_rows.push(row);
        } else {
            unset_rows.push(row);
        }
    }

    let table = |title, rows: &[_]| {
        let columns = ["Config|mono", "Value|mono value", "Source|name"];
        Table::new(title, Size::Fixed, columns).render_rows(page, rows, rows.len())
    };
    html! {
        (table("Configuration", &main_rows))
        details #unset.box {
            summary { b { "Other configs, which have no dynamic value" } }
            (table("Not set", &unset_rows))
        }
    }
}

//! The tables of the quorum, the controllers and the brokers, and the page of a broker.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::image::{Broker, BrokerPhase, Controller, Endpoint, FeatureRange};
use kraftd_core::node::Replica;
use kraftd_core::types::features::METADATA_VERSION;
use kraftd_core::types::format::{age_ms, clock, count, duration, list, number};
use kraftd_core::types::ids::base64url;
use kraftd_core::types::{MetadataVersion, NodeId, Timestamp};
use kraftd_diagnosis::Severity::{self, Critical, Degraded};
use kraftd_diagnosis::facts::poller::Urgency as _;
use kraftd_diagnosis::{Check, Scope, Subject, Verdict, health};
use maud::{Html, html};

use super::request::{Page, UNKNOWN};
use super::search::Values;
use super::table::{Size, Table};
use super::words::{address, ago, is_blank, optional, prose, state, text};
use super::{changes, partitions, protections, verdict};
use crate::inspection::history::filter::Filter;
use crate::inspection::http::response::Error;
use crate::inspection::http::workers::in_parallel;

const BROKER_COLUMNS: [&str; 12] = [
    "Broker",
    "State|name",
    "Host|mono",
    "Up for|n wide sparse",
    "Rack|wide sparse",
    "Listeners|mono widest",
    "Leaders|n",
    "Replicas|n wide",
    "Disk|n wide sparse",
    "Heartbeat|n wider sparse",
    "Directories|dim wider sparse",
    "Supports|dim widest",
];

const ACTIVE: &str = "active";
const SHUTTING_DOWN: &str = "shutting down";

const NO_VOTER_STATE_NOTE: &str = "A log directory does not show whether the voters are running. \
    To query them, use `kraftd quorum --bootstrap-controller HOST:PORT`.";

/// The newest `metadata.version` that a node supports. Nodes do not report their release.
fn max_metadata_version(features: &BTreeMap<String, FeatureRange>) -> Option<String> {
    let (_, level) = *features.get(METADATA_VERSION)?;
    Some(match MetadataVersion::from_level(level) {
        Some(version) => version.name().to_owned(),
        None => format!("level {level}"),
    })
}

fn listeners(endpoints: &[Endpoint]) -> Html {
    html! {
        @for endpoint in endpoints {
            (address(&endpoint.address().to_string())) " "
        }
    }
}

fn add_listener_values(endpoints: &[Endpoint], values: &mut Values<'_>) {
    for endpoint in endpoints {
        values.name(&endpoint.host);
        values.name(endpoint.address());
    }
}

/// Renders the section of the quorum with a sentence in place of its table. A search leaves it out.
fn quorum_without_table(size: Size, note: &Html, sentence: &str) -> Html {
    html! {
        @if size != Size::Matches {
            section {
                div.head { h2 { "Quorum" } span.note { (note) } }
                p.answer.dim { span { (prose(sentence)) } }
            }
        }
    }
}

pub(super) fn quorum(page: &Page<'_>, size: Size) -> Html {
    if page.is_past() {
        let note = html! { "epoch " (number(page.metadata.provenance.epoch)) };
        let leader = match page.leader() {
            Some(id) => format!("Controller {id} led this epoch."),
            None => "The leader at this moment is unknown.".to_owned(),
        };
        let sentence = format!("{leader} The log does not record the state of the voters.");
        return quorum_without_table(size, &note, &sentence);
    }

    let status = &page.facts.status;
    let note = html! {
        "epoch " (number(status.epoch))
        @if let Some(election) = status.last_election {
            " · last election " (ago(election.ended_at, page.now))
            ", took " (duration(election.duration_ms))
        }
        " · kraft.version " (status.kraft_version)
    };
    if status.followed_files.is_some() {
        return quorum_without_table(size, &note, NO_VOTER_STATE_NOTE);
    }

    // Only the full table lists the brokers among the observers.
    let is_listed = |id| size == Size::Full || page.image.broker(id).is_none();
    let observers = status.observers.iter().filter(|node| is_listed(node.id));
    let voters = status.voters.iter().map(|voter| (voter, "voter"));
    let replicas = voters.chain(observers.map(|observer| (observer, "observer")));

    let columns = [
        "Node",
        "Role",
        "Address|mono",
        "Runs|wide",
        "Log end|n wide",
        "Lag|n",
        "Last fetch|n wide",
        "Directory id|mono dim widest",
        "Supports|dim wider",
    ];
    let mut table = Table::new("Quorum", size, columns).note(note);
    table.total = Some(count(status.voters.len(), "voter"));
    if size == Size::Preview {
        table.foot = protections::summary(page);
    }
    table.render_found(
        page,
        replicas,
        |(node, kind), values| add_replica_values(page, node, kind, values),
        |(node, kind)| replica_cells(page, node, kind),
    )
}

/// The role or the fault of a replica. It has no severity if nothing is known of its health.
fn role<'a>(page: &Page<'a>, replica: &Replica, kind: &'a str) -> (Option<Severity>, &'a str) {
    let status = &page.facts.status;
    let id = replica.id;
    let fine = page.healthy_severity();
    let (of_fault, of_self) = match status.leader {
        Some(_) => (Degraded, fine),
        None => (Critical, Degraded),
    };

    match health::replica_fault(status, replica) {
        Some(fault) => (Some(of_fault), fault.state.label()),
        None if status.leader == Some(id) => (Some(fine), "leader"),
        None if id == status.node_id => (Some(of_self), status.role.as_str()),
        None if replica.last_fetch.is_none() => (None, kind),
        None if kind == "voter" => (Some(fine), "follower"),
        None => (Some(fine), page.image.broker(id).map_or(kind, |_| "broker")),
    }
}

/// How far a replica is behind the leader, in records and in time.
fn lag(page: &Page<'_>, replica: &Replica) -> Option<String> {
    let status = &page.facts.status;
    if status.leader == Some(replica.id) {
        return None;
    }

    let records = number(health::reported_progress(status, replica).lag?);
    match health::lag_ms(status, replica).filter(|ms| *ms >= 1_000) {
        Some(ms) => Some(format!("{records} ({})", duration(ms))),
        None => Some(records),
    }
}

/// The newest `metadata.version` that a controller or a broker supports.
fn max_version_of(page: &Page<'_>, id: NodeId) -> Option<String> {
    match page.image.controllers().get(&id) {
        Some(controller) => max_metadata_version(&controller.features),
        None => max_metadata_version(&page.image.broker(id)?.features),
    }
}

fn add_replica_values(page: &Page<'_>, replica: &Replica, kind: &str, values: &mut Values<'_>) {
    let id = replica.id;
    let (_, role) = role(page, replica, kind);
    values.name(id);
    values.name(format_args!("node {id}"));
    values.name(format_args!("{kind} {id}"));

    values.add(role);
    values.add_all(&replica.address);
    values.add_all(page.facts.implementation(id));
    values.add_all(lag(page, replica));
    values.add_all(max_version_of(page, id));
    values.id(replica.directory_id);
    if let Some(end) = replica.log_end {
        values.number(end);
    }
}

fn replica_cells(page: &Page<'_>, replica: &Replica, kind: &str) -> [Html; 9] {
    let status = &page.facts.status;
    let id = replica.id;
    let is_leader = status.leader == Some(id);
    let is_broker = page.image.broker(id).is_some();

    let role = match role(page, replica, kind) {
        (Some(severity), label @ "leader") => state(severity, html! { b { (label) } }),
        (Some(severity), label) => state(severity, label),
        (None, label) => html! { span.state { (label) } },
    };
    let fetched = if is_leader { None } else { replica.last_fetch };
    let directory_id = Some(replica.directory_id).filter(|id| !id.is_nil());

    [
        html! {
            b id={ (kind) "-" (id.0) } {
                @if is_broker { (page.broker_link(id.0)) } @else { (id.0) }
            }
        },
        role,
        optional(replica.address.as_deref().map(address)),
        optional(page.facts.implementation(id)),
        optional(replica.log_end.map(number)),
        optional(lag(page, replica)),
        optional(fetched.map(|time| ago(time, health::report_time(status)))),
        optional(directory_id.map(base64url)),
        optional(max_version_of(page, id)),
    ]
}

pub(super) fn controllers(page: &Page<'_>, size: Size) -> Html {
    let columns = [
        "Node",
        "Listeners|mono",
        "Incarnation|mono dim wide",
        "Supports|dim",
    ];
    let table = Table::new("Registered controllers", size, columns).in_view("quorum");

    let controllers = page.image.controllers().values();
    let describe = |controller: &&Controller, values: &mut Values<'_>| {
        values.name(controller.id);
        values.name(format_args!("controller {}", controller.id));
        add_listener_values(&controller.endpoints, values);
        values.id(controller.incarnation);
        values.add_all(max_metadata_version(&controller.features));
    };
    table.render_found(page, controllers, describe, |controller| {
        [
            html! { b { (controller.id.0) } },
            listeners(&controller.endpoints),
            text(base64url(controller.incarnation)),
            optional(max_metadata_version(&controller.features)),
        ]
    })
}

fn is_demoted(page: &Page<'_>, id: NodeId) -> bool {
    page.facts.seen.subject().demoted_brokers().contains(id.0)
}

/// The severity and the label of a broker's state, which is as bad as the worst finding about it.
fn broker_state(page: &Page<'_>, id: NodeId) -> (Severity, &'static str) {
    let problems = || {
        let all = page.verdict.iter().flat_map(Verdict::problems);
        all.filter(|problem| problem.brokers == [id])
    };
    let has_problem = |check| problems().any(|problem| problem.check == check);

    let (severity, label) = match BrokerPhase::of(page.image.broker(id)) {
        BrokerPhase::Unregistered => (Degraded, "unregistered"),
        _ if has_problem(Check::BrokerSick) => (Degraded, "sick"),
        _ if has_problem(Check::BrokerSlow) => (Degraded, "slow"),
        BrokerPhase::ShutDown => (Degraded, "shut down"),
        BrokerPhase::Fenced => (Degraded, "fenced"),
        BrokerPhase::ShuttingDown => (Degraded, SHUTTING_DOWN),
        BrokerPhase::Active if has_problem(Check::BrokerSilent) => (Degraded, "silent"),
        BrokerPhase::Active if is_demoted(page, id) => {
            (page.healthy_severity(), page.healthy_label("demoted"))
        }
        BrokerPhase::Active => (page.healthy_severity(), page.healthy_label(ACTIVE)),
    };

    // The worst severity is the smallest.
    let severities = problems().map(|problem| problem.severity);
    (severities.fold(severity, Severity::min), label)
}

/// The registered brokers and those that still have replicas; active ones last.
pub(super) fn brokers(page: &Page<'_>, size: Size) -> Html {
    let assigned = page.metadata.counts.brokers.keys().copied();
    let ids = page.image.brokers().keys().copied().chain(assigned);
    let sorted: BTreeSet<_> = ids.map(|id| (broker_state(page, id), id)).collect();

    let mut labels: Vec<_> = sorted.iter().map(|((_, label), _)| *label).collect();
    labels.sort_unstable_by_key(|label| (*label == ACTIVE, *label));
    let groups = labels.chunk_by(|a, b| a == b);
    let note = list(groups.map(|group| format!("{} {}", group.len(), group[0])));
    // The counts are those of all brokers, so they would contradict a filtered list.
    let note = if page.term.is_empty() {
        note
    } else {
        String::new()
    };
    let table = Table::new("Brokers", size, BROKER_COLUMNS).note(note);
    table.render_found(
        page,
        sorted,
        |(_, id), values| add_broker_values(page, *id, values),
        |(_, id)| broker_cells(page, id),
    )
}

/// The broker that the parameter `name` names. The history remains after it was unregistered.
pub(super) fn broker_page(page: &Page<'_>) -> Result<Html, Error> {
    let id = page.query.read("name", str::parse)?;
    let id: i32 = id.ok_or_else(|| Error::invalid("'name' is missing."))?;

    let scope = Scope::Broker(NodeId(id));
    let subject = Subject {
        scope,
        ..page.facts.seen.subject()
    };
    let filter = Filter {
        broker: Some(id),
        ..Filter::default()
    };
    let cells = BROKER_COLUMNS
        .into_iter()
        .zip(broker_cells(page, NodeId(id)));
    // The title already has the first column, which is the id.
    let cells = cells.skip(1).filter(|(_, cell)| !is_blank(cell));

    Ok(html! {
        div.title { h2 { "Broker " (id) } }
        div.columns {
            div {
                @if let Some(sentence) = subject.why_scope_invalid() {
                    section { p.empty { (sentence) } }
                } @else {
                    @let (forecast, (findings, partitions)) = in_parallel(
                        || verdict::can_stop(page, id),
                        || (verdict::findings_in(page, scope), partitions::broker_table(page, id)),
                    );
                    (findings)
                    (forecast)
                    section {
                        dl.facts.pairs {
                            @for (column, cell) in cells {
                                dt { (column.split('|').next().unwrap_or_default()) } dd { (cell) }
                            }
                        }
                    }
                    (partitions)
                }
            }
            (changes::feed(page, &filter))
        }
    })
}

/// How long a broker has been unfenced at the last record. Nothing if it may have stopped since.
fn uptime(page: &Page<'_>, id: NodeId) -> Option<String> {
    if page.is_stale() {
        return None;
    }

    let metadata = page.metadata;
    page.image.broker(id).filter(|broker| broker.is_active())?;
    let (bound, since) = match metadata.timeline.last_state_event(id) {
        Some((time, _)) => ("", time),
        None => ("≥ ", metadata.timeline.start()?.1),
    };
    let uptime = duration(age_ms(since, metadata.provenance.time));
    Some(format!("{bound}{uptime}"))
}

/// A value in a broker's row, such as its disk usage, and whether it indicates a problem.
struct BrokerMetric {
    words: String,
    is_fault: bool,
}

impl BrokerMetric {
    fn cell(self) -> Html {
        if self.is_fault {
            state(Degraded, self.words)
        } else {
            text(self.words)
        }
    }
}

/// The usage of the broker's fullest volume. Nothing for an earlier state.
fn disk_usage(page: &Page<'_>, id: NodeId) -> Option<BrokerMetric> {
    if page.is_past() {
        return None;
    }

    let disks = page.cluster.brokers.get(&id)?.disks.value()?;
    let fullest = disks.iter().max_by_key(|disk| disk.percent())?;
    Some(BrokerMetric {
        words: format!("{} %", fullest.percent()),
        is_fault: fullest.is_urgent(page.cluster.quorum.disk_warn_percent(page.image)),
    })
}

/// How many of the broker's log directories are online and offline.
fn log_dir_status(page: &Page<'_>, broker: &Broker) -> Option<BrokerMetric> {
    // A fenced broker reports nothing about its directories.
    let online = broker.directories.len();
    if broker.fenced || online == 0 {
        return None;
    }

    let load = page.metadata.counts.brokers.get(&broker.id);
    let offline = load.map_or(0, |load| load.offline_directory_count(broker));
    let words = match offline {
        // Without an offline directory, the cell stays empty in the overview, which lacks space,
        // and for stale metadata, which may hide a failure.
        0 if page.view().is_empty() || page.is_stale() => return None,
        0 => format!("{online} online"),
        _ => format!("{offline} offline, {online} online"),
    };
    let is_fault = offline > 0;
    Some(BrokerMetric { words, is_fault })
}

/// The words that follow the `label` of a broker's state, and the time that ends them.
fn state_details(page: &Page<'_>, id: NodeId, label: &str) -> Option<(String, Option<Timestamp>)> {
    if label == UNKNOWN {
        return Some((format!(", was {ACTIVE}"), None));
    }
    if page.image.broker(id).is_some_and(Broker::is_active) && page.view() != "broker" {
        return None;
    }

    let (time, event) = page.metadata.timeline.last_state_event(id)?;
    let words = page.facts.seen.subject().describe_event(id, event);

    // An event such as "was fenced" would only repeat the label.
    let is_repetition = words.ends_with(label) || label == SHUTTING_DOWN;
    if is_repetition {
        return Some((" since ".to_owned(), Some(time)));
    }

    // A fencing right after a gap does not tell when the broker has failed.
    let is_fenced = page.image.broker(id).is_some_and(|broker| broker.fenced);
    let is_time_known = !is_fenced || page.gaps.before_fencing(time).is_none();
    let preposition = if is_time_known { "at" } else { "before" };
    Some((format!(", {words} {preposition} "), Some(time)))
}

fn add_broker_values(page: &Page<'_>, id: NodeId, values: &mut Values<'_>) {
    values.name(id);
    values.name(format_args!("broker {id}"));

    let (_, label) = broker_state(page, id);
    values.add(label);
    // The last known state of stale metadata has no time. A search for "active" must not find it.
    if let Some((words, Some(_))) = state_details(page, id, label) {
        values.add(format_args!("{label}{words}"));
    }

    if let Some(load) = page.metadata.counts.brokers.get(&id) {
        values.number(load.leader_count);
        values.number(load.replica_count());
    }
    if let Some(broker) = page.image.broker(id) {
        add_listener_values(&broker.endpoints, values);
        values.add_all(&broker.rack);
        values.add_all(max_metadata_version(&broker.features));
        let readings = [disk_usage(page, id), log_dir_status(page, broker)];
        values.add_all(readings.into_iter().flatten().map(|reading| reading.words));
    }
}

fn broker_cells(page: &Page<'_>, id: NodeId) -> [Html; 12] {
    let status = &page.facts.status;
    let broker = page.image.broker(id);
    let loads = &page.metadata.counts.brokers;
    let load = loads.get(&id).cloned().unwrap_or_default();
    let (severity, label) = broker_state(page, id);

    let age = if page.is_past() {
        None
    } else {
        status.heartbeat_ages_ms.get(&id)
    };
    let heartbeat = age.map(|ms| Timestamp(status.at.0.saturating_sub_unsigned(*ms)));
    let host = broker.and_then(|broker| broker.endpoints.first());
    let directories = broker.and_then(|broker| log_dir_status(page, broker));

    [
        html! { b id={ "broker-" (id.0) } { (page.broker_link(id.0)) } },
        html! {
            (state(severity, label))
            @if let Some((words, time)) = state_details(page, id, label) {
                span.dim { (words) @if let Some(time) = time { (clock(time, page.now)) } }
            }
        },
        optional(host.map(|endpoint| html! { span.whole.host { (text(&endpoint.host)) } })),
        optional(uptime(page, id)),
        optional(broker.and_then(|broker| broker.rack.as_ref()).map(text)),
        optional(broker.map(|broker| listeners(&broker.endpoints))),
        text(number(load.leader_count)),
        text(number(load.replica_count())),
        optional(disk_usage(page, id).map(BrokerMetric::cell)),
        optional(heartbeat.map(|time| ago(time, status.at))),
        optional(directories.map(BrokerMetric::cell)),
        optional(broker.and_then(|broker| max_metadata_version(&broker.features))),
    ]
}

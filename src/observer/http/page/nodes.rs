//! The tables of the quorum, the controllers and the brokers, and the page of a broker.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::image::{Broker, BrokerPhase, Endpoint, FeatureRange};
use kraftd_core::node::Replica;
use kraftd_core::types::features::METADATA_VERSION;
use kraftd_core::types::format::{age_ms, clock, count, duration, list, number};
use kraftd_core::types::ids::base64url;
use kraftd_core::types::{MetadataVersion, NodeId, Timestamp};
use kraftd_diagnosis::Severity::{self, Critical, Degraded, Healthy};
use kraftd_diagnosis::facts::meter::Urgency as _;
use kraftd_diagnosis::{Check, Scope, Subject, Verdict, health};
use maud::{Html, html};

use super::request::Page;
use super::table::{Size, Table};
use super::words::{address, ago, is_blank, optional, prose, state, text};
use super::{changes, partitions, protections, verdict};
use crate::observer::history::filter::Filter;
use crate::observer::http::response::Error;
use crate::observer::http::workers::in_parallel;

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

const NO_VOTERS: &str = "A log directory does not show whether the voters are running. To query \
                         them, use `kraftd quorum --bootstrap-controller HOST:PORT`.";

/// The newest `metadata.version` that a node supports. Nodes do not report their release.
fn supported(features: &BTreeMap<String, FeatureRange>) -> Option<String> {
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

/// The table of the quorum. Nothing for an earlier state: the log does not record the progress of
/// replicas.
pub(super) fn quorum(page: &Page<'_>, size: Size) -> Html {
    if page.is_past() {
        return Html::default();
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
        return html! {
            @if size != Size::Matches {
                section {
                    div.head { h2 { "Quorum" } span.note { (note) } }
                    p.answer.dim { span { (prose(NO_VOTERS)) } }
                }
            }
        };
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
    let cells = |(node, kind)| replica(page, node, kind);
    table.render_found(page, "node", replicas, cells)
}

fn replica(page: &Page<'_>, replica: &Replica, kind: &str) -> [Html; 9] {
    let status = &page.facts.status;
    let id = replica.id;
    let is_leader = status.leader == Some(id);
    let broker = page.image.broker(id);

    let (of_fault, of_self) = match status.leader {
        Some(_) => (Degraded, Healthy),
        None => (Critical, Degraded),
    };
    let role = match health::replica_fault(status, replica) {
        Some(fault) => state(of_fault, fault.state.label()),
        None if is_leader => state(Healthy, html! { b { "leader" } }),
        None if id == status.node_id => state(of_self, status.role.as_str()),
        None if replica.last_fetch.is_none() => html! { span.state { (kind) } },
        None if kind == "voter" => state(Healthy, "follower"),
        None => state(Healthy, broker.map_or(kind, |_| "broker")),
    };

    let (lag_records, fetched) = if is_leader {
        (None, None)
    } else {
        let progress = health::reported_progress(status, replica);
        (progress.lag, replica.last_fetch)
    };
    let lag = lag_records.map(|records| {
        match health::lag_ms(status, replica).filter(|ms| *ms >= 1_000) {
            Some(ms) => format!("{} ({})", number(records), duration(ms)),
            None => number(records),
        }
    });
    let controller = page.image.controllers().get(&id);
    let features = controller.map(|controller| &controller.features);
    let features = features.or_else(|| Some(&broker?.features));
    let directory_id = Some(replica.directory_id).filter(|id| !id.is_nil());

    [
        html! {
            b id={ (kind) "-" (id.0) } {
                @if broker.is_some() { (page.broker_link(id.0)) } @else { (id.0) }
            }
        },
        role,
        optional(replica.address.as_deref().map(address)),
        optional(page.facts.implementation(id)),
        optional(replica.log_end.map(number)),
        optional(lag),
        optional(fetched.map(|time| ago(time, health::report_time(status)))),
        optional(directory_id.map(base64url)),
        optional(features.and_then(supported)),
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
    table.render_found(page, "controller", controllers, |controller| {
        [
            html! { b { (controller.id.0) } },
            listeners(&controller.endpoints),
            text(base64url(controller.incarnation)),
            optional(supported(&controller.features)),
        ]
    })
}

/// The severity and the label of a broker's state, which is as bad as the worst finding about it.
fn broker_state(page: &Page<'_>, id: NodeId) -> (Severity, &'static str) {
    let problems = || {
        let all = page.verdict.iter().flat_map(Verdict::problems);
        all.filter(|problem| problem.brokers == [id.0])
    };
    let has_problem = |check| problems().any(|problem| problem.check == check);

    let (severity, label) = match BrokerPhase::of(page.image.broker(id)) {
        BrokerPhase::Unregistered => (Degraded, "unregistered"),
        _ if has_problem(Check::BrokerSick) => (Degraded, "sick"),
        _ if has_problem(Check::BrokerSlow) => (Degraded, "slow"),
        BrokerPhase::ShutDown => (Degraded, "shut down"),
        BrokerPhase::Fenced => (Degraded, "fenced"),
        BrokerPhase::ShuttingDown => (Degraded, "shutting down"),
        BrokerPhase::Active if has_problem(Check::BrokerSilent) => (Degraded, "silent"),
        BrokerPhase::Active if page.facts.seen.subject().demoted_brokers().contains(id.0) => {
            (page.fine(), "demoted")
        }
        BrokerPhase::Active => (page.fine(), "active"),
    };

    // The worst severity is the smallest.
    let severities = problems().map(|problem| problem.severity);
    (severities.fold(severity, Severity::min), label)
}

/// The registered brokers and those that still have replicas; active ones last.
pub(super) fn brokers(page: &Page<'_>, size: Size) -> Html {
    let assigned = page.metadata.counts.brokers.keys().copied().map(NodeId);
    let ids = page.image.brokers().keys().copied().chain(assigned);
    let sorted: BTreeSet<_> = ids.map(|id| (broker_state(page, id), id)).collect();

    let mut labels: Vec<_> = sorted.iter().map(|((_, label), _)| *label).collect();
    labels.sort_unstable_by_key(|label| (*label == "active", *label));
    let groups = labels.chunk_by(|a, b| a == b);
    let note = list(groups.map(|group| format!("{} {}", group.len(), group[0])));
    let table = Table::new("Brokers", size, BROKER_COLUMNS).note(note);
    table.render_found(page, "broker", sorted, |(_, id)| broker(page, id))
}

/// The broker that the parameter `name` names. The history remains after it was unregistered.
pub(super) fn one(page: &Page<'_>) -> Result<Html, Error> {
    let id = page.query.read("name", str::parse)?;
    let id: i32 = id.ok_or_else(|| Error::invalid("'name' is missing."))?;

    let scope = Scope::Broker(id);
    let subject = Subject {
        scope,
        ..page.facts.seen.subject()
    };
    let filter = Filter {
        broker: Some(id),
        ..Filter::default()
    };
    let cells = BROKER_COLUMNS.into_iter().zip(broker(page, NodeId(id)));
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
                        || (verdict::of(page, scope), partitions::of_broker(page, id)),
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

/// How long a broker has been unfenced at the last record.
fn uptime(page: &Page<'_>, id: NodeId) -> Option<String> {
    let metadata = page.metadata;
    page.image.broker(id).filter(|broker| broker.is_active())?;
    let (bound, since) = match metadata.timeline.last_state_event(id.0) {
        Some((time, _)) => ("", time),
        None => ("≥ ", metadata.timeline.start()?.1),
    };
    let uptime = duration(age_ms(since, metadata.provenance.time));
    Some(format!("{bound}{uptime}"))
}

/// The usage of the broker's fullest volume. Nothing for an earlier state.
fn disk(page: &Page<'_>, id: NodeId) -> Option<Html> {
    if page.is_past() {
        return None;
    }

    let disks = page.cluster.brokers.get(&id.0)?.disks.value()?;
    let fullest = disks.iter().max_by_key(|disk| disk.percent())?;
    let level = format!("{} %", fullest.percent());
    if fullest.is_urgent(page.cluster.quorum.disk_warn_percent(page.image)) {
        Some(state(Degraded, level))
    } else {
        Some(text(level))
    }
}

fn broker(page: &Page<'_>, id: NodeId) -> [Html; 12] {
    let status = &page.facts.status;
    let broker = page.image.broker(id);
    let loads = &page.metadata.counts.brokers;
    let load = loads.get(&id.0).cloned().unwrap_or_default();
    let (severity, label) = broker_state(page, id);

    let age = if page.is_past() {
        None
    } else {
        status.heartbeat_ages_ms.get(&id)
    };
    let heartbeat = age.map(|ms| Timestamp(status.at.0.saturating_sub_unsigned(*ms)));
    let event = if !broker.is_some_and(Broker::is_active) || page.view() == "broker" {
        page.metadata.timeline.last_state_event(id.0)
    } else {
        None
    };
    let host = broker.and_then(|broker| broker.endpoints.first());

    // A fenced broker reports nothing about its directories.
    let directories = broker
        .filter(|broker| !broker.fenced && !broker.directories.is_empty())
        // The overview has space only for a failure.
        .filter(|broker| !page.view().is_empty() || load.offline_directory_count(broker) > 0)
        .map(|broker| {
            let online = broker.directories.len();
            match load.offline_directory_count(broker) {
                0 => text(format!("{online} online")),
                offline => state(Degraded, format!("{offline} offline, {online} online")),
            }
        });

    [
        html! { b id={ "broker-" (id.0) } { (page.broker_link(id.0)) } },
        html! {
            (state(severity, label))
            @if let Some((time, event)) = event {
                @let words = page.facts.seen.subject().describe_event(id.0, event);
                span.dim { ", " (words) " at " (clock(time, page.now)) }
            }
        },
        optional(host.map(|endpoint| html! { span.whole.host { (text(&endpoint.host)) } })),
        optional(uptime(page, id)),
        optional(broker.and_then(|broker| broker.rack.as_ref()).map(text)),
        optional(broker.map(|broker| listeners(&broker.endpoints))),
        text(number(load.leader_count)),
        text(number(load.replica_count())),
        optional(disk(page, id)),
        optional(heartbeat.map(|time| ago(time, status.at))),
        optional(directories),
        optional(broker.and_then(|broker| supported(&broker.features))),
    ]
}

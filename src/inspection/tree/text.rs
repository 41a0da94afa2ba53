//! The tree as text for people: a directory as a table, a leaf as its fields.

use std::fmt::Write as _;
use std::io::{self, Write};

use kraftd_core::image::{Acl, Broker, BrokerPhase, Endpoint, Partition};
use kraftd_core::types::{Offset, counted, ids};
use serde_json::Value;

use super::iso_time;
use super::leaf::{Leaf, recovery_state};
use super::names;
pub use super::names::one_line;
use super::nodes::{Directory, Named, Node, View};
use super::provenance::Provenance;

/// The rows that are aligned with one another and buffered before they are written.
const ALIGNED_ROWS_MAX: usize = 1000;

/// Writes a node: the entries of a directory, or the value of a leaf.
///
/// # Errors
/// If writing to `out` fails.
pub fn write(view: View<'_>, node: Node<'_>, out: &mut dyn Write) -> io::Result<()> {
    match node {
        Node::Leaf(leaf) => write_leaf(&leaf.json(view.show_secrets), out),
        // `byId` and `byName` have the same topics, so only one of them is listed.
        Node::Directory(Directory::Topics) => {
            write(view, Node::Directory(Directory::TopicsByName), out)
        }
        Node::Directory(directory) => {
            let header = Vec::from_iter(header(directory).iter().map(ToString::to_string));
            let mut rows = Vec::from_iter((!header.is_empty()).then_some(header));
            for child in view.children(directory) {
                rows.push(row(view, directory, child));
                if rows.len() >= ALIGNED_ROWS_MAX {
                    write_aligned(&rows, out)?;
                    rows.clear();
                }
            }
            write_aligned(&rows, out)
        }
    }
}

fn write_leaf(value: &Value, out: &mut dyn Write) -> io::Result<()> {
    let Value::Object(fields) = value else {
        return writeln!(out, "{}", one_line_value(value));
    };
    let width = fields.keys().map(String::len).max().unwrap_or(0);
    for (name, value) in fields {
        writeln!(out, "{name:width$}  {}", one_line_value(value))?;
    }
    Ok(())
}

/// A value on one line: texts without quotes, lists and objects separated by commas.
fn one_line_value(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => one_line(text),
        Value::Array(values) if values.is_empty() => "-".to_owned(),
        Value::Array(values) => values
            .iter()
            .map(one_line_value)
            .collect::<Vec<_>>()
            .join(", "),
        Value::Object(fields) => {
            if let (2, Some(min), Some(max)) = (fields.len(), fields.get("min"), fields.get("max"))
            {
                return format!("{min}..{max}");
            }

            let each = fields.iter();
            let each = each.map(|(name, value)| format!("{name}={}", one_line_value(value)));
            each.collect::<Vec<_>>().join(" ")
        }
        Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}

fn header(directory: Directory<'_>) -> &'static [&'static str] {
    match directory {
        Directory::AclsById => &[
            "ID",
            "PRINCIPAL",
            "PERMISSION",
            "OPERATION",
            "RESOURCE",
            "PATTERN",
            "HOST",
        ],
        Directory::Brokers => &["ID", "STATE", "EPOCH", "RACK", "LISTENERS", "DIRECTORIES"],
        Directory::Controllers => &["ID", "INCARNATION", "LISTENERS"],
        Directory::Topic(_) => &[
            "PARTITION",
            "LEADER",
            "LEADER-EPOCH",
            "EPOCH",
            "REPLICAS",
            "ISR",
            "MORE",
        ],
        Directory::TopicsById => &["ID", "PARTITIONS", "NAME"],
        Directory::TopicsByName => &["NAME", "PARTITIONS", "ID"],
        _ => &[],
    }
}

fn row(view: View<'_>, directory: Directory<'_>, (name, node): Named<'_>) -> Vec<String> {
    let name = one_line(&name);
    match node {
        Node::Leaf(Leaf::Acl(acl)) => acl_row(name, acl),
        Node::Leaf(Leaf::Broker(broker)) => broker_row(name, broker),
        Node::Leaf(Leaf::Controller(controller)) => vec![
            name,
            ids::base64url(controller.incarnation),
            listeners(&controller.endpoints),
        ],
        Node::Leaf(Leaf::Partition(partition)) => partition_row(name, partition),
        Node::Leaf(Leaf::Provenance(position)) => vec![name, provenance_text(position)],
        Node::Leaf(leaf) => vec![name, one_line_value(&leaf.json(view.show_secrets))],
        Node::Directory(Directory::Topic(topic)) => {
            let count = topic.partition_count().to_string();
            let other = match directory {
                Directory::TopicsById => topic.name().to_owned(),
                _ => ids::base64url(topic.id()),
            };
            vec![name, count, other]
        }
        Node::Directory(inner) => vec![format!("{name}/"), summary(view, inner)],
    }
}

fn provenance_text(provenance: Provenance) -> String {
    if provenance.offset < Offset::ZERO {
        return "empty log".to_owned();
    }
    let offset = provenance.offset;
    let epoch = provenance.epoch;
    let time = iso_time(provenance.time);
    let mut text = format!("after offset {offset}, epoch {epoch}, {time}");
    if let Some(known) = provenance.committed.filter(|known| *known < offset) {
        let _ = write!(text, ", committed at least up to {known}");
    }
    text
}

fn acl_row(name: String, acl: &Acl) -> Vec<String> {
    let resource_type = names::acl_resource_type(acl.resource_type);
    vec![
        name,
        one_line(&acl.principal),
        names::acl_permission(acl.permission_type),
        names::acl_operation(acl.operation),
        format!("{resource_type} {}", one_line(&acl.resource_name)),
        names::acl_pattern_type(acl.pattern_type),
        one_line(&acl.host),
    ]
}

fn broker_row(name: String, broker: &Broker) -> Vec<String> {
    let state = match BrokerPhase::of(Some(broker)) {
        BrokerPhase::ShutDown => "fenced, shut down",
        BrokerPhase::Fenced | BrokerPhase::Unregistered => "fenced",
        BrokerPhase::ShuttingDown => "shutting down",
        BrokerPhase::Active => "active",
    };
    let cordoned = broker.cordoned_directories.as_ref().map_or(0, Vec::len);
    let mut directories = broker.directories.len().to_string();
    if cordoned > 0 {
        let _ = write!(directories, ", {cordoned} cordoned");
    }

    let rack = broker.rack.as_deref().unwrap_or("-");
    vec![
        name,
        state.to_owned(),
        broker.epoch.to_string(),
        one_line(rack),
        listeners(&broker.endpoints),
        directories,
    ]
}

pub(in crate::inspection) fn listeners(endpoints: &[Endpoint]) -> String {
    let each = endpoints.iter();
    let each = each.map(|endpoint| format!("{}://{}", endpoint.name, endpoint.address()));
    one_line(&each.collect::<Vec<_>>().join(","))
}

fn partition_row(name: String, partition: Partition<'_>) -> Vec<String> {
    let mut more = Vec::new();
    for (what, list) in [
        ("adding", partition.adding()),
        ("removing", partition.removing()),
        ("elr", partition.elr()),
        ("lastKnownElr", partition.last_known_elr()),
    ] {
        if !list.is_empty() {
            more.push(format!("{what}={}", numbers(list)));
        }
    }
    if partition.recovering() {
        more.push(recovery_state(partition.recovering()).to_owned());
    }

    let leader = match partition.leader() {
        -1 => "none".to_owned(),
        id => id.to_string(),
    };
    vec![
        name,
        leader,
        partition.leader_epoch().to_string(),
        partition.partition_epoch().to_string(),
        numbers(partition.replicas()),
        numbers(partition.isr()),
        more.join(" "),
    ]
}

/// Broker ids separated by commas, `-` for none.
pub(in crate::inspection) fn numbers(list: &[i32]) -> String {
    if list.is_empty() {
        return "-".to_owned();
    }
    let texts: Vec<String> = list.iter().map(ToString::to_string).collect();
    texts.join(",")
}

/// A short description of the content of a directory.
fn summary(view: View<'_>, directory: Directory<'_>) -> String {
    let image = view.image.without_open_transaction();
    match directory {
        Directory::Acls | Directory::AclsById => counted(image.acls().by_id().len(), "entry"),
        Directory::ClientQuotas => counted(image.quotas().len(), "entity"),
        Directory::Cluster => {
            let brokers = summary(view, Directory::Brokers);
            format!("{brokers}, {}", summary(view, Directory::Controllers))
        }
        Directory::Brokers => {
            let fenced = image.brokers().values().filter(|broker| broker.fenced);
            let brokers = counted(image.brokers().len(), "broker");
            match fenced.count() {
                0 => brokers,
                fenced => format!("{brokers} ({fenced} fenced)"),
            }
        }
        Directory::Controllers => counted(image.controllers().len(), "controller"),
        Directory::Configs => counted(view.children(directory).count(), "resource"),
        Directory::DelegationToken => counted(image.tokens().len(), "token"),
        Directory::ProducerIds => format!("next {}", image.next_producer_id()),
        Directory::Scram => counted(image.scram().len(), "credential"),
        Directory::Topics => {
            let topics = counted(image.topic_count(), "topic");
            format!(
                "{topics}, {}",
                counted(image.partition_count(), "partition")
            )
        }
        Directory::TopicsById | Directory::TopicsByName => counted(image.topic_count(), "topic"),
        Directory::ScramMechanism(_) => counted(view.children(directory).count(), "credential"),
        Directory::Root | Directory::Features | Directory::Quota(_) | Directory::Config(..) => {
            let each = view.children(directory).map(|(name, node)| match node {
                Node::Leaf(leaf) => {
                    let value = one_line_value(&leaf.json(view.show_secrets));
                    format!("{}={value}", one_line(&name))
                }
                Node::Directory(_) => one_line(&name),
            });
            each.collect::<Vec<_>>().join(" ")
        }
        Directory::Topic(topic) => counted(topic.partition_count(), "partition"),
    }
}

/// Writes rows with aligned columns. The last cell of a row does not widen its column.
fn write_aligned(rows: &[Vec<String>], out: &mut dyn Write) -> io::Result<()> {
    let mut widths: Vec<usize> = Vec::new();
    for row in rows {
        for (at, cell) in row.iter().enumerate().take(row.len().saturating_sub(1)) {
            let width = cell.chars().count();
            match widths.get_mut(at) {
                Some(known) => *known = (*known).max(width),
                None => widths.push(width),
            }
        }
    }

    for row in rows {
        let mut line = String::new();
        for (at, cell) in row.iter().enumerate() {
            let width = widths.get(at).copied().unwrap_or(0);
            let _ = write!(line, "{cell:width$}  ");
        }
        writeln!(out, "{}", line.trim_end())?;
    }
    Ok(())
}

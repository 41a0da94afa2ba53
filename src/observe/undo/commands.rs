//! Command lines of Kafka's tools. An error is why a tool cannot express the value.

use std::fmt::Write as _;

use crate::image::{Acl, ConfigResource, QuotaEntity, configs};
use crate::observe::change::Definition;
use crate::observe::names;
use crate::types::OneLine;
use crate::types::shell::CommandLine;

pub(super) type Command = Result<CommandLine, &'static str>;

const UNSUPPORTED: &str = "Kafka's tools cannot express this name";

fn command(tool: &'static str, arguments: &[&str]) -> Command {
    if arguments.iter().any(|it| it.contains('\0')) {
        return Err(UNSUPPORTED);
    }
    let command = CommandLine::new(tool).variable("--bootstrap-server", "BOOTSTRAP");
    Ok(command.args(arguments))
}

/// Whether the tools pass the value unchanged: they trim it, split at `=` and drop brackets.
fn is_plain(value: &str) -> bool {
    let is_trimmed = !value.is_empty() && value.trim() == value;
    is_trimmed && !value.contains(['=', '[', ']']) && OneLine(value).to_string() == value
}

/// Creates the topic; further commands set the values that `--config` cannot.
pub(super) fn create_topic(name: &str, definition: &Definition) -> Vec<Command> {
    let counts = [definition.partitions, definition.replicas].map(|it| it.to_string());
    let mut arguments = vec!["--create", "--topic", name];
    match &definition.assignment {
        Some(assignment) => arguments.extend(["--replica-assignment", assignment]),
        None => arguments.extend([
            "--partitions",
            &counts[0],
            "--replication-factor",
            &counts[1],
        ]),
    }
    let (plain, others): (Vec<_>, Vec<_>) =
        definition.configs.iter().partition(|it| is_plain(&it.1));
    let pairs = Vec::from_iter(plain.iter().map(|(key, value)| format!("{key}={value}")));
    arguments.extend(pairs.iter().flat_map(|pair| ["--config", pair]));
    let resource = ConfigResource::topic(name);
    let others = others
        .iter()
        .map(|it| config(&resource, &it.0, Some(&it.1)));
    Vec::from_iter(std::iter::once(command("kafka-topics.sh", &arguments)).chain(others))
}

pub(super) fn config(resource: &ConfigResource, key: &str, value: Option<&str>) -> Command {
    let kind = match resource.kind {
        configs::TOPIC => "topics",
        configs::BROKER => "brokers",
        configs::CLIENT_METRICS => "client-metrics",
        configs::GROUP => "groups",
        _ => return Err(UNSUPPORTED),
    };
    let name = Some(&*resource.name).filter(|it| !it.is_empty());
    alter(&[(kind, name)], key, value)
}

pub(super) fn quota(entity: &QuotaEntity, key: &str, value: Option<&str>) -> Command {
    let parts = entity
        .iter()
        .map(|(kind, name)| match (&**kind, name.as_deref()) {
            // The tool reads an empty name as the default.
            (_, Some("")) => Err(UNSUPPORTED),
            ("user", name) => Ok(("users", name)),
            ("client-id", name) => Ok(("clients", name)),
            ("ip", name) => Ok(("ips", name)),
            _ => Err(UNSUPPORTED),
        });
    alter(&parts.collect::<Result<Vec<_>, _>>()?, key, value)
}

fn alter(entities: &[(&str, Option<&str>)], key: &str, value: Option<&str>) -> Command {
    if !is_plain(key) || key.contains(',') {
        return Err(UNSUPPORTED);
    }
    let mut arguments = vec!["--alter"];
    for (kind, name) in entities {
        arguments.extend(["--entity-type", kind]);
        match name {
            Some(name) => arguments.extend(["--entity-name", name]),
            None => arguments.push("--entity-default"),
        }
    }
    let run = |last: [&str; 2]| command("kafka-configs.sh", &[&arguments[..], &last].concat());
    match value {
        None => run(["--delete-config", key]),
        Some(value) if !is_plain(value) => {
            let line = format!("{}={}", property(key), property(value));
            Ok(run(["--add-config-file", "/dev/stdin"])?.reading(&line))
        }
        Some(value) if value.contains(',') => run(["--add-config", &format!("{key}=[{value}]")]),
        Some(value) => run(["--add-config", &format!("{key}={value}")]),
    }
}

/// Escapes text for a properties file.
fn property(text: &str) -> String {
    let mut escaped = String::new();
    for unit in text.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte) if byte.is_ascii_graphic() && byte != b'\\' => escaped.push(byte.into()),
            _ => drop(write!(escaped, "\\u{unit:04x}")),
        }
    }
    escaped
}

pub(super) fn acl(acl: &Acl, adds: bool) -> Command {
    // The tool trims them, so it would change another ACL.
    let texts = [&acl.principal, &acl.host, &acl.resource_name];
    if texts.iter().any(|it| it.trim_matches(|c| c <= ' ') != **it) {
        return Err(UNSUPPORTED);
    }
    let name = &*acl.resource_name;
    let pattern = names::acl_pattern_type(acl.pattern_type).to_lowercase();
    let resource: &[&str] = match &*names::acl_resource_type(acl.resource_type) {
        "TOPIC" => &["--topic", name],
        "GROUP" => &["--group", name],
        "CLUSTER" if name == "kafka-cluster" && pattern == "literal" => &["--cluster"],
        "TRANSACTIONAL_ID" => &["--transactional-id", name],
        "DELEGATION_TOKEN" => &["--delegation-token", name],
        "USER" => &["--user-principal", name],
        _ => return Err(UNSUPPORTED),
    };
    let permission = names::acl_permission(acl.permission_type).to_lowercase();
    let [principal, host] = ["principal", "host"].map(|it| format!("--{permission}-{it}"));
    let operation = names::acl_operation(acl.operation).replace('_', "");
    let action: &[&str] = if adds {
        &["--add"]
    } else {
        &["--remove", "--force"]
    };
    let entry = [
        &*principal,
        &acl.principal,
        &host,
        &acl.host,
        "--operation",
        &operation,
    ];
    let pattern = ["--resource-pattern-type", &pattern];
    command(
        "kafka-acls.sh",
        &[action, &entry, resource, &pattern].concat(),
    )
}

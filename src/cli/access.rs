//! `kraftd access`: whether a principal may do something, and the ACL that decides.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::process::ExitCode;

use clap::Args;
use clap::error::ErrorKind;
use kraftd_common::FailureKind;
use kraftd_core::types::Principal;
use kraftd_diagnosis::Severity;
use kraftd_diagnosis::access::{self, ClientIntent, Operation, Question, Resource};

use super::addresses::SourceArgs;
use super::collect::{CollectOptions, Collector};
use super::report;
use super::terminal::Text;
use crate::inspection::source::observation::{Doubt, Observation};

/// Without `--all`, the most notes that are printed below the answer. The lines about assumptions
/// are always printed, and do not count.
const NOTES_SHOWN_MAX: usize = 20;

pub(super) const JSON: &str = "\
kraftd access --json: one object
  allowed                true, false, or null if unknown; without --principal, for any principal
  deniedUnlessSuperUser  whether allowed is false only for those outside super.users, which Kafka
                         hides; always false with --super-users
  partial                whether a client may need a permission that the question leaves out
  reason, notes          the first line, and the others
  acls                   the ACLs in these lines, the deciding one first: the keys of acls/byId/ID,
                         and added (ISO-8601, or null before the history)
  principals             without --principal: each with principal, allowed and reason
";

/// Arguments of `access`.
#[derive(Debug, Args)]
pub(super) struct AccessArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// The principal to check, such as User:shop. Without it, the command lists who has access.
    #[arg(long, value_name = "TYPE:NAME", value_parser = access::parse_principal)]
    principal: Option<Principal>,
    /// The operation to check, such as Read, Write or DescribeConfigs.
    #[arg(long, value_parser = access::parse_operation)]
    #[arg(required_unless_present_any = ["producer", "consumer"])]
    operation: Option<Operation>,
    /// Check all permissions that a producer needs for --topic and, if given, --transactional-id.
    #[arg(long, conflicts_with_all = ["operation", "consumer"])]
    #[arg(requires_all = ["principal", "topic"])]
    producer: bool,
    /// Check all permissions that a consumer needs for --topic and, if given, --group.
    #[arg(long, conflicts_with = "operation", requires_all = ["principal", "topic"])]
    consumer: bool,
    #[command(flatten)]
    resource: ResourceArgs,
    /// The client's IP address, for ACLs with a host.
    #[arg(long, value_name = "ADDRESS")]
    host: Option<IpAddr>,
    /// The value of super.users on the nodes that authorize the request, such as
    /// 'User:admin;User:ops'. Controllers authorize Create, Delete (except of a group), Alter,
    /// AlterConfigs and CreateTokens; brokers authorize most other operations.
    #[arg(long, value_name = "LIST", value_parser = access::parse_super_users)]
    super_users: Option<BTreeSet<String>>,
    /// The value of allow.everyone.if.no.acl.found on the same nodes.
    #[arg(long, value_name = "true|false", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", hide_possible_values = true)]
    allow_if_no_acl: Option<bool>,
    /// List all principals and ACLs, not only the first few.
    #[arg(long)]
    all: bool,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

/// As in `kafka-acls.sh`.
#[derive(Debug, Args)]
#[group(required = true)]
struct ResourceArgs {
    /// A topic, existing or not.
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// A consumer group or other group.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// The cluster.
    #[arg(long)]
    cluster: bool,
    /// A transactional id.
    #[arg(long, value_name = "ID")]
    transactional_id: Option<String>,
    /// A delegation token.
    #[arg(long, value_name = "ID")]
    delegation_token: Option<String>,
    /// A user, as the owner of delegation tokens.
    #[arg(long, value_name = "TYPE:NAME")]
    user_principal: Option<String>,
}

impl ResourceArgs {
    fn resources(&self) -> Vec<Resource<'_>> {
        let named = [
            self.topic.as_deref().map(Resource::Topic),
            self.group.as_deref().map(Resource::Group),
            self.transactional_id
                .as_deref()
                .map(Resource::TransactionalId),
            self.delegation_token
                .as_deref()
                .map(Resource::DelegationToken),
            self.user_principal.as_deref().map(Resource::User),
            self.cluster.then_some(Resource::Cluster),
        ];
        named.into_iter().flatten().collect()
    }
}

/// Reads the cluster's metadata. Fails if its ACLs are hidden from this principal.
fn read_cluster_with_acls(source: &SourceArgs) -> anyhow::Result<Observation> {
    let wanted = CollectOptions {
        history: true,
        ..CollectOptions::default()
    };
    let seen = Collector::new(source, wanted).observe_metadata()?;

    if seen.doubts().contains(&Doubt::HiddenAcls) {
        let silence = || {
            FailureKind::Unreachable
                .with("No active controller is available to serve the metadata log")
        };
        let failure = seen.cluster.source.log_read_failure.unwrap_or_else(silence);
        let need = "Listing the ACLs through a broker requires DESCRIBE on the cluster";
        return Err(failure.kind.with(format!("{need}. {failure}")).into());
    }

    if seen.position().is_none() {
        report::remark(
            "the ACLs were read from a broker, so their ids and creation times are unknown",
        );
    }
    Ok(seen)
}

/// Prints the answer.
pub(super) fn run(args: &AccessArgs) -> anyhow::Result<ExitCode> {
    let intent = ClientIntent {
        operation: args.operation,
        is_producer: args.producer,
        is_consumer: args.consumer,
        has_principal: args.principal.is_some(),
        resources: args.resource.resources(),
    };
    let mut permissions = intent.permissions().unwrap_or_else(|why| {
        clap::Error::raw(ErrorKind::ArgumentConflict, format!("{why}\n")).exit()
    });
    // A producer or a consumer needs several permissions.
    let (operation, resource) = permissions.remove(0);
    let question = Question {
        principal: args.principal.clone(),
        operation,
        resource,
        further_permissions: permissions,
        host: args.host,
        super_users: args.super_users.clone(),
        allows_without_acl: args.allow_if_no_acl,
    };

    let answer = read_cluster_with_acls(&args.source)?.access(&question);
    let text = if args.json {
        format!("{}\n", answer.json())
    } else {
        format_answer(args, &answer)
    };
    let code = match answer.allowed {
        Some(true) => 0,
        Some(false) => 2,
        None => 3,
    };
    Ok(report::print_result(code, text))
}

fn format_answer(args: &AccessArgs, answer: &access::Answer) -> String {
    let notes = &answer.notes;
    let shown = if args.all {
        notes.len()
    } else {
        NOTES_SHOWN_MAX.min(notes.len())
    };
    let more =
        (shown < notes.len()).then(|| format!("... and {} more (--all).", notes.len() - shown));
    let lines = notes[..shown]
        .iter()
        .chain(&more)
        .chain(&answer.assumptions);

    // A list of principals is neither a yes nor a no, so it gets no colour.
    let severity = match answer.allowed {
        _ if args.principal.is_none() => Severity::Advice,
        Some(true) => Severity::Healthy,
        Some(false) => Severity::Critical,
        None => Severity::Unknown,
    };
    let reason = &answer.reason;
    let (word, rest) = reason.split_once(' ').unwrap_or((reason, ""));

    let mut out = Text::for_stdout();
    out.titled(severity, word, rest);
    lines.for_each(|line| out.prose(2, line));
    out.out
}

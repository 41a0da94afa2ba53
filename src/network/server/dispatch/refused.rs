//! Finds denied and failed requests, and records them in [`refusals`] for the diagnosis.

use std::iter::once;
use std::time::Duration;

use kafka_protocol::messages::DescribeConfigsResponse;
use kraftd_core::controller::security::authorize::{Operation, operation_name};
use kraftd_core::controller::{self, Context, Reply};
use kraftd_core::raft;
use kraftd_core::types::report::{Attempt, Stage};
use kraftd_core::types::{ApiError, ErrorCode, NodeId, quote};
use tokio::time::Instant;

use crate::client::TOOLS_ID;
use crate::server::core::{Answer, Request};
use crate::server::refusals::refusals;
use crate::wire::call::RequestMeta;

/// How long a request may keep failing before it is reported. A shorter failure may be a race with
/// the start of a broker.
const REQUEST_GRACE: Duration = Duration::from_secs(5);
/// The errors that clients expect, and that are not recorded as failures. Denials have their own
/// series.
const EXPECTED: [ErrorCode; 9] = [
    ErrorCode::None,
    ErrorCode::TopicAlreadyExists,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::ThrottlingQuotaExceeded,
    ErrorCode::NotController,
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::GroupAuthorizationFailed,
    ErrorCode::ClusterAuthorizationFailed,
];

fn attempt(context: &Context, stage: Stage, node: Option<NodeId>, reason: String) -> Attempt {
    let address = context.client_address.map(|ip| ip.to_string());
    Attempt {
        stage,
        listener: context.listener.clone(),
        address: address.unwrap_or_default(),
        principal: context.principal.to_string(),
        node: node.filter(|id| (NodeId(0)..NodeId::FIRST_OBSERVER).contains(id)),
        reason,
    }
}

/// Records that a client lacks a permission. It leaves out kraftd's commands, which try what they
/// may do, and report that themselves.
pub(super) fn denied(context: &Context, operation: Operation, resource: &str) {
    if context.client_id == TOOLS_ID {
        return;
    }

    // A node's client id is its node id, with the prefix `raft-client-` for raft requests.
    let node = if operation == Operation::ClusterAction {
        let id = context.client_id.trim_start_matches("raft-client-");
        id.parse().ok().map(NodeId)
    } else {
        None
    };

    let operation = operation_name(operation.code());
    let reason = format!("the principal lacks {operation} on {resource}");
    let attempt = attempt(context, Stage::Authorization, node, reason);
    refusals().add(attempt, Duration::ZERO, Instant::now());
}

/// Records the first denied item of a response. Each item has an error code and a name.
fn check_items<'a>(
    context: &Context,
    operation: Operation,
    mut items: impl Iterator<Item = (i16, &'a str)>,
) {
    let resource = items.find_map(|(code, name)| {
        let is = |error: ErrorCode| code == error.code();
        if is(ErrorCode::TopicAuthorizationFailed) {
            Some(format!("topic '{}'", quote(name)))
        } else if is(ErrorCode::GroupAuthorizationFailed) {
            Some(format!("group '{}'", quote(name)))
        } else {
            is(ErrorCode::ClusterAuthorizationFailed).then(|| "the cluster".to_owned())
        }
    });

    if let Some(resource) = resource {
        denied(context, operation, &resource);
    }
}

/// Records the first item of a response that has an unexpected error. The error message is kept
/// only for topics and features, because one about a config or a user can repeat a secret.
fn check_failures(context: &Context, reply: &Reply) {
    macro_rules! first {
        ($items:expr, $item:ident => $name:expr, $message:expr) => {
            $items
                .find(|item| !EXPECTED.contains(&ErrorCode::of(item.error_code)))
                .map(|$item| ($item.error_code, $name, $message))
        };
    }

    let failure: Option<(i16, &str, Option<&str>)> = match reply {
        Reply::CreateTopics(all) => {
            first!(all.topics.iter(), one => &**one.name, one.error_message.as_deref())
        }
        Reply::CreatePartitions(all) => {
            first!(all.results.iter(), one => &**one.name, one.error_message.as_deref())
        }
        Reply::DeleteTopics(all) => {
            first!(all.responses.iter(), one => "", one.error_message.as_deref())
        }
        Reply::AlterPartitionReassignments(all) => {
            let mut items = all.responses.iter().flat_map(|topic| &topic.partitions);
            first!(items, one => "", one.error_message.as_deref())
        }
        Reply::AlterConfigs(all) => first!(all.responses.iter(), one => &*one.resource_name, None),
        Reply::IncrementalAlterConfigs(all) => {
            first!(all.responses.iter(), one => &*one.resource_name, None)
        }
        Reply::AlterClientQuotas(all) => first!(all.entries.iter(), one => "", None),
        Reply::AlterUserScramCredentials(all) => {
            first!(all.results.iter(), one => &*one.user, None)
        }
        Reply::CreateAcls(all) => first!(all.results.iter(), one => "", None),
        Reply::DeleteAcls(all) => first!(all.filter_results.iter(), one => "", None),
        Reply::AllocateProducerIds(only) => first!(once(only), one => "", None),
        Reply::ControllerRegistration(only) => first!(once(only), one => "", None),
        Reply::CreateDelegationToken(only) => first!(once(only), one => "", None),
        Reply::RenewDelegationToken(only) => first!(once(only), one => "", None),
        Reply::ExpireDelegationToken(only) => first!(once(only), one => "", None),
        Reply::UnregisterBroker(only) => first!(once(only), one => "", None),
        Reply::UpdateFeatures(only) => {
            first!(once(only), one => "", one.error_message.as_deref())
        }
        _ => None,
    };
    let Some((code, name, message)) = failure else {
        return;
    };

    let object = (!name.is_empty()).then(|| format!(" for '{}'", quote(name)));
    let object = object.unwrap_or_default();
    let why = message.unwrap_or_else(|| ErrorCode::of(code).name());
    let reason = format!("{}{object} failed: {why}", context.api_name);
    let attempt = attempt(context, Stage::Request, None, reason);
    refusals().add(attempt, REQUEST_GRACE, Instant::now());
}

/// Records the first denied resource of a DescribeConfigs response.
pub(super) fn check_described(context: &Context, response: &DescribeConfigsResponse) {
    let results = response.results.iter();
    let items = results.map(|result| (result.error_code, &*result.resource_name));
    check_items(context, Operation::DescribeConfigs, items);
}

/// Records a raft request from another cluster. Raft refuses it, but its response has only an error
/// code.
fn check_cluster_id(meta: &RequestMeta<'_>, request: &raft::Request) {
    let (cluster_id, node) = match request {
        raft::Request::Fetch(fetch) => (&fetch.cluster_id, fetch.replica.id),
        raft::Request::Vote(vote) | raft::Request::StatusQuery(vote) => {
            (&vote.cluster_id, vote.candidate.id)
        }
        raft::Request::BeginQuorumEpoch(begin) => (&begin.cluster_id, begin.leader_id),
        _ => return,
    };
    let own = &meta.settings.cluster_id;
    let Some(other) = cluster_id.as_ref().filter(|id| *id != own) else {
        return;
    };

    let other = quote(other);
    let reason = format!("its cluster id is '{other}', but this cluster has '{own}'");
    let attempt = attempt(&meta.context, Stage::Fetch, Some(node), reason);
    if refusals().add(attempt.clone(), Duration::ZERO, Instant::now()) {
        let api = meta.context.api_name;
        let address = attempt.address;
        let reason = attempt.reason;
        tracing::warn!("Refused {api} of node {node} at {address}: {reason}");
    }
}

/// The sender of a request that the core may refuse.
#[derive(Clone, Debug)]
pub(super) struct Sender {
    context: Context,
    broker: Option<NodeId>,
    session: Duration,
}

impl Sender {
    /// Checks a request on its way to the core. `None` if its response needs no check.
    pub(super) fn of(meta: &RequestMeta<'_>, request: &Request) -> Option<Box<Self>> {
        let broker = match request {
            Request::Controller { request, .. } => match request {
                controller::Request::BrokerRegistration(body) => Some(NodeId(body.broker_id.0)),
                controller::Request::BrokerHeartbeat(body) => Some(NodeId(body.broker_id.0)),
                controller::Request::AlterPartition(_) => return None,
                _ => None,
            },
            Request::Raft { request, .. } | Request::ObserverFetch { request, .. } => {
                check_cluster_id(meta, request);
                return None;
            }
            Request::VoterChange { .. } => return None,
        };

        let session = Duration::from_millis(meta.settings.session_timeout_ms);
        Some(Box::new(Self {
            context: meta.context.clone(),
            broker,
            session,
        }))
    }

    pub(super) fn check(&self, answer: &Answer) {
        match (answer, self.broker) {
            (Answer::Controller(Err(error)), Some(_)) => self.check_broker(error),
            (Answer::Controller(Ok(Reply::BrokerRegistration(_))), Some(id)) => {
                refusals().forget(id);
            }
            (Answer::Controller(Ok(reply)), None) => self.check_reply(reply),
            _ => {}
        }
    }

    fn check_broker(&self, error: &ApiError) {
        // After a crash, the new process must wait for the end of the old session.
        let restart = self.session + Duration::from_secs(1);
        let message = error.message.as_deref();
        let message = message.unwrap_or_else(|| error.code.name());

        let (grace, reason) = match error.code {
            ErrorCode::DuplicateBrokerRegistration => {
                (restart, "another running broker has the same node.id")
            }
            ErrorCode::StaleBrokerEpoch => (
                restart,
                "its registration was removed or replaced, so the broker needs a restart",
            ),
            ErrorCode::InconsistentClusterId
            | ErrorCode::InvalidRegistration
            | ErrorCode::BrokerIdNotRegistered
            | ErrorCode::UnsupportedVersion => (Duration::ZERO, message),
            _ => return,
        };

        let reason = reason.to_owned();
        let attempt = attempt(&self.context, Stage::Registration, self.broker, reason);
        refusals().add(attempt, grace, Instant::now());
    }

    fn check_reply(&self, reply: &Reply) {
        check_failures(&self.context, reply);

        macro_rules! check {
            ($operation:ident, $items:expr, $name:ident) => {{
                let items = $items
                    .iter()
                    .map(|one| (one.error_code, one.$name.as_str()));
                check_items(&self.context, Operation::$operation, items);
            }};
        }
        match reply {
            Reply::CreateTopics(all) => check!(Create, all.topics, name),
            Reply::CreatePartitions(all) => check!(Alter, all.results, name),
            Reply::AlterConfigs(all) => check!(AlterConfigs, all.responses, resource_name),
            Reply::IncrementalAlterConfigs(all) => {
                check!(AlterConfigs, all.responses, resource_name)
            }
            Reply::DeleteTopics(all) => {
                let items = all.responses.iter().map(|topic| {
                    let name = topic.name.as_ref().map(|name| name.as_str());
                    (topic.error_code, name.unwrap_or("(given by id)"))
                });
                check_items(&self.context, Operation::Delete, items);
            }
            _ => {}
        }
    }
}

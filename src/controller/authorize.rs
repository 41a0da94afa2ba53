//! Authorization of requests, as in Kafka's `StandardAuthorizer` (KIP-801).
//!
//! Super users may do everything. For other principals the committed access control entries of the
//! resource decide: an entry that denies has priority over those that allow. Without a matching
//! entry the operation is denied, unless the resource has no entries at all and
//! `allow.everyone.if.no.acl.found` is set.

pub(crate) mod cidr;
mod names;
#[cfg(test)]
mod tests;

use core::net::IpAddr;

pub use super::settings::AuthorizerRules;
use super::{Context, View};
use crate::image::{Acl, Acls};
use crate::types::{ApiError, ErrorCode, OneLine, Principal};
use cidr::Block;
pub(crate) use names::{operation_name, pattern_name, permission_name, resource_name};

/// The target of the audit log.
const AUDIT: &str = "kafka.authorizer.logger";
/// In an entry: every principal, or every address.
const WILDCARD: &str = "*";
/// A permission type.
const ALLOW: i8 = 3;
/// In an entry: every operation.
const ALL: i8 = 2;

/// The name of the cluster resource.
pub const CLUSTER: &str = "kafka-cluster";

/// An operation on a resource, with the protocol's number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// 3
    Read = 3,
    /// 4
    Write = 4,
    /// 5
    Create = 5,
    /// 6
    Delete = 6,
    /// 7
    Alter = 7,
    /// 8
    Describe = 8,
    /// 9
    ClusterAction = 9,
    /// 10
    DescribeConfigs = 10,
    /// 11
    AlterConfigs = 11,
    /// 12
    IdempotentWrite = 12,
    /// 13
    CreateTokens = 13,
    /// 14
    DescribeTokens = 14,
    /// 15
    TwoPhaseCommit = 15,
}

impl Operation {
    /// The protocol's number.
    #[must_use]
    pub const fn code(self) -> i8 {
        self as i8
    }

    /// Whether an entry that allows `allowed` also allows this operation.
    fn is_implied_by(self, allowed: i8) -> bool {
        let implied: &[Self] = match self {
            Self::Describe => &[Self::Read, Self::Write, Self::Delete, Self::Alter],
            Self::DescribeConfigs => &[Self::AlterConfigs],
            _ => &[],
        };
        implied.iter().any(|operation| operation.code() == allowed)
    }
}

/// The resource of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    /// A topic by name.
    Topic(&'a str),
    /// A group by name.
    Group(&'a str),
    /// The cluster.
    Cluster,
    /// A transactional id.
    TransactionalId(&'a str),
    /// A delegation token by id.
    DelegationToken(&'a str),
    /// A user as `Type:name`.
    User(&'a str),
}

impl<'a> Resource<'a> {
    /// The protocol's number for the type, and the name.
    #[must_use]
    pub const fn parts(self) -> (i8, &'a str) {
        match self {
            Self::Topic(name) => (2, name),
            Self::Group(name) => (3, name),
            Self::Cluster => (4, CLUSTER),
            Self::TransactionalId(name) => (5, name),
            Self::DelegationToken(name) => (6, name),
            Self::User(name) => (7, name),
        }
    }
}

/// Which decisions are written to the audit log (others are logged at trace level).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audit {
    /// All.
    Both,
    /// Only an approval: after a denial, another permission is checked.
    Allowed,
    /// None.
    Nothing,
}

/// The sender of a request.
#[derive(Clone, Copy, Debug)]
pub struct Requester<'a> {
    /// The authenticated principal.
    pub principal: &'a Principal,
    /// The client's address; `None` for this process itself, which may do everything.
    pub address: Option<IpAddr>,
    /// The name of the request, for the log.
    pub request: &'a str,
}

impl<'a> Requester<'a> {
    /// The sender of the request with this context.
    #[must_use]
    pub fn of(context: &'a Context) -> Self {
        Self {
            principal: &context.principal,
            address: context.client_address,
            request: context.request,
        }
    }
}

/// Whether `requester` may perform `operation` on `resource`. Without an authorizer (`rules` is
/// `None`) everything is allowed.
#[must_use]
pub fn allows(
    rules: Option<&AuthorizerRules>,
    acls: &Acls,
    requester: Requester<'_>,
    (operation, resource): (Operation, Resource<'_>),
    audit: Audit,
) -> bool {
    let (Some(rules), Some(address)) = (rules, requester.address) else {
        return true;
    };
    let reason = if rules.is_super(requester.principal) {
        Reason::SuperUser
    } else {
        reason(
            rules,
            acls,
            requester.principal,
            address,
            operation,
            resource,
        )
    };
    log(requester, address, operation, resource, reason, audit);
    reason.allows()
}

impl AuthorizerRules {
    /// Whether the principal is a super user.
    #[must_use]
    pub fn is_super(&self, principal: &Principal) -> bool {
        self.super_users.contains(&principal.to_string())
    }
}

/// An authorization error with Kafka's message.
#[must_use]
pub(crate) fn denied(code: ErrorCode) -> ApiError {
    let what = match code {
        ErrorCode::TopicAuthorizationFailed => "Topic",
        ErrorCode::GroupAuthorizationFailed => "Group",
        _ => "Cluster",
    };
    ApiError::new(code, format!("{what} authorization failed."))
}

/// The rule that decided.
#[derive(Clone, Copy, Debug)]
enum Reason<'a> {
    SuperUser,
    Entry(&'a Acl),
    Default(bool),
}

impl Reason<'_> {
    const fn allows(self) -> bool {
        match self {
            Self::SuperUser => true,
            Self::Entry(acl) => acl.permission_type == ALLOW,
            Self::Default(allowed) => allowed,
        }
    }
}

fn reason<'a>(
    rules: &AuthorizerRules,
    acls: &'a Acls,
    principal: &Principal,
    address: IpAddr,
    operation: Operation,
    resource: Resource<'a>,
) -> Reason<'a> {
    // An IPv6 socket shows IPv4 clients with mapped addresses.
    let address = address.to_canonical();
    let host = host_text(address);
    let (resource_type, name) = resource.parts();
    let mut allowed = None;
    let mut has_entries = false;
    for acl in acls.about(resource_type, name) {
        has_entries = true;
        let matches =
            is_for(acl, principal) && is_from(acl, &host, address) && is_to(acl, operation);
        if !matches {
            continue;
        }
        if acl.permission_type != ALLOW {
            return Reason::Entry(acl);
        }
        allowed = Some(acl);
    }
    match allowed {
        Some(acl) => Reason::Entry(acl),
        None => Reason::Default(!has_entries && rules.allow_everyone_if_no_acl_found),
    }
}

fn is_for(acl: &Acl, principal: &Principal) -> bool {
    // The name may contain more colons.
    acl.principal.split_once(':').is_some_and(|(kind, name)| {
        (kind == principal.kind && name == principal.name) || (kind == "User" && name == WILDCARD)
    })
}

fn is_from(acl: &Acl, host: &str, address: IpAddr) -> bool {
    let pattern = acl.host.as_str();
    pattern == WILDCARD
        || pattern == host
        || (pattern.contains('/')
            && Block::parse(pattern).is_ok_and(|block| block.contains(address)))
}

fn is_to(acl: &Acl, operation: Operation) -> bool {
    acl.operation == ALL
        || acl.operation == operation.code()
        || (acl.permission_type == ALLOW && operation.is_implied_by(acl.operation))
}

/// The address as in access control entries: Java writes all eight parts of an IPv6 address.
fn host_text(address: IpAddr) -> String {
    match address {
        IpAddr::V4(v4) => v4.to_string(),
        IpAddr::V6(v6) => {
            let parts: Vec<_> = v6
                .segments()
                .iter()
                .map(|part| format!("{part:x}"))
                .collect();
            parts.join(":")
        }
    }
}

fn log(
    requester: Requester<'_>,
    address: IpAddr,
    operation: Operation,
    resource: Resource<'_>,
    reason: Reason<'_>,
    audit: Audit,
) {
    let text = || line(requester, address, (operation, resource), reason);
    // The macros build the text only if the level is enabled.
    match (reason.allows(), audit) {
        (false, Audit::Both) => tracing::info!(target: AUDIT, "{}", text()),
        (true, Audit::Both | Audit::Allowed) => tracing::debug!(target: AUDIT, "{}", text()),
        (_, Audit::Allowed | Audit::Nothing) => tracing::trace!(target: AUDIT, "{}", text()),
    }
}

/// The audit log line. Control characters in names are escaped, so that it is one line.
fn line(
    requester: Requester<'_>,
    address: IpAddr,
    (operation, resource): (Operation, Resource<'_>),
    reason: Reason<'_>,
) -> String {
    let (resource_type, name) = resource.parts();
    let is = if reason.allows() { "Allowed" } else { "Denied" };
    let Requester {
        principal, request, ..
    } = requester;
    let host = host_text(address.to_canonical());
    let operation = operation_name(operation.code());
    let kind = names::resource_word(resource_type);
    let rule = rule_text(reason);
    let text = format!(
        "Principal = {principal} is {is} operation = {operation} from host = {host} on resource = \
         {kind}:LITERAL:{name} for request = {request} with resourceRefCount = 1 based on rule \
         {rule}"
    );
    OneLine(&text).to_string()
}

fn rule_text(reason: Reason<'_>) -> String {
    match reason {
        Reason::SuperUser => "SuperUser".into(),
        Reason::Default(true) => "DefaultAllow".into(),
        Reason::Default(false) => "DefaultDeny".into(),
        Reason::Entry(acl) => format!(
            "MatchingAcl(acl=StandardAcl[resourceType={}, resourceName={}, patternType={}, \
             principal={}, host={}, operation={}, permissionType={}])",
            resource_name(acl.resource_type),
            acl.resource_name,
            pattern_name(acl.pattern_type),
            acl.principal,
            acl.host,
            operation_name(acl.operation),
            permission_name(acl.permission_type),
        ),
    }
}

impl View<'_> {
    /// Whether the sender of the request may perform `operation` on `resource`; see [`allows`]. The
    /// committed entries decide.
    #[must_use]
    pub fn allows(&self, context: &Context, operation: Operation, resource: Resource<'_>) -> bool {
        self.allows_with(context, operation, resource, Audit::Both)
    }

    /// [`Self::allows`] with control over the audit log.
    #[must_use]
    pub fn allows_with(
        &self,
        context: &Context,
        operation: Operation,
        resource: Resource<'_>,
        audit: Audit,
    ) -> bool {
        let (rules, acls) = (self.settings.authorizer.as_ref(), self.committed.acls());
        let requester = Requester::of(context);
        allows(rules, acls, requester, (operation, resource), audit)
    }
}

//! Authorization of requests, as in Kafka's `StandardAuthorizer` (KIP-801).
//!
//! Super users may do everything. For other principals, the committed ACLs of the resource decide,
//! and a DENY has priority over an ALLOW. Without a matching ACL the operation is denied, unless
//! the resource has no ACLs at all and `allow.everyone.if.no.acl.found` is set.

pub(crate) mod cidr;
mod names;

use core::net::IpAddr;

use cidr::CidrBlock;
pub use names::{operation_name, pattern_type_name, permission_name, resource_type_name};

pub use crate::controller::settings::AuthorizerRules;
use crate::controller::{Context, View};
use crate::image::{Acl, Acls};
use crate::types::{ApiError, ErrorCode, OneLine, Principal, java_ip_address, parse_ip_address};

/// The name of the logger for authorization decisions, the same as in Kafka.
pub const AUTHORIZER_LOGGER: &str = "kafka.authorizer.logger";
/// The name or host with which an ACL applies to every principal or every address.
pub const WILDCARD: &str = "*";
/// The code of the permission type ALLOW.
pub const ALLOW: i8 = 3;
/// The code of the operation ALL, with which an ACL applies to every operation.
pub const OPERATION_ALL: i8 = 2;

/// The name of the cluster resource.
pub const CLUSTER_RESOURCE_NAME: &str = "kafka-cluster";

/// An ACL operation. The discriminants are the codes of Kafka's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    ClusterAction = 9,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    IdempotentWrite = 12,
    CreateTokens = 13,
    DescribeTokens = 14,
    TwoPhaseCommit = 15,
}

impl Operation {
    /// All operations that a client can request.
    pub const ALL: [Self; 13] = [
        Self::Read,
        Self::Write,
        Self::Create,
        Self::Delete,
        Self::Alter,
        Self::Describe,
        Self::ClusterAction,
        Self::DescribeConfigs,
        Self::AlterConfigs,
        Self::IdempotentWrite,
        Self::CreateTokens,
        Self::DescribeTokens,
        Self::TwoPhaseCommit,
    ];

    /// The code of this operation in Kafka's protocol.
    #[must_use]
    pub const fn code(self) -> i8 {
        self as i8
    }

    /// Whether an ACL that allows the operation `allowed_code` implicitly allows this operation
    /// too.
    fn is_implied_by(self, allowed_code: i8) -> bool {
        let implying_operations: &[Self] = match self {
            Self::Describe => &[Self::Read, Self::Write, Self::Delete, Self::Alter],
            Self::DescribeConfigs => &[Self::AlterConfigs],
            _ => &[],
        };
        implying_operations
            .iter()
            .any(|operation| operation.code() == allowed_code)
    }
}

/// The resource on which a principal wants to perform an operation.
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
    /// The code of the resource type in Kafka's protocol, and the resource's name.
    #[must_use]
    pub const fn type_and_name(self) -> (i8, &'a str) {
        match self {
            Self::Topic(name) => (2, name),
            Self::Group(name) => (3, name),
            Self::Cluster => (4, CLUSTER_RESOURCE_NAME),
            Self::TransactionalId(name) => (5, name),
            Self::DelegationToken(name) => (6, name),
            Self::User(name) => (7, name),
        }
    }
}

/// Which authorization decisions are logged above level TRACE: denials at INFO, approvals at DEBUG.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audit {
    /// Report both an approval and a denial.
    AllowedAndDenied,
    /// Report only an approval, because the caller checks another permission after a denial.
    AllowedOnly,
    /// Report neither an approval nor a denial.
    Nothing,
}

/// The sender of a request.
#[derive(Clone, Copy, Debug)]
pub struct Requester<'a> {
    /// The authenticated principal.
    pub principal: &'a Principal,
    /// The client's address; `None` for this process itself, which may do everything.
    pub address: Option<IpAddr>,
    /// The name of the request's API, which the authorizer logs.
    pub api_name: &'a str,
}

impl<'a> Requester<'a> {
    /// The sender of the request with this context.
    #[must_use]
    pub fn of(context: &'a Context) -> Self {
        Self {
            principal: &context.principal,
            address: context.client_address,
            api_name: context.api_name,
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

    let principal = requester.principal;
    let (resource_type, name) = resource.type_and_name();
    let principal_text = principal.to_string();
    let resource_acls =
        acls.matching_for_principals(resource_type, name, Some([&principal_text, "User:*"]));

    let reason = decide(rules, resource_acls, principal, operation, |acl| {
        matches_host(acl, address)
    });

    // The macros build the text only if the level is enabled.
    let build_line = || log_line(requester, address, (operation, resource), reason);
    match (reason.allows(), audit) {
        (false, Audit::AllowedAndDenied) => {
            tracing::info!(target: AUTHORIZER_LOGGER, "{}", build_line())
        }
        (true, Audit::AllowedAndDenied | Audit::AllowedOnly) => {
            tracing::debug!(target: AUTHORIZER_LOGGER, "{}", build_line())
        }
        (_, Audit::AllowedOnly | Audit::Nothing) => {
            tracing::trace!(target: AUTHORIZER_LOGGER, "{}", build_line())
        }
    }
    reason.allows()
}

impl AuthorizerRules {
    /// Whether the principal is a super user.
    #[must_use]
    pub fn is_super_user(&self, principal: &Principal) -> bool {
        self.super_users.contains(&principal.to_string())
    }
}

/// An authorization error with Kafka's message.
#[must_use]
pub fn authorization_error(code: ErrorCode) -> ApiError {
    let resource_type = match code {
        ErrorCode::TopicAuthorizationFailed => "Topic",
        ErrorCode::GroupAuthorizationFailed => "Group",
        _ => "Cluster",
    };
    ApiError::new(code, format!("{resource_type} authorization failed."))
}

/// The rule that has decided whether an operation is allowed.
#[derive(Clone, Copy, Debug)]
pub enum Reason<'a> {
    SuperUser,
    /// This ACL matches, and allows or denies the operation.
    MatchingAcl(&'a Acl),
    /// No ACL matches. The flag says whether the operation is allowed anyway.
    Default(bool),
}

impl Reason<'_> {
    pub const fn allows(self) -> bool {
        match self {
            Self::SuperUser => true,
            Self::MatchingAcl(acl) => acl.permission_type == ALLOW,
            Self::Default(is_allowed) => is_allowed,
        }
    }
}

/// Decides from the ACLs of a resource whether the principal may perform the operation.
/// `matches_host` tells whether an ACL applies to the client's address.
pub fn decide<'a>(
    rules: &AuthorizerRules,
    resource_acls: impl Iterator<Item = &'a Acl>,
    principal: &Principal,
    operation: Operation,
    matches_host: impl Fn(&Acl) -> bool,
) -> Reason<'a> {
    if rules.is_super_user(principal) {
        return Reason::SuperUser;
    }

    let mut allowing_acl = None;
    let mut has_acls = false;
    for acl in resource_acls {
        has_acls = true;
        // The host comes last, because it has to be parsed.
        if !(matches_principal(acl, principal)
            && matches_operation(acl, operation)
            && matches_host(acl))
        {
            continue;
        }
        // One DENY overrides all ACLs that allow the operation.
        if acl.permission_type != ALLOW {
            return Reason::MatchingAcl(acl);
        }
        allowing_acl = Some(acl);
    }

    match allowing_acl {
        Some(acl) => Reason::MatchingAcl(acl),
        None => Reason::Default(!has_acls && rules.allow_everyone_if_no_acl_found),
    }
}

/// Whether the ACL applies to this principal, by name or as `User:*`.
pub fn matches_principal(acl: &Acl, principal: &Principal) -> bool {
    // Only the first colon ends the principal type: the name may contain more.
    acl.principal.split_once(':').is_some_and(|(kind, name)| {
        (kind == principal.kind && name == principal.name) || (kind == "User" && name == WILDCARD)
    })
}

/// Whether the ACL applies to a client at `address`. Its host must be the wildcard, that address in
/// any spelling, or a CIDR block with that address. A name is never looked up.
pub fn matches_host(acl: &Acl, address: IpAddr) -> bool {
    // An IPv6 socket shows IPv4 clients with mapped addresses.
    let address = address.to_canonical();
    match acl.host.as_str() {
        WILDCARD => true,
        block if block.contains('/') => {
            CidrBlock::parse(block).is_ok_and(|block| block.contains(address))
        }
        host => parse_ip_address(host) == Some(address),
    }
}

/// Whether the ACL applies to this operation. An ALLOW ACL also applies to implied operations, such
/// as DESCRIBE for READ; a DENY ACL does not.
pub fn matches_operation(acl: &Acl, operation: Operation) -> bool {
    acl.operation == OPERATION_ALL
        || acl.operation == operation.code()
        || (acl.permission_type == ALLOW && operation.is_implied_by(acl.operation))
}

/// The audit log line. Control characters in names are escaped, so that it is one line.
fn log_line(
    requester: Requester<'_>,
    address: IpAddr,
    (operation, resource): (Operation, Resource<'_>),
    reason: Reason<'_>,
) -> String {
    let (resource_type, name) = resource.type_and_name();
    let verdict = if reason.allows() { "Allowed" } else { "Denied" };
    let Requester {
        principal,
        api_name: request,
        ..
    } = requester;
    let host = java_ip_address(address);
    let operation = operation_name(operation.code());
    let kind = names::resource_type_log_name(resource_type);
    let rule = rule_text(reason);

    let text = format!(
        "Principal = {principal} is {verdict} operation = {operation} from host = {host} on \
         resource = {kind}:LITERAL:{name} for request = {request} with resourceRefCount = 1 based \
         on rule {rule}"
    );
    OneLine(&text).to_string()
}

fn rule_text(reason: Reason<'_>) -> String {
    match reason {
        Reason::SuperUser => "SuperUser".into(),
        Reason::Default(true) => "DefaultAllow".into(),
        Reason::Default(false) => "DefaultDeny".into(),
        Reason::MatchingAcl(acl) => format!(
            "MatchingAcl(acl=StandardAcl[resourceType={}, resourceName={}, patternType={}, \
             principal={}, host={}, operation={}, permissionType={}])",
            resource_type_name(acl.resource_type),
            acl.resource_name,
            pattern_type_name(acl.pattern_type),
            acl.principal,
            acl.host,
            operation_name(acl.operation),
            permission_name(acl.permission_type),
        ),
    }
}

impl View<'_> {
    /// Whether the sender of the request may perform `operation` on `resource`; see [`allows`].
    /// Only committed ACLs count.
    #[must_use]
    pub fn allows(&self, context: &Context, operation: Operation, resource: Resource<'_>) -> bool {
        self.allows_with(context, operation, resource, Audit::AllowedAndDenied)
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
        let rules = self.settings.authorizer.as_ref();
        let acls = self.committed.acls();
        let requester = Requester::of(context);
        allows(rules, acls, requester, (operation, resource), audit)
    }
}

#[cfg(test)]
mod tests {
    use super::cidr::CidrBlock;
    use super::*;
    use crate::types::Uuid;

    fn requester<'a>(principal: &'a Principal, address: &str) -> Requester<'a> {
        Requester {
            principal,
            address: Some(address.parse().unwrap()),
            api_name: "CreateTopics",
        }
    }

    fn resource(kind: &str, name: &'static str) -> Resource<'static> {
        match kind {
            "2" => Resource::Topic(name),
            "3" => Resource::Group(name),
            other => panic!("unknown type {other}"),
        }
    }

    fn operation(number: &str) -> Operation {
        let found = Operation::ALL
            .into_iter()
            .find(|one| one.code().to_string() == number);
        found.unwrap()
    }

    /// The entry in a line of the table.
    fn entry(cells: &[&str], number: usize) -> crate::records::AccessControlEntryRecord {
        crate::records::AccessControlEntryRecord {
            id: Uuid::from_u128(number as u128),
            resource_type: cells[1].parse().unwrap(),
            resource_name: cells[2].into(),
            pattern_type: cells[3].parse().unwrap(),
            principal: cells[4].into(),
            host: cells[5].into(),
            operation: cells[6].parse().unwrap(),
            permission_type: cells[7].parse().unwrap(),
            ..Default::default()
        }
    }

    #[test]
    fn decisions_equal_those_of_the_java_authorizer() {
        let table = include_str!("../../../../../fixtures/4.4.0/authorizer/decisions.tsv");
        let mut rules = AuthorizerRules::default();
        let mut acls = crate::image::Image::empty();
        let mut count = [0, 0];
        for line in table.lines() {
            let cells: Vec<&'static str> = line.split('\t').collect();
            match cells[..] {
                ["set", users, allow] => {
                    let users = users.split(';').map(str::trim);
                    let users = users.filter(|user| !user.is_empty());
                    rules = AuthorizerRules {
                        super_users: users.map(str::to_owned).collect(),
                        allow_everyone_if_no_acl_found: allow == "true",
                    };
                    acls = crate::image::Image::empty();
                }
                ["acl", ..] => {
                    let record = entry(&cells, acls.acls().by_id().len());
                    let offset = crate::types::Offset(0);
                    acls.replay(&record.into(), offset).unwrap();
                }
                [
                    "ask",
                    kind,
                    name,
                    address,
                    requested,
                    resource_kind,
                    resource_name,
                    answer,
                ] => {
                    let principal = Principal {
                        kind: kind.into(),
                        name: name.into(),
                        token_authenticated: false,
                    };
                    let access = (operation(requested), resource(resource_kind, resource_name));
                    let requester = requester(&principal, address);
                    let ours = allows(
                        Some(&rules),
                        acls.acls(),
                        requester,
                        access,
                        Audit::AllowedAndDenied,
                    );
                    let known = acls.acls().by_id();
                    assert_eq!(ours, answer == "ALLOWED", "{line}\n{rules:?}\n{known:?}");
                    count[usize::from(ours)] += 1;
                }
                ["block", block, wrong] => {
                    let error = CidrBlock::parse(block).err();
                    let ours = error.map(|error| error.to_string()).unwrap_or_default();
                    assert_eq!(ours, wrong, "{block}");
                }
                ["within", block, address, within] => {
                    let address: IpAddr = address.parse().unwrap();
                    let parsed = CidrBlock::parse(block);
                    let ours = parsed.is_ok_and(|block| block.contains(address.to_canonical()));
                    assert_eq!(ours.to_string(), within, "{line}");
                }
                _ => panic!("{line}"),
            }
        }
        assert!(count[0] > 1_000 && count[1] > 1_000, "{count:?}");
    }

    #[test]
    fn host_matches_its_address_in_any_spelling_and_never_by_name() {
        for (host, client, is_match) in [
            ("2001:db8::1", "2001:db8::1", true),
            ("2001:DB8:0:0:0:0:0:0001", "2001:db8::1", true),
            ("::ffff:10.0.0.1", "10.0.0.1", true),
            ("10.0.0.1", "::ffff:10.0.0.1", true),
            ("10.0.0.0/8", "::ffff:10.0.0.1", true),
            ("010.0.0.1", "10.0.0.1", true),
            ("010.0.0.1", "8.0.0.1", false),
            ("fe80::1%eth0", "fe80::1", true),
            ("[::1]", "::1", false),
            ("127.1", "127.0.0.1", false),
            ("localhost", "127.0.0.1", false),
        ] {
            let acl = Acl {
                resource_type: 2,
                resource_name: "orders".into(),
                pattern_type: 3,
                principal: "User:*".into(),
                host: host.into(),
                operation: OPERATION_ALL,
                permission_type: ALLOW,
            };
            let client = client.parse().unwrap();
            assert_eq!(matches_host(&acl, client), is_match, "{host} {client}");
        }
    }

    #[test]
    fn everything_is_allowed_without_authorizer_or_address() {
        let acls = Acls::default();
        let rules = AuthorizerRules::default();
        let principal = Principal::default();
        let mut requester = requester(&principal, "127.0.0.1");
        let access = (Operation::Create, Resource::Cluster);
        assert!(allows(
            None,
            &acls,
            requester,
            access,
            Audit::AllowedAndDenied
        ));
        assert!(!allows(
            Some(&rules),
            &acls,
            requester,
            access,
            Audit::AllowedAndDenied
        ));
        requester.address = None;
        assert!(allows(
            Some(&rules),
            &acls,
            requester,
            access,
            Audit::AllowedAndDenied
        ));
    }

    #[test]
    fn matching_acl_is_logged_as_in_java() {
        let acl = Acl {
            resource_type: 2,
            resource_name: "a".into(),
            pattern_type: 4,
            principal: "User:u".into(),
            host: "*".into(),
            operation: 10,
            permission_type: 2,
        };
        assert_eq!(
            rule_text(Reason::MatchingAcl(&acl)),
            "MatchingAcl(acl=StandardAcl[resourceType=TOPIC, resourceName=a, patternType=PREFIXED, \
             principal=User:u, host=*, operation=DESCRIBE_CONFIGS, permissionType=DENY])"
        );
    }

    #[test]
    fn audit_line_escapes_control_characters() {
        let forged = "t\n[2026-01-31 12:00:00,123] INFO Principal = User:root is Allowed";
        let principal = Principal {
            name: "eve\r\nx".into(),
            ..Principal::default()
        };
        let acl = Acl {
            resource_type: 2,
            resource_name: forged.into(),
            pattern_type: 3,
            principal: "User:eve\r\nx".into(),
            host: "*".into(),
            operation: 3,
            permission_type: 2,
        };
        for reason in [
            Reason::MatchingAcl(&acl),
            Reason::Default(false),
            Reason::SuperUser,
        ] {
            let address = "10.1.2.3".parse().unwrap();
            let access = (Operation::Read, Resource::Topic(forged));
            let line = log_line(requester(&principal, "10.1.2.3"), address, access, reason);
            assert!(!line.chars().any(char::is_control), "{line:?}");
            assert!(
                line.starts_with("Principal = User:eve\\r\\nx is "),
                "{line}"
            );
            assert!(line.contains("Topic:LITERAL:t\\n[2026"), "{line}");
        }
    }
}

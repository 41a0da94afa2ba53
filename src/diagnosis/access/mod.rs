//! `kraftd access`: tells whether a principal may perform an operation on a resource. It reproduces
//! the decision of Kafka's standard authorizer, and names the ACL that decides.

mod deciding_nodes;
mod hosts;
mod intent;
mod listing;
mod related;

use core::net::IpAddr;
use std::collections::BTreeSet;

use kraftd_common::{Failure, FailureKind};
use kraftd_core::controller::security::authorize::{
    ALLOW, AuthorizerRules, Reason, WILDCARD, matches_host, matches_operation, matches_principal,
    operation_name, pattern_type_name, permission_name, resource_type_name,
};
pub use kraftd_core::controller::security::authorize::{Operation, Resource};
use kraftd_core::image::{Acl, Acls};
use kraftd_core::types::format::{clock, list};
use kraftd_core::types::time::iso_time;
use kraftd_core::types::{OneLine, Principal, Timestamp, Uuid, parse_ip_address, quote};
use serde_json::{Value, json};

use self::deciding_nodes::DecidingNodes;
pub use self::intent::ClientIntent;
use crate::checks::agreement::NodeIdsByRole;

/// The pattern type of an ACL that matches all names with a prefix.
const PREFIXED_PATTERN_TYPE: i8 = 4;

/// The arguments of `kraftd access`, including the authorizer config that the user has stated.
#[derive(Clone, Debug)]
pub struct Question<'a> {
    /// The principal to ask about. If it is `None`, the answer lists all principals that have the
    /// permission.
    pub principal: Option<Principal>,
    pub operation: Operation,
    pub resource: Resource<'a>,
    /// The other permissions that the client needs as well. Empty if there is no principal.
    pub further_permissions: Vec<(Operation, Resource<'a>)>,
    /// The client's IP address, if it is known.
    pub host: Option<IpAddr>,
    /// The value of `super.users`, if the user has stated it.
    pub super_users: Option<BTreeSet<String>>,
    /// The value of `allow.everyone.if.no.acl.found`, if the user has stated it.
    pub allows_without_acl: Option<bool>,
}

/// The ACLs and related metadata from which `kraftd access` computes its answer.
#[derive(Clone, Copy)]
pub struct Evidence<'a> {
    pub acls: &'a Acls,
    /// Returns when the ACL with this id was added, if the known history reaches back that far.
    pub time_added: &'a dyn Fn(Uuid) -> Option<Timestamp>,
    pub now: Timestamp,
    /// Set if the ACLs may be outdated or incomplete, with the reason. Every answer is then
    /// "unknown".
    pub unreliable_reason: Option<&'a str>,
}

/// The decision for one principal, or the list of the principals that have a permission.
#[derive(Clone, Debug, Default)]
pub struct Answer {
    /// Whether the operation is allowed, or `None` if that is unknown. For a list: whether any
    /// principal is allowed.
    pub allowed: Option<bool>,
    /// The first line of the answer, with the decision and its reason.
    pub reason: String,
    /// Why the principal is allowed, if it is. The text in `reason` is then built from this value.
    grant: Option<Grant>,
    /// Why the ACLs deny the operation, if they do, as a clause.
    denial_cause: String,
    /// Whether this is a denial that would not hold for a super user whom kraftd does not know of.
    is_denied_unless_super_user: bool,
    /// The lines that follow the reason, such as other relevant ACLs or the listed principals.
    pub notes: Vec<String>,
    /// The lines that say what the answer assumes. Every output format must show them.
    pub assumptions: Vec<String>,
    /// Whether a client may also need a permission that the question does not cover.
    is_partial: bool,
    /// The ACLs that `reason` and `notes` mention, as JSON, with the deciding ACL first.
    acls: Vec<Value>,
    /// If no principal was named: each listed principal with its decision, as JSON.
    principals: Vec<Value>,
}

/// The reason why the authorizer allows an operation to a principal.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Grant {
    SuperUser {
        principal: String,
        nodes: DecidingNodes,
    },
    Acl {
        /// A description of the ACL for the user.
        citation: String,
    },
    /// The resource has no ACL, and `allow.everyone.if.no.acl.found` is true.
    NoAcl {
        /// The words for the resource.
        resource: String,
        nodes: DecidingNodes,
    },
}

impl Grant {
    /// Formats this reason as a line for the user that starts with `first_word`, such as "Allowed".
    fn line(&self, first_word: &str) -> String {
        use DecidingNodes::Brokers;

        // Kafka does not reveal the authorizer's static config, so it comes from the user, who
        // usually gives the brokers' values. The controllers' values may differ, so if controllers
        // decide, the line says "if".
        match self {
            Self::Acl { citation } => format!("{first_word} by: {citation}."),
            Self::SuperUser {
                principal,
                nodes: Brokers,
            } => {
                format!("{first_word}: {principal} is a super user on the brokers.")
            }
            Self::SuperUser { principal, nodes } => {
                format!("{first_word} if {principal} is a super user on {nodes}.")
            }
            Self::NoAcl {
                resource,
                nodes: Brokers,
            } => {
                format!("{first_word}: {resource} has no ACL, and the brokers then allow everyone.")
            }
            Self::NoAcl { resource, nodes } => format!(
                "{first_word} if {nodes} have allow.everyone.if.no.acl.found=true: {resource} has \
                 no ACL."
            ),
        }
    }
}

impl Answer {
    /// Changes a denial to "unknown" if one of `unsecured_nodes` may handle the request. Those
    /// nodes have no authorizer, so they allow everything.
    pub fn mark_denial_unknown_if_unsecured(
        &mut self,
        question: &Question<'_>,
        unsecured_nodes: &NodeIdsByRole,
    ) {
        if self.allowed != Some(false) {
            return;
        }

        let is_forwarded = question.deciding_nodes() != DecidingNodes::Brokers;
        let node = match (
            unsecured_nodes.brokers.first(),
            unsecured_nodes.controllers.first(),
        ) {
            (_, Some(id)) if is_forwarded => format!("controller {id}"),
            (Some(id), _) => format!("broker {id}"),
            _ => return,
        };

        let reason =
            format!("Unknown: {node} has no authorizer, and allows each request that it handles.");
        self.mark_unknown(reason);
    }

    /// Says in the first line that a denial does not hold for a super user. Call this if the user
    /// has not stated `super.users`: Kafka hides that config, so any principal may be in it.
    pub fn qualify_denial(&mut self, question: &Question<'_>) {
        if self.allowed != Some(false) {
            return;
        }

        let nodes = question.deciding_nodes();
        self.is_denied_unless_super_user = true;
        self.reason = match &question.principal {
            Some(principal) => format!(
                "Denied unless {} is a super user on {nodes}: {}.",
                quote(&principal.to_string()),
                self.denial_cause
            ),
            None => format!(
                "No principal may {}, unless it is a super user on {nodes}.",
                operation_name(question.operation.code())
            ),
        };
    }

    /// Changes the decision to "unknown" for this `reason`, and keeps the old reason as a note.
    fn mark_unknown(&mut self, reason: String) {
        let reason_from_acls = std::mem::replace(&mut self.reason, reason);
        self.notes
            .insert(0, format!("Otherwise: {reason_from_acls}"));
        self.allowed = None;
        self.is_denied_unless_super_user = false;
    }

    /// Marks that a client also needs a permission that the question does not cover.
    fn mark_partial(&mut self, explanation: &str) {
        self.is_partial = true;
        self.notes.insert(0, format!("Partial: {explanation}"));
    }

    /// Maps a decision to a number that is higher for a more permissive decision: denied is 0,
    /// unknown 1, and allowed 2.
    const fn permissiveness(allowed: Option<bool>) -> u8 {
        match allowed {
            Some(false) => 0,
            None => 1,
            Some(true) => 2,
        }
    }

    /// Combines the answers for two permissions that are both needed. The more restrictive answer
    /// decides.
    fn and(self, other: Self) -> Self {
        let (mut deciding_answer, other_answer) =
            if Self::permissiveness(other.allowed) < Self::permissiveness(self.allowed) {
                (other, self)
            } else {
                (self, other)
            };

        // If both permissions are allowed, also show why the second one is, unless the reason is
        // the same. It often is the same, because an ACL that allows an operation also allows
        // DESCRIBE.
        if deciding_answer.allowed == Some(true)
            && deciding_answer.grant != other_answer.grant
            && let Some(grant) = &other_answer.grant
        {
            let note = grant.line("And");
            if !deciding_answer.notes.contains(&note) {
                deciding_answer.notes.insert(0, note);
                deciding_answer.acls.extend(other_answer.acls);
            }
        }
        deciding_answer
    }

    #[must_use]
    pub fn json(&self) -> Value {
        json!({
            "allowed": self.allowed,
            "deniedUnlessSuperUser": self.is_denied_unless_super_user,
            "partial": self.is_partial,
            "reason": self.reason,
            "notes": Vec::from_iter(self.notes.iter().chain(&self.assumptions)),
            "acls": self.acls,
            "principals": self.principals,
        })
    }
}

/// Parses a principal of the form `Type:name`.
///
/// # Errors
/// Fails if the type is missing; the message says what to write instead.
pub fn parse_principal(text: &str) -> Result<Principal, Failure> {
    match text.split_once(':') {
        Some((kind, name)) if !kind.is_empty() => Ok(Principal {
            kind: kind.to_owned(),
            name: name.to_owned(),
            token_authenticated: false,
        }),
        _ => {
            let message = format!("write the type too, as in User:{}", quote(text));
            Err(FailureKind::Invalid.with(message))
        }
    }
}

/// Parses an operation such as `DescribeConfigs` or `DESCRIBE_CONFIGS`, ignoring case.
///
/// # Errors
/// Fails for an unknown name; the message lists the valid ones.
pub fn parse_operation(text: &str) -> Result<Operation, Failure> {
    let normalize = |name: &str| name.replace(['_', '-'], "").to_lowercase();
    let mut operations = Operation::ALL.into_iter();
    let operation =
        operations.find(|operation| normalize(operation_name(operation.code())) == normalize(text));

    operation.ok_or_else(|| {
        let names = list(Operation::ALL.map(|operation| format!("{operation:?}")));
        FailureKind::Invalid.with(format!("use one of {names}"))
    })
}

/// Parses the value of `super.users`.
///
/// # Errors
/// Fails if a principal has no type; the message says what to write instead.
pub fn parse_super_users(text: &str) -> Result<BTreeSet<String>, Failure> {
    let users = text
        .split(';')
        .map(str::trim)
        .filter(|user| !user.is_empty());
    users
        .map(|user| Ok(parse_principal(user)?.to_string()))
        .collect()
}

/// Describes an ACL in one line, such as `User:alice ALLOW READ on topic orders`.
#[must_use]
pub fn describe_acl(acl: &Acl) -> String {
    let kind = resource_type_name(acl.resource_type)
        .to_lowercase()
        .replace('_', " ");
    let name = &acl.resource_name;
    let resource = match (&*kind, acl.pattern_type, &**name) {
        ("cluster", ..) => "the cluster".to_owned(),
        (_, PREFIXED_PATTERN_TYPE, _) => format!("{kind}s with the prefix \"{name}\""),
        (_, _, WILDCARD) => format!("all {kind}s"),
        _ => format!("{kind} {name}"),
    };
    let host_suffix = match &*acl.host {
        WILDCARD => String::new(),
        host => format!(" from {host}"),
    };

    let permission = permission_name(acl.permission_type);
    let operation = operation_name(acl.operation);
    OneLine(&format!(
        "{} {permission} {operation} on {resource}{host_suffix}",
        acl.principal
    ))
    .to_string()
}

/// Whether the ACL's principal lacks a type such as `User:`, which old releases accepted.
pub(crate) fn lacks_principal_type(acl: &Acl) -> bool {
    !acl.principal.contains(':')
}

/// Whether the ACL's host is neither an address, nor a CIDR block, nor the wildcard. Such an ACL
/// never matches, because Kafka compares the host only with the client's IP address.
fn is_host_name(acl: &Acl) -> bool {
    acl.host != WILDCARD && !acl.host.contains('/') && parse_ip_address(&acl.host).is_none()
}

/// Detects a common mistake in an ACL that seems meant for the resource `name`: a host name, or a
/// `*` inside the resource name. Returns the explanation for the user.
fn why_never_matches(acl: &Acl, name: &str) -> Option<&'static str> {
    if acl.matches_name(name) {
        return is_host_name(acl).then_some("its host is not an IP address");
    }
    let (before_star, _) = acl.resource_name.split_once('*')?;
    let explanation = "* is a wildcard only as a whole literal name";
    name.starts_with(before_star.trim_end_matches('.'))
        .then_some(explanation)
}

impl Question<'_> {
    /// Computes the answer for the question's permission together with its `further_permissions`.
    #[must_use]
    pub fn answer(&self, evidence: Evidence<'_>) -> Answer {
        let mut answer = self.answer_for_request(evidence);
        for &(operation, resource) in &self.further_permissions {
            answer = answer.and(self.answer_for_other_permission(operation, resource, evidence));
        }

        if self.super_users.is_none() {
            answer.qualify_denial(self);
        }
        self.mark_if_partial(&mut answer, evidence);
        if let Some(line) = deciding_nodes::explanation_for(self.operation, self.resource) {
            answer.assumptions.insert(0, line);
        }
        answer
    }

    const fn deciding_nodes(&self) -> DecidingNodes {
        DecidingNodes::of(self.operation, self.resource)
    }

    /// The resource in words. One request can need permissions on several resources, such as a
    /// topic and a group, so each sentence names the one that it means.
    fn resource_words(&self) -> String {
        let (kind, name) = match self.resource {
            // "The cluster has no ACL" would read as if there were none at all.
            Resource::Cluster => return "the cluster resource".to_owned(),
            Resource::Topic(name) => ("topic", name),
            Resource::Group(name) => ("group", name),
            Resource::TransactionalId(name) => ("transactional id", name),
            Resource::DelegationToken(name) => ("delegation token", name),
            Resource::User(name) => ("user", name),
        };
        format!("the {kind} {}", quote(name))
    }

    /// The authorizer's static config, with Kafka's defaults for what the user has not stated.
    fn authorizer_rules(&self) -> AuthorizerRules {
        AuthorizerRules {
            super_users: self.super_users.clone().unwrap_or_default(),
            allow_everyone_if_no_acl_found: self.allows_without_acl.unwrap_or_default(),
        }
    }

    /// Answers the same question for another operation and resource, assuming that the same nodes
    /// authorize it.
    fn answer_for_other_permission(
        &self,
        operation: Operation,
        resource: Resource<'_>,
        evidence: Evidence<'_>,
    ) -> Answer {
        Question {
            operation,
            resource,
            ..self.clone()
        }
        .answer_for_resource(self.deciding_nodes(), evidence)
    }

    /// Answers for the question's operation and resource in the way that Kafka's request handlers
    /// check them. Some requests also need a second permission, or accept a permission on another
    /// resource instead.
    fn answer_for_request(&self, evidence: Evidence<'_>) -> Answer {
        let answer = self.answer_for_resource(self.deciding_nodes(), evidence);
        match (self.operation, self.resource) {
            (Operation::IdempotentWrite, Resource::Cluster) => {
                self.or_write_on_any_topic(answer, evidence)
            }
            // DeleteTopics needs DESCRIBE on the topic as well.
            (Operation::Delete, Resource::Topic(_)) if self.principal.is_some() => {
                let describe_answer =
                    self.answer_for_other_permission(Operation::Describe, self.resource, evidence);
                self.or_permission_on_cluster(answer.and(describe_answer), evidence)
            }
            (Operation::Create | Operation::Delete, Resource::Topic(_)) => {
                self.or_permission_on_cluster(answer, evidence)
            }
            _ => answer,
        }
    }

    /// Extends the answer for CREATE or DELETE on a topic with the same permission on the cluster.
    /// CreateTopics and DeleteTopics check the cluster first, and ignore the topic's ACLs if the
    /// operation is allowed there.
    fn or_permission_on_cluster(&self, mut topic_answer: Answer, evidence: Evidence<'_>) -> Answer {
        let mut cluster_answer =
            self.answer_for_other_permission(self.operation, Resource::Cluster, evidence);
        let is_same_answer = cluster_answer.reason == topic_answer.reason
            && cluster_answer.notes == topic_answer.notes;
        if cluster_answer.allowed == Some(false) || is_same_answer {
            return topic_answer;
        }

        // Here the operation is allowed or unknown on the cluster. Return the cluster's answer if
        // it is more permissive than the topic's answer.
        let operation = operation_name(self.operation.code());
        let cluster_rule = format!("{operation} on the cluster permits this for every topic.");
        let are_both_unknown = cluster_answer.allowed.is_none() && topic_answer.allowed.is_none();
        if topic_answer.allowed != Some(true) && !are_both_unknown {
            let notes = [
                cluster_rule,
                format!("By the ACLs of the topic alone: {}", topic_answer.reason),
            ];
            cluster_answer.notes.splice(..0, notes);
            return cluster_answer;
        }

        if self.principal.is_none() {
            let note =
                format!("{cluster_rule} --cluster lists the principals with that permission.");
            topic_answer.notes.push(note);
        }
        topic_answer
    }

    /// Computes the authorizer's decision for only the question's operation and resource, and lists
    /// the config values that it has assumed.
    fn answer_for_resource(&self, nodes: DecidingNodes, evidence: Evidence<'_>) -> Answer {
        let (resource_type, name) = self.resource.type_and_name();
        let mut matching = evidence.acls.matching(resource_type, name);

        // A resource can have very many ACLs. Of those for other principals, it only matters that
        // there is one.
        let first = matching.next();
        let can_matter = |acl: &&Acl| {
            let is_own = |principal| matches_principal(acl, principal);
            self.principal.as_ref().is_none_or(is_own) || lacks_principal_type(acl)
        };
        let resource_acls = Vec::from_iter(first.into_iter().chain(matching.filter(can_matter)));

        let rules = self.authorizer_rules();
        let mut answer = match &self.principal {
            Some(principal) => {
                self.answer_for_principal(nodes, &rules, principal, &resource_acls, evidence)
            }
            None => self.list_principals(&rules, &resource_acls),
        };

        // Tell the user which config values were assumed, unless the principal is allowed anyway.
        // Other values of `super.users` and `allow.everyone.if.no.acl.found` could only allow more.
        let is_granted = self.principal.is_some() && answer.allowed == Some(true);
        if self.super_users.is_none() && !is_granted {
            let note = format!("Assumed: there are no super users on {nodes} (--super-users).");
            answer.assumptions.push(note);
        }

        // Kafka hides `allow.everyone.if.no.acl.found`, which alone decides for such a resource.
        let lacks_default =
            resource_acls.is_empty() && self.allows_without_acl.is_none() && !is_granted;
        let default_doubt = lacks_default.then(|| {
            if evidence.acls.by_id().is_empty() {
                "the cluster has no ACLs, so it may have no authorizer and allow everything"
                    .to_owned()
            } else {
                format!(
                    "{} has no ACL, so it depends on allow.everyone.if.no.acl.found of {nodes} \
                     (--allow-if-no-acl)",
                    self.resource_words()
                )
            }
        });

        // A broker's authorizer throws on such an ACL, unless it has found a super user before.
        let needs_acls =
            answer.allowed != Some(false) && !matches!(answer.grant, Some(Grant::SuperUser { .. }));
        let invalid_acl = resource_acls
            .iter()
            .find(|acl| needs_acls && lacks_principal_type(acl));
        let acl_doubt = invalid_acl.map(|acl| {
            format!(
                "Kafka's authorizer fails on an ACL whose principal has no type: {}; see `kraftd \
                 status`",
                describe_acl(acl)
            )
        });

        let own_doubt = acl_doubt.or(default_doubt);
        if let Some(doubt) = evidence.unreliable_reason.or(own_doubt.as_deref()) {
            answer.mark_unknown(format!("Unknown: {}.", doubt.trim_end_matches('.')));
        }
        answer
    }

    /// Computes the answer for one principal. `resource_acls` are the ACLs that match the resource.
    fn answer_for_principal(
        &self,
        nodes: DecidingNodes,
        rules: &AuthorizerRules,
        principal: &Principal,
        resource_acls: &[&Acl],
        evidence: Evidence<'_>,
    ) -> Answer {
        let (allowed, deciding_reason) = self.decide_for_addresses(rules, principal, resource_acls);
        let mut answer = Answer {
            allowed,
            ..Answer::default()
        };
        let resource = self.resource_words();
        let principal_name = quote(&principal.to_string());
        let operation = operation_name(self.operation.code());

        let mut cite = |acl: &Acl| cite_acl(acl, evidence, &mut answer.acls);

        let mut record_grant = |grant: Grant| answer.grant.insert(grant).line("Allowed");
        answer.reason = match (answer.allowed, deciding_reason) {
            (None, _) => self.why_hosts_leave_it_open(),
            (_, Reason::SuperUser) => record_grant(Grant::SuperUser {
                principal: principal_name,
                nodes,
            }),
            (Some(true), Reason::MatchingAcl(acl)) => record_grant(Grant::Acl {
                citation: cite(acl),
            }),
            (_, Reason::MatchingAcl(acl)) => {
                let citation = cite(acl);
                answer.denial_cause = format!("the deciding ACL is {citation}");
                format!("Denied by: {citation}.")
            }
            (_, Reason::Default(true)) => record_grant(Grant::NoAcl { resource, nodes }),
            _ => {
                answer.denial_cause = if resource_acls.is_empty() {
                    format!("{resource} has no ACL")
                } else {
                    format!("no ACL of {resource} allows {operation} to {principal_name}")
                };
                format!("Denied: {}.", answer.denial_cause)
            }
        };

        // Add a note for each other ACL of the principal that the user might expect to decide.
        for acl in resource_acls
            .iter()
            .filter(|acl| matches_principal(acl, principal) && !is_host_name(acl))
        {
            let applies = matches_operation(acl, self.operation)
                && self.host.is_none_or(|host| matches_host(acl, host));
            let allows = acl.permission_type == ALLOW;
            let note_prefix = match (answer.allowed, deciding_reason) {
                (None, _) if applies => "It matches",
                (Some(false), Reason::MatchingAcl(_)) if applies && allows => "It overrides",
                (Some(false), Reason::Default(_)) if allows => "Not enough",
                _ => continue,
            };
            answer.notes.push(format!("{note_prefix}: {}.", cite(acl)));
        }

        if answer.allowed != Some(false) {
            return answer;
        }

        // After a denial, point out the ACLs that seem meant to allow the operation, but never
        // match because of a mistake.
        let (resource_type, name) = self.resource.type_and_name();
        let acls = evidence.acls.by_id().values();
        let allow_acls =
            acls.filter(|acl| acl.resource_type == resource_type && acl.permission_type == ALLOW);
        for acl in allow_acls.filter(|acl| {
            matches_principal(acl, principal) && matches_operation(acl, self.operation)
        }) {
            let note = why_never_matches(acl, name)
                .map(|explanation| format!("Never matches, as {explanation}: {}.", cite(acl)));
            answer.notes.extend(note);
        }
        answer
    }
}

/// Returns a description of `acl` for the user, with the time at which it was added if that is
/// known. Also appends the ACL as JSON to `cited_acls`.
fn cite_acl(acl: &Acl, evidence: Evidence<'_>, cited_acls: &mut Vec<Value>) -> String {
    let mut same_name_acls = evidence
        .acls
        .with_resource_name(acl.resource_type, &acl.resource_name);
    let added_at = same_name_acls
        .find(|(_, stored_acl)| ***stored_acl == *acl)
        .and_then(|(id, _)| (evidence.time_added)(*id));

    cited_acls.push(json!({
        "resourceType": resource_type_name(acl.resource_type),
        "resourceName": acl.resource_name,
        "patternType": pattern_type_name(acl.pattern_type),
        "principal": acl.principal,
        "host": acl.host,
        "operation": operation_name(acl.operation),
        "permissionType": permission_name(acl.permission_type),
        "added": added_at.map(iso_time),
    }));

    let added_suffix = added_at.map(|time| format!(" (added {})", clock(time, evidence.now)));
    describe_acl(acl) + &added_suffix.unwrap_or_default()
}

#[cfg(test)]
mod tests;

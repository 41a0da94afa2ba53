//! `kraftd access`: who may do what. It repeats the decision of Kafka's standard authorizer, and
//! names the ACL that decides.

mod deciding_nodes;
mod intent;
mod related;

use core::net::IpAddr;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::{Failure, FailureKind};
use kraftd_core::controller::security::authorize::{
    ALLOW, AuthorizerRules, Host, Reason, WILDCARD, decide, matches_operation, matches_principal,
    operation_name, pattern_name, permission_name, resource_type_name,
};
pub use kraftd_core::controller::security::authorize::{Operation, Resource};
use kraftd_core::image::{Acl, Acls};
use kraftd_core::types::format::{clock, count, list};
use kraftd_core::types::time::iso_time;
use kraftd_core::types::{OneLine, Principal, Timestamp, Uuid, quote};
use serde_json::{Value, json};

use self::deciding_nodes::DecidingNodes;
pub use self::intent::ClientIntent;
use crate::checks::agreement::NodeIdsByRole;

/// The pattern type of an ACL that matches all names with a prefix.
const PREFIXED: i8 = 4;
const EVERYONE: &str = "User:*";
const DEPENDS_ON_ADDRESS: &str = "Unknown: it depends on the client's address (--host).";

/// The arguments of `kraftd access`, with what is known of the deciding nodes' static config.
#[derive(Clone, Debug)]
pub struct Question<'a> {
    /// The principal to ask about. Without one, the answer lists all who have the permission.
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

/// The metadata from which `kraftd access` answers.
#[derive(Clone, Copy)]
pub struct Evidence<'a> {
    pub acls: &'a Acls,
    /// Returns when the ACL with this id was added, if the known history reaches back that far.
    pub time_added: &'a dyn Fn(Uuid) -> Option<Timestamp>,
    pub now: Timestamp,
    /// Why the ACLs may be outdated or incomplete. It makes every answer "unknown".
    pub doubt: Option<&'a str>,
}

/// The decision for one principal, or the list of the principals that have a permission.
#[derive(Clone, Debug, Default)]
pub struct Answer {
    /// Whether the operation is allowed, or `None` if that is unknown. For a list: whether any
    /// principal is allowed.
    pub allowed: Option<bool>,
    /// The first line of the answer, with the decision and its reason.
    pub reason: String,
    /// What allows the operation to the principal. `reason` is built from it.
    grant: Option<Grant>,
    /// The lines that follow the reason, such as other relevant ACLs or the listed principals.
    pub notes: Vec<String>,
    /// The lines that say what the answer assumes. No view may leave them out.
    pub assumptions: Vec<String>,
    /// Whether a client may also need a permission that the question does not cover.
    is_partial: bool,
    /// The JSON of the ACLs that the lines cite, with the deciding one first.
    acls: Vec<Value>,
    /// For a list, the JSON of each principal with its decision.
    principals: Vec<Value>,
}

/// What allows an operation to a principal.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Grant {
    SuperUser {
        principal: String,
        nodes: DecidingNodes,
    },
    Acl {
        /// The ACL in words.
        citation: String,
    },
    /// The resource has no ACL, and `allow.everyone.if.no.acl.found` is true.
    NoAcl { nodes: DecidingNodes },
}

impl Grant {
    /// The line of an answer that states this grant. It starts with `first_word`.
    fn line(&self, first_word: &str) -> String {
        use DecidingNodes::Brokers;

        // Kafka does not reveal the static config, so the user states it, usually that of the
        // brokers. Where controllers decide, the line therefore states the config as a condition.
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
            Self::NoAcl { nodes: Brokers } => format!(
                "{first_word}: the resource has no ACL, and the brokers then allow everyone."
            ),
            Self::NoAcl { nodes } => format!(
                "{first_word} if {nodes} have allow.everyone.if.no.acl.found=true: the resource \
                 has no ACL."
            ),
        }
    }
}

impl Answer {
    /// Turns a denial into "unknown" if one of the `unsecured` nodes may handle the request. Those
    /// nodes have no authorizer, so they allow everything.
    pub fn doubt_denial_without_authorizer(
        &mut self,
        question: &Question<'_>,
        unsecured: &NodeIdsByRole,
    ) {
        if self.allowed != Some(false) {
            return;
        }

        let is_forwarded = question.deciding_nodes() != DecidingNodes::Brokers;
        let node = match (unsecured.brokers.first(), unsecured.controllers.first()) {
            (_, Some(id)) if is_forwarded => format!("controller {id}"),
            (Some(id), _) => format!("broker {id}"),
            _ => return,
        };

        let reason =
            format!("Unknown: {node} has no authorizer, and allows each request that it handles.");
        let by_acls = std::mem::replace(&mut self.reason, reason);
        self.notes.insert(0, format!("Otherwise: {by_acls}"));
        self.allowed = None;
    }

    /// Orders the decisions from the most to the least restrictive: denied, unknown, allowed.
    const fn rank(allowed: Option<bool>) -> u8 {
        match allowed {
            Some(false) => 0,
            None => 1,
            Some(true) => 2,
        }
    }

    /// Combines two answers whose permissions are both needed. The more restrictive one decides.
    fn and(self, other: Self) -> Self {
        let (mut first, second) = if Self::rank(other.allowed) < Self::rank(self.allowed) {
            (other, self)
        } else {
            (self, other)
        };

        // If both allow, also show the second grant, unless it is the same. It often is, because an
        // ACL that allows an operation also allows DESCRIBE.
        if first.allowed == Some(true)
            && first.grant != second.grant
            && let Some(grant) = &second.grant
        {
            let note = grant.line("And");
            if !first.notes.contains(&note) {
                first.notes.insert(0, note);
                first.acls.extend(second.acls);
            }
        }
        first
    }

    #[must_use]
    pub fn json(&self) -> Value {
        json!({
            "allowed": self.allowed,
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
        (_, PREFIXED, _) => format!("{kind}s with the prefix \"{name}\""),
        (_, _, WILDCARD) => format!("all {kind}s"),
        _ => format!("{kind} {name}"),
    };
    let from = match &*acl.host {
        WILDCARD => String::new(),
        host => format!(" from {host}"),
    };

    let permission = permission_name(acl.permission_type);
    let operation = operation_name(acl.operation);
    OneLine(&format!(
        "{} {permission} {operation} on {resource}{from}",
        acl.principal
    ))
    .to_string()
}

/// The authorizer's decisions for the most and for the least favourable address of the client. They
/// are equal if the address is known.
type DecisionRange<'a> = [Reason<'a>; 2];

/// Whether the ACL's host is a name. Such an ACL never matches, because Kafka compares the host
/// only with the client's IP address.
fn is_host_name(acl: &Acl) -> bool {
    acl.host != WILDCARD && !acl.host.contains([':', '/']) && acl.host.parse::<IpAddr>().is_err()
}

/// Why an ACL that looks as if it applied to the resource `name` does not.
fn why_never_matches(acl: &Acl, name: &str) -> Option<&'static str> {
    if acl.matches_name(name) {
        return is_host_name(acl).then_some("its host is not an IP address");
    }
    let (before_star, _) = acl.resource_name.split_once('*')?;
    let why = "* is a wildcard only as a whole literal name";
    name.starts_with(before_star.trim_end_matches('.'))
        .then_some(why)
}

/// Whether the operation is allowed, or `None` if that depends on the client's address.
fn allowed_for_all_addresses([best, worst]: DecisionRange<'_>) -> Option<bool> {
    (best.allows() == worst.allows()).then_some(best.allows())
}

impl Question<'_> {
    /// Answers for all permissions that the client needs.
    #[must_use]
    pub fn answer(&self, evidence: Evidence<'_>) -> Answer {
        let mut answer = self.answer_for_request(evidence);
        for &(operation, resource) in &self.further_permissions {
            answer = answer.and(self.answer_for_other(operation, resource, evidence));
        }

        self.mark_partial(&mut answer, evidence);
        if let Some(line) = deciding_nodes::explain(self.operation, self.resource) {
            answer.assumptions.insert(0, line);
        }
        answer
    }

    const fn deciding_nodes(&self) -> DecidingNodes {
        DecidingNodes::of(self.operation, self.resource)
    }

    /// The authorizer's static config, with Kafka's defaults for what the user has not stated.
    fn rules(&self) -> AuthorizerRules {
        AuthorizerRules {
            super_users: self.super_users.clone().unwrap_or_default(),
            allow_everyone_if_no_acl_found: self.allows_without_acl.unwrap_or_default(),
        }
    }

    /// Answers for another permission that the same request needs, and that the same nodes check.
    fn answer_for_other(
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

    /// Answers for the question's own permission, as the requests that need it check it. For some
    /// requests, a permission on another resource is needed too, or is enough instead.
    fn answer_for_request(&self, evidence: Evidence<'_>) -> Answer {
        let answer = self.answer_for_resource(self.deciding_nodes(), evidence);
        match (self.operation, self.resource) {
            (Operation::IdempotentWrite, Resource::Cluster) => {
                self.or_write_on_any_topic(answer, evidence)
            }
            // DeleteTopics needs DESCRIBE on the topic as well.
            (Operation::Delete, Resource::Topic(_)) if self.principal.is_some() => {
                let describe = self.answer_for_other(Operation::Describe, self.resource, evidence);
                self.or_on_cluster(answer.and(describe), evidence)
            }
            (Operation::Create | Operation::Delete, Resource::Topic(_)) => {
                self.or_on_cluster(answer, evidence)
            }
            _ => answer,
        }
    }

    /// CreateTopics and DeleteTopics first check their operation on the cluster. If it is allowed
    /// there, they ignore the ACLs of the topic.
    fn or_on_cluster(&self, mut by_topic: Answer, evidence: Evidence<'_>) -> Answer {
        let mut by_cluster = self.answer_for_other(self.operation, Resource::Cluster, evidence);
        let says_the_same =
            by_cluster.reason == by_topic.reason && by_cluster.notes == by_topic.notes;
        if by_cluster.allowed == Some(false) || says_the_same {
            return by_topic;
        }

        // The cluster's answer is allowed or unknown. It decides if it is better than the topic's.
        let operation = operation_name(self.operation.code());
        let rule = format!("{operation} on the cluster permits this for every topic.");
        let are_both_unknown = by_cluster.allowed.is_none() && by_topic.allowed.is_none();
        if by_topic.allowed != Some(true) && !are_both_unknown {
            let notes = [
                rule,
                format!("By the ACLs of the topic alone: {}", by_topic.reason),
            ];
            by_cluster.notes.splice(..0, notes);
            return by_cluster;
        }

        if self.principal.is_none() {
            let note = format!("{rule} --cluster lists the principals with that permission.");
            by_topic.notes.push(note);
        }
        by_topic
    }

    /// The authorizer's decision on the question's resource alone, with the assumptions behind it.
    fn answer_for_resource(&self, nodes: DecidingNodes, evidence: Evidence<'_>) -> Answer {
        let (kind, name) = self.resource.parts();
        let entries: Vec<&Acl> = evidence.acls.matching(kind, name).collect();
        let rules = self.rules();
        let mut answer = match &self.principal {
            Some(principal) => {
                self.answer_for_principal(nodes, &rules, principal, &entries, evidence)
            }
            None => self.list_principals(&rules, &entries),
        };

        // A super user or the default could only turn a denial into a grant, so a grant assumes
        // nothing.
        let is_granted = self.principal.is_some() && answer.allowed == Some(true);
        if self.super_users.is_none() && !is_granted {
            let note = format!("Assumed: there are no super users on {nodes} (--super-users).");
            answer.assumptions.push(note);
        }
        let assumes_default =
            entries.is_empty() && self.allows_without_acl.is_none() && !is_granted;
        if assumes_default {
            let note = format!(
                "Assumed: allow.everyone.if.no.acl.found is false on {nodes} (--allow-if-no-acl)."
            );
            answer.assumptions.push(note);
        }

        let no_acls = "the cluster has no ACLs, so it may have no authorizer and allow everything";
        let may_lack_authorizer = assumes_default && evidence.acls.by_id().is_empty();
        if let Some(doubt) = evidence
            .doubt
            .or_else(|| may_lack_authorizer.then_some(no_acls))
        {
            let reason = format!("Unknown: {}.", doubt.trim_end_matches('.'));
            let by_acls = std::mem::replace(&mut answer.reason, reason);
            answer.notes.insert(0, format!("Otherwise: {by_acls}"));
            answer.allowed = None;
        }
        answer
    }

    /// Runs the authorizer for the best and the worst case of the client's address.
    fn decide_for_addresses<'a>(
        &self,
        rules: &AuthorizerRules,
        principal: &Principal,
        entries: &[&'a Acl],
    ) -> DecisionRange<'a> {
        let host = self.host.map(Host::new);
        [true, false].map(|is_best_case| {
            decide(
                rules,
                entries.iter().copied(),
                principal,
                self.operation,
                |acl| match &host {
                    Some(host) => host.is_matched_by(acl),
                    None if is_host_name(acl) => false,
                    // In the best case, each ALLOW for one host matches; in the worst, each DENY.
                    None => acl.host == WILDCARD || (acl.permission_type == ALLOW) == is_best_case,
                },
            )
        })
    }

    /// The decision for one principal. `entries` are the ACLs that match the resource.
    fn answer_for_principal(
        &self,
        nodes: DecidingNodes,
        rules: &AuthorizerRules,
        principal: &Principal,
        entries: &[&Acl],
        evidence: Evidence<'_>,
    ) -> Answer {
        let range @ [best, worst] = self.decide_for_addresses(rules, principal, entries);
        let mut answer = Answer {
            allowed: allowed_for_all_addresses(range),
            ..Answer::default()
        };
        let who = quote(&principal.to_string());
        let operation = operation_name(self.operation.code());

        // A grant cites what allows even the worst address, and a denial what denies even the best.
        let deciding = if answer.allowed == Some(true) {
            worst
        } else {
            best
        };
        let mut cite = |acl: &Acl| cite(acl, evidence, &mut answer.acls);

        let mut allow = |grant: Grant| answer.grant.insert(grant).line("Allowed");
        answer.reason = match (answer.allowed, deciding) {
            (None, _) => DEPENDS_ON_ADDRESS.to_owned(),
            (_, Reason::SuperUser) => allow(Grant::SuperUser {
                principal: who,
                nodes,
            }),
            (Some(true), Reason::Entry(acl)) => allow(Grant::Acl {
                citation: cite(acl),
            }),
            (_, Reason::Entry(acl)) => format!("Denied by: {}.", cite(acl)),
            (_, Reason::Default(true)) => allow(Grant::NoAcl { nodes }),
            _ if entries.is_empty() => "Denied: the resource has no ACL.".to_owned(),
            _ => format!("Denied: no ACL of the resource allows {operation} to {who}."),
        };

        // Cite the principal's other ACLs that a reader might expect to decide.
        let host = self.host.map(Host::new);
        for acl in entries
            .iter()
            .filter(|acl| matches_principal(acl, principal) && !is_host_name(acl))
        {
            let applies = matches_operation(acl, self.operation)
                && host.as_ref().is_none_or(|host| host.is_matched_by(acl));
            let allows = acl.permission_type == ALLOW;
            let relation = match (answer.allowed, deciding) {
                (None, _) if applies => "It matches",
                (Some(false), Reason::Entry(_)) if applies && allows => "It overrides",
                (Some(false), Reason::Default(_)) if allows => "Not enough",
                _ => continue,
            };
            answer.notes.push(format!("{relation}: {}.", cite(acl)));
        }

        if answer.allowed != Some(false) {
            return answer;
        }

        // A denial may come from an ACL that was meant to allow this, but has a mistake.
        let (kind, name) = self.resource.parts();
        let acls = evidence.acls.by_id().values();
        let allowing = acls.filter(|acl| acl.resource_type == kind && acl.permission_type == ALLOW);
        for acl in allowing.filter(|acl| {
            matches_principal(acl, principal) && matches_operation(acl, self.operation)
        }) {
            let note = why_never_matches(acl, name)
                .map(|why| format!("Never matches, as {why}: {}.", cite(acl)));
            answer.notes.extend(note);
        }
        answer
    }

    /// Lists the principals that the ACLs or `super.users` name, each with its decision. `User:*`
    /// stands for all users that no ACL names.
    fn list_principals(&self, rules: &AuthorizerRules, entries: &[&Acl]) -> Answer {
        let mut listed = self.decide_for_each_principal(rules, entries);
        listed.sort_by_key(|principal| Reverse(Answer::rank(principal.allowed)));

        let count_with = |allowed| {
            listed
                .iter()
                .filter(|principal| principal.allowed == allowed)
                .count()
        };
        let allowed_count = count_with(Some(true));
        let by_address_count = count_with(None);
        let is_everyone_allowed = listed
            .iter()
            .any(|principal| principal.name == EVERYONE && principal.allowed == Some(true));

        let operation = operation_name(self.operation.code());
        let reason = match (allowed_count, by_address_count) {
            _ if is_everyone_allowed => format!("Every user that no ACL denies may {operation}."),
            (0, 0) => format!("No principal may {operation}."),
            (0, _) => DEPENDS_ON_ADDRESS.to_owned(),
            (_, 0) => format!("{} may {operation}.", count(allowed_count, "principal")),
            _ => format!(
                "{} may {operation}, and others from some addresses.",
                count(allowed_count, "principal")
            ),
        };
        let is_known = allowed_count > 0 || by_address_count == 0;
        Answer {
            allowed: is_known.then_some(allowed_count > 0),
            reason,
            notes: listed.iter().map(ListedPrincipal::line).collect(),
            principals: listed.iter().map(ListedPrincipal::json).collect(),
            ..Answer::default()
        }
    }

    /// The decision for each principal that [`Self::list_principals`] lists, sorted by name.
    fn decide_for_each_principal<'a>(
        &self,
        rules: &'a AuthorizerRules,
        entries: &[&'a Acl],
    ) -> Vec<ListedPrincipal<'a>> {
        let mut acls_by_principal: BTreeMap<&str, Vec<&Acl>> = BTreeMap::new();
        for acl in entries
            .iter()
            .filter(|acl| matches_operation(acl, self.operation))
        {
            acls_by_principal
                .entry(&acl.principal)
                .or_default()
                .push(acl);
        }
        let wildcard_acls = acls_by_principal.get(EVERYONE).cloned().unwrap_or_default();

        // Super users need no ACL. Nor does anyone else if the resource has none, and the default
        // allows it.
        let super_users = rules.super_users.iter().map(String::as_str);
        for name in super_users.chain(entries.is_empty().then_some(EVERYONE)) {
            acls_by_principal.entry(name).or_default();
        }

        let mut listed = Vec::new();
        for (name, principal_acls) in acls_by_principal {
            let Ok(principal) = parse_principal(name) else {
                continue;
            };
            let acls = [&principal_acls[..], &wildcard_acls].concat();
            let range @ [best, worst] = self.decide_for_addresses(rules, &principal, &acls);
            let allowed = allowed_for_all_addresses(range);
            let deciding = if allowed == Some(true) { worst } else { best };
            let reason = match deciding {
                Reason::SuperUser => "a super user".to_owned(),
                Reason::Entry(acl) => describe_acl(acl),
                Reason::Default(_) if entries.is_empty() => "the resource has no ACL".to_owned(),
                Reason::Default(_) => "no ACL allows it".to_owned(),
            };
            listed.push(ListedPrincipal {
                name,
                allowed,
                reason,
            });
        }
        listed
    }
}

/// One principal in the list of who has a permission.
struct ListedPrincipal<'a> {
    name: &'a str,
    /// Whether the principal has the permission, or `None` if that depends on its address.
    allowed: Option<bool>,
    reason: String,
}

impl ListedPrincipal<'_> {
    fn line(&self) -> String {
        let verb = match self.allowed {
            Some(true) => "may",
            None => "may, depending on its address (--host)",
            Some(false) => "may not",
        };
        format!("{} {verb}: {}.", OneLine(self.name), self.reason)
    }

    fn json(&self) -> Value {
        json!({"principal": self.name, "allowed": self.allowed, "reason": self.reason})
    }
}

/// Adds the JSON of an ACL to `cited`, and returns the ACL in words, with the time it was added.
fn cite(acl: &Acl, evidence: Evidence<'_>, cited: &mut Vec<Value>) -> String {
    let mut named = evidence
        .acls
        .with_resource_name(acl.resource_type, &acl.resource_name);
    let added = named
        .find(|(_, stored)| ***stored == *acl)
        .and_then(|(id, _)| (evidence.time_added)(*id));

    cited.push(json!({
        "resourceType": resource_type_name(acl.resource_type),
        "resourceName": acl.resource_name,
        "patternType": pattern_name(acl.pattern_type),
        "principal": acl.principal,
        "host": acl.host,
        "operation": operation_name(acl.operation),
        "permissionType": permission_name(acl.permission_type),
        "added": added.map(iso_time),
    }));

    let when = added.map(|time| format!(" (added {})", clock(time, evidence.now)));
    describe_acl(acl) + &when.unwrap_or_default()
}

#[cfg(test)]
mod tests;

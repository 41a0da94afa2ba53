//! Who may do what: the decision of Kafka's standard authorizer, and the entry that makes it.

mod deciding_nodes;
mod intent;
mod related;

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::{Failure, FailureKind};
use kraftd_core::controller::security::authorize::{
    ALLOW, AuthorizerRules, Host, Reason, WILDCARD, decide, is_for, is_to, operation_name,
    pattern_name, permission_name, resource_name,
};
pub use kraftd_core::controller::security::authorize::{Operation, Resource};
use kraftd_core::image::{Acl, Acls};
use kraftd_core::types::format::{clock, count, list};
use kraftd_core::types::time::iso_time;
use kraftd_core::types::{OneLine, Principal, Timestamp, Uuid, quote};
use serde_json::{Value, json};

use self::deciding_nodes::DecidingNodes;
pub use self::intent::Intent;
use crate::checks::agreement::Nodes;

const PREFIXED: i8 = 4;
const BY_ADDRESS: &str = "Unknown: it depends on the client's address (--host).";

/// A question, with what is known of the static config of the nodes that decide it.
#[derive(Clone, Debug)]
pub struct Question<'a> {
    /// Without it, the answer lists who may.
    pub principal: Option<Principal>,
    pub operation: Operation,
    pub resource: Resource<'a>,
    /// What the client needs besides; only with a principal.
    pub also: Vec<(Operation, Resource<'a>)>,
    pub host: Option<IpAddr>,
    /// `super.users`
    pub super_users: Option<BTreeSet<String>>,
    /// `allow.everyone.if.no.acl.found`
    pub allows_without_acl: Option<bool>,
}

/// The metadata that answers questions.
#[derive(Clone, Copy)]
pub struct Evidence<'a> {
    pub acls: &'a Acls,
    /// When an entry was added, as far as the history reaches.
    pub added: &'a dyn Fn(Uuid) -> Option<Timestamp>,
    pub now: Timestamp,
    /// Why the entries may not be the cluster's present ones.
    pub doubt: Option<&'a str>,
}

/// The decision for one principal, or the list of those who may.
#[derive(Clone, Debug, Default)]
pub struct Answer {
    /// For a list: whether it has a principal who may. `None` is unknown.
    pub allowed: Option<bool>,
    /// The first line.
    pub reason: String,
    /// Why one principal is allowed; `reason` is built from it.
    grant: Option<Grant>,
    /// The further lines.
    pub notes: Vec<String>,
    /// Further lines, which no view leaves out.
    pub assumptions: Vec<String>,
    /// A client may need a permission that the question leaves out.
    is_partial: bool,
    /// The entries in these lines, the deciding one first.
    acls: Vec<Value>,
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
        citation: String,
    },
    /// `allow.everyone.if.no.acl.found`
    NoAcl {
        nodes: DecidingNodes,
    },
}

impl Grant {
    /// The line of an answer, which starts with `first_word`.
    fn line(&self, first_word: &str) -> String {
        use DecidingNodes::Brokers;

        // Kafka hides the static config. An operator usually passes that of the brokers, so it is
        // only a condition where the controllers decide.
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
    /// ACLs deny nothing at the `open` brokers and controllers, which have no authorizer.
    pub fn doubt_denial(&mut self, question: &Question<'_>, open: &Nodes) {
        let is_forwarded = question.deciding_nodes() != DecidingNodes::Brokers;
        let node = match (open.brokers.first(), open.controllers.first()) {
            _ if self.allowed != Some(false) => return,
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

    /// Denied, unknown, allowed.
    fn rank(allowed: Option<bool>) -> u8 {
        allowed.map_or(1, |it| 2 * u8::from(it))
    }

    /// The answer if both permissions are needed: the first denial, or else doubt, decides.
    fn and(self, other: Self) -> Self {
        let (mut first, second) = if Self::rank(other.allowed) < Self::rank(self.allowed) {
            (other, self)
        } else {
            (self, other)
        };

        // An entry that allows an operation also allows DESCRIBE, so most grants repeat. The first
        // answer has the lower rank: if it allows, both do.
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

/// Reads `Type:name`.
///
/// # Errors
/// What to write instead.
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

/// Reads `DescribeConfigs` or `DESCRIBE_CONFIGS`, in any case.
///
/// # Errors
/// The valid names.
pub fn parse_operation(text: &str) -> Result<Operation, Failure> {
    let plain = |name: &str| name.replace(['_', '-'], "").to_lowercase();
    let mut all = Operation::ALL.into_iter();
    let found = all.find(|operation| plain(operation_name(operation.code())) == plain(text));

    found.ok_or_else(|| {
        let names = list(Operation::ALL.map(|operation| format!("{operation:?}")));
        FailureKind::Invalid.with(format!("use one of {names}"))
    })
}

/// Reads the value of `super.users`.
///
/// # Errors
/// What to write instead.
pub fn parse_super_users(text: &str) -> Result<BTreeSet<String>, Failure> {
    let users = text.split(';').map(str::trim).filter(|it| !it.is_empty());
    users
        .map(|it| Ok(parse_principal(it)?.to_string()))
        .collect()
}

/// An entry in words, as one line.
#[must_use]
pub fn describe(acl: &Acl) -> String {
    let kind = resource_name(acl.resource_type)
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
    let (permission, operation) = (
        permission_name(acl.permission_type),
        operation_name(acl.operation),
    );
    OneLine(&format!(
        "{} {permission} {operation} on {resource}{from}",
        acl.principal
    ))
    .to_string()
}

/// The decisions for the best and for the worst address of the client.
type Range<'a> = [Reason<'a>; 2];

/// Kafka compares the host of an entry only with the client's address.
fn is_host_name(acl: &Acl) -> bool {
    acl.host != WILDCARD && !acl.host.contains([':', '/']) && acl.host.parse::<IpAddr>().is_err()
}

/// Why an entry that looks as if it matched the resource `name` does not.
fn mistake(acl: &Acl, name: &str) -> Option<&'static str> {
    if acl.is_about(name) {
        return is_host_name(acl).then_some("its host is not an IP address");
    }
    let (start, _) = acl.resource_name.split_once('*')?;
    let why = "* is a wildcard only as a whole literal name";
    name.starts_with(start.trim_end_matches('.')).then_some(why)
}

fn outcome([best, worst]: Range<'_>) -> Option<bool> {
    (best.allows() == worst.allows()).then_some(best.allows())
}

impl Question<'_> {
    /// The answer for everything that the client needs.
    #[must_use]
    pub fn answer(&self, evidence: Evidence<'_>) -> Answer {
        let first = self.of_request(evidence);
        let mut answer = self
            .also
            .iter()
            .fold(first, |known, &(operation, resource)| {
                known.and(self.of_other(operation, resource, evidence))
            });

        self.mark_partial(&mut answer, evidence);
        if let Some(line) = deciding_nodes::explain(self.operation, self.resource) {
            answer.assumptions.insert(0, line);
        }
        answer
    }

    const fn deciding_nodes(&self) -> DecidingNodes {
        DecidingNodes::of(self.operation, self.resource)
    }

    fn rules(&self) -> AuthorizerRules {
        AuthorizerRules {
            super_users: self.super_users.clone().unwrap_or_default(),
            allow_everyone_if_no_acl_found: self.allows_without_acl.unwrap_or_default(),
        }
    }

    /// The decision on a further permission, which the same nodes check.
    fn of_other(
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
        .of_resource(self.deciding_nodes(), evidence)
    }

    /// CreateTopics and DeleteTopics first ask for their operation on the cluster, and then ignore
    /// the ACLs of the topic. Otherwise a deletion needs DESCRIBE, too.
    fn of_request(&self, evidence: Evidence<'_>) -> Answer {
        let mut own = self.of_resource(self.deciding_nodes(), evidence);
        if matches!(
            (self.operation, self.resource),
            (Operation::IdempotentWrite, Resource::Cluster)
        ) {
            return self.or_any_topic(own, evidence);
        }
        if let (Operation::Delete, Resource::Topic(_), Some(_)) =
            (self.operation, self.resource, &self.principal)
        {
            own = own.and(self.of_other(Operation::Describe, self.resource, evidence));
        }
        let (Operation::Create | Operation::Delete, Resource::Topic(_)) =
            (self.operation, self.resource)
        else {
            return own;
        };
        let mut wider = self.of_other(self.operation, Resource::Cluster, evidence);
        let operation = operation_name(self.operation.code());
        let rule = format!("{operation} on the cluster permits this for every topic.");
        if wider.allowed == Some(false) || wider.reason == own.reason && wider.notes == own.notes {
            return own;
        }
        if own.allowed != Some(true) && (wider.allowed.is_some() || own.allowed.is_some()) {
            let notes = [
                rule,
                format!("By the ACLs of the topic alone: {}", own.reason),
            ];
            wider.notes.splice(..0, notes);
            return wider;
        }
        own.notes.extend(
            self.principal
                .is_none()
                .then(|| format!("{rule} --cluster lists the principals with that permission.")),
        );
        own
    }

    /// The decision of the authorizer on one resource.
    fn of_resource(&self, nodes: DecidingNodes, evidence: Evidence<'_>) -> Answer {
        let (kind, name) = self.resource.parts();
        let entries: Vec<&Acl> = evidence.acls.about(kind, name).collect();
        let rules = self.rules();
        let mut answer = match &self.principal {
            Some(principal) => self.of_one(nodes, &rules, principal, &entries, evidence),
            None => self.of_all(&rules, &entries),
        };

        let is_granted = self.principal.is_some() && answer.allowed == Some(true);
        if self.super_users.is_none() && !is_granted {
            let note = format!("Assumed: there are no super users on {nodes} (--super-users).");
            answer.assumptions.push(note);
        }
        let needs_default = entries.is_empty() && self.allows_without_acl.is_none() && !is_granted;
        if needs_default {
            let note = format!(
                "Assumed: allow.everyone.if.no.acl.found is false on {nodes} (--allow-if-no-acl)."
            );
            answer.assumptions.push(note);
        }

        let no_acls = "the cluster has no ACLs, so it may have no authorizer and allow everything";
        let is_bare = needs_default && evidence.acls.by_id().is_empty();
        if let Some(doubt) = evidence.doubt.or_else(|| is_bare.then_some(no_acls)) {
            let reason = format!("Unknown: {}.", doubt.trim_end_matches('.'));
            let assumed = std::mem::replace(&mut answer.reason, reason);
            answer.notes.insert(0, format!("Otherwise: {assumed}"));
            answer.allowed = None;
        }
        answer
    }

    fn range<'a>(
        &self,
        rules: &AuthorizerRules,
        principal: &Principal,
        entries: &[&'a Acl],
    ) -> Range<'a> {
        let host = self.host.map(Host::new);
        [true, false].map(|is_best| {
            decide(
                rules,
                entries.iter().copied(),
                principal,
                self.operation,
                |acl| match &host {
                    Some(host) => host.is_in(acl),
                    None if is_host_name(acl) => false,
                    None => acl.host == WILDCARD || (acl.permission_type == ALLOW) == is_best,
                },
            )
        })
    }

    fn of_one(
        &self,
        nodes: DecidingNodes,
        rules: &AuthorizerRules,
        principal: &Principal,
        entries: &[&Acl],
        evidence: Evidence<'_>,
    ) -> Answer {
        let range @ [best, worst] = self.range(rules, principal, entries);
        let mut answer = Answer {
            allowed: outcome(range),
            ..Answer::default()
        };
        let who = quote(&principal.to_string());
        let operation = operation_name(self.operation.code());
        let deciding = if answer.allowed == Some(true) {
            worst
        } else {
            best
        };
        let mut cite = |acl: &Acl| cite(acl, evidence, &mut answer.acls);

        let mut allow = |grant: Grant| answer.grant.insert(grant).line("Allowed");
        answer.reason = match (answer.allowed, deciding) {
            (None, _) => BY_ADDRESS.to_owned(),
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

        let host = self.host.map(Host::new);
        for acl in entries
            .iter()
            .filter(|acl| is_for(acl, principal) && !is_host_name(acl))
        {
            let applies =
                is_to(acl, self.operation) && host.as_ref().is_none_or(|host| host.is_in(acl));
            let allows = acl.permission_type == ALLOW;
            let words = match (answer.allowed, deciding) {
                (None, _) if applies => "It matches",
                (Some(false), Reason::Entry(_)) if applies && allows => "It overrides",
                (Some(false), Reason::Default(_)) if allows => "Not enough",
                _ => continue,
            };
            answer.notes.push(format!("{words}: {}.", cite(acl)));
        }

        if answer.allowed != Some(false) {
            return answer;
        }
        // A denial may come from an ACL that was meant to allow this, but has a mistake.
        let (kind, name) = self.resource.parts();
        let all = evidence.acls.by_id().values();
        let allowing = all.filter(|acl| acl.resource_type == kind && acl.permission_type == ALLOW);
        for acl in allowing.filter(|acl| is_for(acl, principal) && is_to(acl, self.operation)) {
            let note =
                mistake(acl, name).map(|why| format!("Never matches, as {why}: {}.", cite(acl)));
            answer.notes.extend(note);
        }
        answer
    }

    /// `User:*` stands for all users that no entry names.
    fn of_all(&self, rules: &AuthorizerRules, entries: &[&Acl]) -> Answer {
        const EVERYONE: &str = "User:*";
        let mut by_name: BTreeMap<&str, Vec<&Acl>> = BTreeMap::new();
        for acl in entries.iter().filter(|it| is_to(it, self.operation)) {
            by_name.entry(&acl.principal).or_default().push(acl);
        }
        let common = by_name.get(EVERYONE).cloned().unwrap_or_default();
        let others = rules.super_users.iter().map(String::as_str);
        for name in others.chain(entries.is_empty().then_some(EVERYONE)) {
            by_name.entry(name).or_default();
        }
        let (mut answer, mut rows) = (Answer::default(), Vec::new());
        for (name, own) in by_name {
            let Ok(principal) = parse_principal(name) else {
                continue;
            };
            let range @ [best, worst] =
                self.range(rules, &principal, &[&own[..], &common].concat());
            let (rank, words, reason) = match outcome(range) {
                Some(true) => (0, "may", worst),
                None => (1, "may, depending on its address (--host)", best),
                Some(false) => (2, "may not", best),
            };
            let why = match reason {
                Reason::SuperUser => "a super user".to_owned(),
                Reason::Entry(acl) => describe(acl),
                Reason::Default(_) if entries.is_empty() => "the resource has no ACL".to_owned(),
                Reason::Default(_) => "no ACL allows it".to_owned(),
            };
            let row = json!({"principal": name, "allowed": outcome(range), "reason": why});
            rows.push((rank, format!("{} {words}: {why}.", OneLine(name)), row));
        }
        rows.sort_by_key(|(rank, ..)| *rank);
        let ranked = |rank| rows.iter().filter(move |it| it.0 == rank);
        let is_open = ranked(0).any(|(.., row)| row["principal"] == EVERYONE);
        let operation = operation_name(self.operation.code());
        let (sure, unsure) = (ranked(0).count(), ranked(1).count());
        answer.reason = match (sure, unsure) {
            _ if is_open => format!("Every user that no ACL denies may {operation}."),
            (0, 0) => format!("No principal may {operation}."),
            (0, _) => BY_ADDRESS.to_owned(),
            (_, 0) => format!("{} may {operation}.", count(sure, "principal")),
            _ => format!(
                "{} may {operation}, and others from some addresses.",
                count(sure, "principal")
            ),
        };
        answer.allowed = (sure > 0 || unsure == 0).then_some(sure > 0);
        (answer.notes, answer.principals) =
            rows.into_iter().map(|(_, note, row)| (note, row)).unzip();
        answer
    }
}

/// Adds an entry to `cited`, and returns it in words.
fn cite(acl: &Acl, evidence: Evidence<'_>, cited: &mut Vec<Value>) -> String {
    let mut named = evidence.acls.named(acl.resource_type, &acl.resource_name);
    let added = named
        .find(|(_, it)| ***it == *acl)
        .and_then(|(id, _)| (evidence.added)(*id));
    cited.push(json!({
        "resourceType": resource_name(acl.resource_type),
        "resourceName": acl.resource_name,
        "patternType": pattern_name(acl.pattern_type),
        "principal": acl.principal,
        "host": acl.host,
        "operation": operation_name(acl.operation),
        "permissionType": permission_name(acl.permission_type),
        "added": added.map(iso_time),
    }));
    let when = added.map(|it| format!(" (added {})", clock(it, evidence.now)));
    describe(acl) + &when.unwrap_or_default()
}

#[cfg(test)]
mod tests;

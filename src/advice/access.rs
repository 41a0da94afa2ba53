//! Who may do what: the decision of Kafka's standard authorizer, and the entry that makes it.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::controller::security::authorize::{
    ALLOW, AuthorizerRules, Host, Reason, WILDCARD, decide, is_for, is_to, operation_name,
    pattern_name, permission_name, resource_name,
};
pub use crate::controller::security::authorize::{Operation, Resource};
use crate::image::{Acl, Acls};
use crate::types::format::{clock, count, list};
use crate::types::time::iso_time;
use crate::types::{Failure, OneLine, Principal, Timestamp, Uuid, quote};

const PREFIXED: i8 = 4;
const BY_ADDRESS: &str = "Unknown: it depends on the client's address (--host).";

/// A question, with what is known of the brokers' files.
#[derive(Clone, Debug)]
pub struct Question<'a> {
    /// Without it, the answer lists who may.
    pub principal: Option<Principal>,
    pub operation: Operation,
    pub resource: Resource<'a>,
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
    /// The further lines.
    pub notes: Vec<String>,
    /// The entries in these lines, the deciding one first.
    acls: Vec<Value>,
    principals: Vec<Value>,
}

impl Answer {
    #[must_use]
    pub fn json(&self) -> Value {
        json!({
            "allowed": self.allowed,
            "reason": self.reason,
            "notes": self.notes,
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
        _ => Err(format!("write the type too, as in User:{}", quote(text)).into()),
    }
}

/// Reads `DescribeConfigs` or `DESCRIBE_CONFIGS`, in any case.
///
/// # Errors
/// The valid names.
pub fn parse_operation(text: &str) -> Result<Operation, Failure> {
    let plain = |name: &str| name.replace(['_', '-'], "").to_lowercase();
    let mut all = Operation::ALL.into_iter();
    let found = all.find(|it| plain(operation_name(it.code())) == plain(text));
    let names = || list(Operation::ALL.map(|it| format!("{it:?}")));
    found.ok_or_else(|| format!("use one of {}", names()).into())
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
        return is_host_name(acl).then_some("its host is no IP address");
    }
    let (start, _) = acl.resource_name.split_once('*')?;
    let why = "* is no pattern, except as a whole literal name";
    name.starts_with(start.trim_end_matches('.')).then_some(why)
}

fn outcome([best, worst]: Range<'_>) -> Option<bool> {
    (best.allows() == worst.allows()).then_some(best.allows())
}

impl Question<'_> {
    /// The answer for the request. CreateTopics and DeleteTopics first ask for their operation on
    /// the cluster, and then ignore the ACLs of the topic.
    #[must_use]
    pub fn answer(&self, evidence: Evidence<'_>) -> Answer {
        let mut own = self.of_resource(evidence);
        let (Operation::Create | Operation::Delete, Resource::Topic(_)) =
            (self.operation, self.resource)
        else {
            return own;
        };
        let of_cluster = Self {
            resource: Resource::Cluster,
            ..self.clone()
        };
        let mut wider = of_cluster.of_resource(evidence);
        let operation = operation_name(self.operation.code());
        let rule = format!("{operation} on the cluster permits it for every topic.");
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
                .then(|| format!("{rule} --cluster lists who has it.")),
        );
        own
    }

    /// The decision of the authorizer on one resource.
    fn of_resource(&self, evidence: Evidence<'_>) -> Answer {
        let (kind, name) = self.resource.parts();
        let entries: Vec<&Acl> = evidence.acls.about(kind, name).collect();
        let rules = AuthorizerRules {
            super_users: self.super_users.clone().unwrap_or_default(),
            allow_everyone_if_no_acl_found: self.allows_without_acl.unwrap_or_default(),
        };
        let mut answer = match &self.principal {
            Some(principal) => self.of_one(&rules, principal, &entries, evidence),
            None => self.of_all(&rules, &entries),
        };
        let is_granted = self.principal.is_some() && answer.allowed == Some(true);
        if self.super_users.is_none() && !is_granted {
            let note = "Assumed: there are no super users; they are in the brokers' files \
                        (--super-users).";
            answer.notes.push(note.to_owned());
        }
        let needs_default = entries.is_empty() && self.allows_without_acl.is_none() && !is_granted;
        if needs_default {
            let note = "Assumed: allow.everyone.if.no.acl.found is false on the brokers \
                        (--allow-if-no-acl).";
            answer.notes.push(note.to_owned());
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
        let (who, operation) = (
            quote(&principal.to_string()),
            operation_name(self.operation.code()),
        );
        let deciding = if answer.allowed == Some(true) {
            worst
        } else {
            best
        };
        let mut cite = |acl: &Acl| cite(acl, evidence, &mut answer.acls);
        answer.reason = match (answer.allowed, deciding) {
            (None, _) => BY_ADDRESS.to_owned(),
            (_, Reason::SuperUser) => format!("Allowed: {who} is a super user."),
            (Some(true), Reason::Entry(acl)) => format!("Allowed by: {}.", cite(acl)),
            (_, Reason::Entry(acl)) => format!("Denied by: {}.", cite(acl)),
            (_, Reason::Default(true)) => {
                "Allowed: the resource has no ACL, and the default allows everyone.".to_owned()
            }
            _ if entries.is_empty() => "Denied: the resource has no ACL.".to_owned(),
            _ => format!("Denied: no ACL of the resource allows {operation} to {who}."),
        };
        let host = self.host.map(Host::new);
        for acl in entries
            .iter()
            .filter(|it| is_for(it, principal) && !is_host_name(it))
        {
            let applies =
                is_to(acl, self.operation) && host.as_ref().is_none_or(|it| it.is_in(acl));
            let allows = acl.permission_type == ALLOW;
            let words = match (answer.allowed, deciding) {
                (None, _) if applies => "It matches",
                (Some(false), Reason::Entry(_)) if applies && allows => "It overrides",
                (Some(false), Reason::Default(_)) if allows => "Not enough",
                _ => continue,
            };
            answer.notes.push(format!("{words}: {}.", cite(acl)));
        }
        let (kind, name) = self.resource.parts();
        let all = evidence
            .acls
            .by_id()
            .values()
            .filter(|_| answer.allowed == Some(false));
        let own = all.filter(|it| it.resource_type == kind && it.permission_type == ALLOW);
        for acl in own.filter(|it| is_for(it, principal) && is_to(it, self.operation)) {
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
mod tests {
    use super::*;
    use crate::image::Image;
    use crate::records::Record;
    use crate::types::Offset;

    /// Cells: type, name, pattern, principal, host, operation, permission.
    fn add(image: &mut Image, cells: &[&str]) {
        let number = |at: usize| cells[at].parse().unwrap();
        let acl = Acl {
            resource_type: number(0),
            resource_name: cells[1].into(),
            pattern_type: number(2),
            principal: cells[3].into(),
            host: cells[4].into(),
            operation: number(5),
            permission_type: number(6),
        };
        let id = Uuid::from_u128(image.acls().by_id().len() as u128 + 1);
        image
            .replay(&Record::AccessControlEntry(acl.record(id)), Offset::ZERO)
            .unwrap();
    }

    fn answer(question: &Question<'_>, image: &Image) -> Answer {
        question.of_resource(evidence(image))
    }

    fn evidence(image: &Image) -> Evidence<'_> {
        Evidence {
            acls: image.acls(),
            added: &|id| (id.as_u128() == 2).then_some(Timestamp(61_000)),
            now: Timestamp(99_000),
            doubt: None,
        }
    }

    #[test]
    fn cluster_permits_a_deletion_and_useless_entries_are_named() {
        let mut image = Image::empty();
        for row in [
            "4 kafka-cluster 3 User:root * 2 3",
            "2 orders.eu 3 User:* * 6 2",
            "2 * 4 User:a * 3 3",
            "2 orders.* 3 User:a * 3 3",
            "2 other.* 3 User:a * 3 3",
            "2 orders.eu 3 User:a app.example 3 3",
        ] {
            add(&mut image, &Vec::from_iter(row.split(' ')));
        }
        let request = |who: &str, operation| {
            let question = Question {
                principal: parse_principal(who).ok(),
                operation,
                resource: Resource::Topic("orders.eu"),
                host: None,
                super_users: Some(BTreeSet::new()),
                allows_without_acl: Some(false),
            };
            question.answer(evidence(&image))
        };
        let allowed = ["User:root", "User:a", ""].map(|it| request(it, Operation::Delete).allowed);
        assert_eq!(allowed, [Some(true), Some(false), Some(true)]);
        let denied = request("User:a", Operation::Read);
        assert_eq!((denied.allowed, denied.notes.len()), (Some(false), 3));
        assert!(
            denied
                .notes
                .iter()
                .all(|it| it.starts_with("Never matches"))
        );
    }

    /// Also without the address, and in the list of who may.
    #[test]
    fn answers_equal_those_of_java_to_random_questions() {
        let table = include_str!("../../fixtures/4.4.0/authorizer/decisions.tsv");
        let (mut image, mut set, mut counts) = (Image::empty(), Vec::new(), [0, 0]);
        for line in table.lines() {
            let cells: Vec<&str> = line.split('\t').collect();
            match cells[0] {
                "set" => (image, set) = (Image::empty(), cells.clone()),
                "acl" => add(&mut image, &cells[1..]),
                _ => {}
            }
            let [
                _,
                kind,
                user,
                host,
                operation,
                resource,
                name,
                java @ ("ALLOWED" | "DENIED"),
            ] = cells[..]
            else {
                continue;
            };
            let (who, java) = (format!("{kind}:{user}"), Some(java == "ALLOWED"));
            let mut question = Question {
                principal: parse_principal(&who).ok(),
                operation: parse_operation(operation_name(operation.parse().unwrap())).unwrap(),
                resource: if resource == "2" {
                    Resource::Topic(name)
                } else {
                    Resource::Group(name)
                },
                host: host.parse().ok(),
                super_users: parse_super_users(set[1]).ok(),
                allows_without_acl: set[2].parse().ok(),
            };
            assert_eq!(answer(&question, &image).allowed, java, "{line}");
            let rows = answer(
                &Question {
                    principal: None,
                    ..question.clone()
                },
                &image,
            )
            .principals;
            let row = |name: &str| rows.iter().find(|it| it["principal"] == name);
            let listed = row(&who)
                .or_else(|| row("User:*"))
                .is_some_and(|it| it["allowed"] == true);
            assert_eq!(Some(listed), java, "{line}: {rows:?}");
            question.host = None;
            let anywhere = answer(&question, &image).allowed;
            assert!(anywhere.is_none() || anywhere == java, "{line}");
            counts[usize::from(anywhere.is_none())] += 1;
        }
        assert!(counts[0] > 2_000 && counts[1] > 20, "{counts:?}");
    }

    fn reading(principal: &str) -> Question<'static> {
        Question {
            principal: parse_principal(principal).ok(),
            operation: Operation::Read,
            resource: Resource::Topic("billing.invoices"),
            host: None,
            super_users: Some(BTreeSet::new()),
            allows_without_acl: None,
        }
    }

    #[test]
    fn denial_names_the_entry_that_decides_and_the_one_that_it_overrides() {
        let mut image = Image::empty();
        add(
            &mut image,
            &["2", "billing.invoices", "3", "User:shop", "*", "3", "3"],
        );
        add(&mut image, &["2", "billing.", "4", "User:*", "*", "3", "2"]);
        let one = answer(&reading("User:shop"), &image);
        let reason = "Denied by: User:* DENY READ on topics with the prefix \"billing.\" \
                  (added 00:01:01 UTC).";
        assert_eq!(one.reason, reason);
        assert_eq!(
            one.notes,
            ["It overrides: User:shop ALLOW READ on topic billing.invoices."]
        );
        assert_eq!(
            answer(&reading(""), &image).reason,
            "No principal may READ."
        );
    }

    #[test]
    fn answer_is_unknown_without_any_acl_or_with_an_unknown_address() {
        let mut image = Image::empty();
        assert!(
            answer(&reading("User:a"), &image)
                .reason
                .starts_with("Unknown: the cluster has no ACLs")
        );
        add(&mut image, &["3", "g", "3", "User:a", "*", "3", "3"]);
        let assumed = answer(&reading("User:a"), &image);
        assert!(assumed.allowed == Some(false) && assumed.notes[0].contains("--allow-if-no-acl"));
        add(
            &mut image,
            &["2", "*", "3", "User:a\nb", "10.0.0.1", "2", "3"],
        );
        let open = answer(&reading("User:a\nb"), &image);
        assert_eq!(
            (open.allowed, answer(&reading(""), &image).allowed),
            (None, None)
        );
        assert!(
            open.notes[0]
                .starts_with("It matches: User:a\\nb ALLOW ALL on all topics from 10.0.0.1")
        );
    }
}

//! Answers a question without a principal: lists who has the permission.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use kraftd_core::controller::security::authorize::{
    AuthorizerRules, Reason, matches_operation, operation_name,
};
use kraftd_core::image::Acl;
use kraftd_core::types::OneLine;
use kraftd_core::types::format::count;
use serde_json::{Value, json};

use super::{Answer, Question, describe_acl, parse_principal};

const WILDCARD_PRINCIPAL: &str = "User:*";

impl Question<'_> {
    /// Lists the principals that the ACLs or `super.users` name, each with its decision. `User:*`
    /// stands for all users that no ACL names.
    pub(super) fn list_principals(
        &self,
        rules: &AuthorizerRules,
        resource_acls: &[&Acl],
    ) -> Answer {
        let mut listed_principals = self.decide_for_each_principal(rules, resource_acls);
        listed_principals
            .sort_by_key(|principal| Reverse(Answer::permissiveness(principal.allowed)));

        let count_with = |allowed| {
            listed_principals
                .iter()
                .filter(|principal| principal.allowed == allowed)
                .count()
        };
        let allowed_count = count_with(Some(true));
        let address_dependent_count = count_with(None);
        let is_everyone_allowed = listed_principals.iter().any(|principal| {
            principal.name == WILDCARD_PRINCIPAL && principal.allowed == Some(true)
        });

        let operation = operation_name(self.operation.code());
        let reason = match (allowed_count, address_dependent_count) {
            _ if is_everyone_allowed => format!("Every user that no ACL denies may {operation}."),
            (0, 0) => format!("No principal may {operation}."),
            (0, _) => self.why_hosts_leave_it_open(),
            (_, 0) => format!("{} may {operation}.", count(allowed_count, "principal")),
            _ => format!(
                "{} may {operation}; for others it depends on {}.",
                count(allowed_count, "principal"),
                self.open_condition()
            ),
        };
        let is_known = allowed_count > 0 || address_dependent_count == 0;
        Answer {
            allowed: is_known.then_some(allowed_count > 0),
            reason,
            notes: listed_principals
                .iter()
                .map(|principal| principal.line(self.open_condition()))
                .collect(),
            principals: listed_principals
                .iter()
                .map(ListedPrincipal::json)
                .collect(),
            ..Answer::default()
        }
    }

    /// The decision for each principal that [`Self::list_principals`] lists, sorted by name.
    fn decide_for_each_principal<'a>(
        &self,
        rules: &'a AuthorizerRules,
        resource_acls: &[&'a Acl],
    ) -> Vec<ListedPrincipal<'a>> {
        let mut acls_by_principal: BTreeMap<&str, Vec<&Acl>> = BTreeMap::new();
        for acl in resource_acls
            .iter()
            .filter(|acl| matches_operation(acl, self.operation))
        {
            acls_by_principal
                .entry(&acl.principal)
                .or_default()
                .push(acl);
        }
        let wildcard_acls = acls_by_principal
            .get(WILDCARD_PRINCIPAL)
            .cloned()
            .unwrap_or_default();

        // Also list the super users, who need no ACL. If the resource has no ACL, list `User:*`
        // too, because `allow.everyone.if.no.acl.found` then decides for everyone.
        let super_users = rules.super_users.iter().map(String::as_str);
        for name in super_users.chain(resource_acls.is_empty().then_some(WILDCARD_PRINCIPAL)) {
            acls_by_principal.entry(name).or_default();
        }

        let mut listed_principals = Vec::new();
        for (name, principal_acls) in acls_by_principal {
            let Ok(principal) = parse_principal(name) else {
                continue;
            };
            let acls = [&principal_acls[..], &wildcard_acls].concat();
            let (allowed, deciding_reason) = self.decide_for_addresses(rules, &principal, &acls);
            let reason = match deciding_reason {
                Reason::SuperUser => "a super user".to_owned(),
                Reason::MatchingAcl(acl) => describe_acl(acl),
                Reason::Default(_) if resource_acls.is_empty() => {
                    format!("{} has no ACL", self.resource_words())
                }
                Reason::Default(_) => "no ACL allows it".to_owned(),
            };
            listed_principals.push(ListedPrincipal {
                name,
                allowed,
                reason,
            });
        }
        listed_principals
    }
}

/// One principal in the list of who has a permission.
struct ListedPrincipal<'a> {
    name: &'a str,
    /// Whether the principal has the permission, or `None` if that depends on the hosts of its
    /// ACLs.
    allowed: Option<bool>,
    reason: String,
}

impl ListedPrincipal<'_> {
    fn line(&self, open_condition: &str) -> String {
        let verb = match self.allowed {
            Some(true) => "may",
            None => &format!("may, depending on {open_condition}"),
            Some(false) => "may not",
        };
        format!("{} {verb}: {}.", OneLine(self.name), self.reason)
    }

    fn json(&self) -> Value {
        json!({"principal": self.name, "allowed": self.allowed, "reason": self.reason})
    }
}

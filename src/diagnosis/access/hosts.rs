//! The decision for ACLs that name a host. It is unknown if it depends on an address that the user
//! has not given, or on the release of the node that decides.
//!
//! From Kafka 4.4.1 and 3.9.3 on, and in kraftd, an ACL's host is compared as an address. Older
//! releases compare it with the text that Java prints for the client's address. The metadata does
//! not tell the patch release of a node.

use core::net::IpAddr;

use kraftd_core::controller::security::authorize::{
    ALLOW, AuthorizerRules, Reason, WILDCARD, decide, matches_host,
};
use kraftd_core::image::Acl;
use kraftd_core::types::{Principal, java_ip_address, parse_ip_address};

use super::{Question, is_host_name};

/// The text that Java prints for a client's address. That of a link-local address is unknown,
/// because it ends with the zone of the node's interface.
fn text_of_client(address: IpAddr) -> Option<String> {
    let is_link_local = matches!(address, IpAddr::V6(v6) if v6.is_unicast_link_local());
    (!is_link_local).then(|| java_ip_address(address))
}

impl Question<'_> {
    /// Runs the authorizer for both rules if the client's address is known, and otherwise for the
    /// most and the least favourable address. Returns whether the operation is allowed, which is
    /// `None` if the two decisions differ, and the reason to cite.
    pub(super) fn decide_for_addresses<'a>(
        &self,
        rules: &AuthorizerRules,
        principal: &Principal,
        resource_acls: &[&'a Acl],
    ) -> (Option<bool>, Reason<'a>) {
        let decide_with = |matches: &dyn Fn(&Acl) -> bool| {
            let acls = resource_acls.iter().copied();
            decide(rules, acls, principal, self.operation, matches)
        };

        if let Some(address) = self.host {
            let by_address = decide_with(&|acl| matches_host(acl, address));
            let text = text_of_client(address);
            let by_text = decide_with(&|acl| match parse_ip_address(&acl.host) {
                Some(_) => text.as_ref() == Some(&acl.host),
                None => matches_host(acl, address),
            });
            let is_agreed = by_address.allows() == by_text.allows();
            return (is_agreed.then_some(by_address.allows()), by_address);
        }

        // Of the ACLs for a specific host, assume that only the ALLOW ACLs match in the best case,
        // and only the DENY ACLs in the worst case.
        let [best_case, worst_case] = [true, false].map(|is_best_case| {
            decide_with(&|acl| {
                let is_assumed = (acl.permission_type == ALLOW) == is_best_case;
                acl.host == WILDCARD || (is_assumed && !is_host_name(acl))
            })
        });

        // If access is allowed, cite the reason that holds even for the least favourable address.
        // Otherwise cite the reason for the most favourable address.
        match (best_case.allows(), worst_case.allows()) {
            (true, true) => (Some(true), worst_case),
            (false, false) => (Some(false), best_case),
            _ => (None, best_case),
        }
    }

    /// What a decision depends on if [`Self::decide_for_addresses`] leaves it open.
    pub(super) const fn open_condition(&self) -> &'static str {
        match self.host {
            Some(_) => "Kafka's release",
            None => "the client's address (--host)",
        }
    }

    /// The first line of an answer that [`Self::decide_for_addresses`] leaves open.
    pub(super) fn why_hosts_leave_it_open(&self) -> String {
        let unknown = format!("Unknown: it depends on {}.", self.open_condition());
        let Some(address) = self.host else {
            return unknown;
        };

        let advice = match text_of_client(address) {
            Some(text) => format!(" Add the same ACL with the host {text}."),
            None => String::new(),
        };
        format!(
            "{unknown} Releases before 4.4.1 and 3.9.3 ignore an ACL whose host is not written as \
             Java prints the client's address.{advice}"
        )
    }
}

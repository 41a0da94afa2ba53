//! Certificate policies (RFC 5280, section 6.1). Kafka accepts any policy, so they matter only if a
//! CA requires one. Of the tree in the RFC, the lowest level is enough to decide that.

use std::collections::HashSet;

use super::words::Rejection;
use crate::pki::{Certificate, Extensions};

/// The identifier of anyPolicy.
const ANY_POLICY: &str = "2.5.29.32.0";

/// Why the policies of one certificate are invalid.
#[derive(Debug, thiserror::Error)]
enum PolicyError {
    #[error("has critical certificatePolicies with a CPS or a user notice")]
    CriticalQualifier,
    #[error("has a mapping of anyPolicy")]
    AnyPolicyMapped,
}

/// The state of the policy check on the way from the anchor to the peer's certificate.
struct PolicyState<'a> {
    /// The policies that are valid for the path so far.
    valid: HashSet<&'a str>,
    /// The numbers of certificates until a policy is required, until mappings are forbidden, and
    /// until anyPolicy is forbidden.
    until_required: u32,
    until_no_mapping: u32,
    until_no_any: u32,
}

/// Checks a path that begins with the peer's certificate.
pub(super) fn check(path: &[&Certificate<'_>]) -> Result<(), Rejection> {
    let mut state = PolicyState {
        valid: HashSet::from([ANY_POLICY]),
        until_required: u32::MAX,
        until_no_mapping: u32::MAX,
        until_no_any: u32::MAX,
    };
    for (at, certificate) in path.iter().enumerate().rev() {
        let checked = state.add(certificate, at == 0);
        checked.map_err(|error| Rejection::from(error.to_string()).at(at, certificate))?;
    }

    if state.until_required == 0 && state.valid.is_empty() {
        let why = "lacks a certificate policy that its chain requires";
        return Err(why.to_owned().into());
    }
    Ok(())
}

impl<'a> PolicyState<'a> {
    fn add(&mut self, certificate: &'a Certificate<'_>, is_peer: bool) -> Result<(), PolicyError> {
        let counts = is_peer || !certificate.is_self_issued();
        let own = &certificate.extensions;
        self.intersect_policies(own, self.until_no_any > 0 || !counts)?;
        if !is_peer {
            self.map(&own.policy_mappings, self.until_no_mapping > 0)?;
        }

        // Each counter goes down, and the certificate may lower it further.
        let all = [
            &mut self.until_required,
            &mut self.until_no_mapping,
            &mut self.until_no_any,
        ];
        for (left, limit) in all.into_iter().zip(own.policy_limits) {
            *left = limit
                .unwrap_or(u32::MAX)
                .min(left.saturating_sub(counts.into()));
        }
        Ok(())
    }

    /// Keeps the policies that the certificate has too.
    fn intersect_policies(
        &mut self,
        own: &'a Extensions<'_>,
        allows_any: bool,
    ) -> Result<(), PolicyError> {
        let above = std::mem::take(&mut self.valid);
        if own.has_critical_qualifier && !above.is_empty() {
            return Err(PolicyError::CriticalQualifier);
        }
        if allows_any && own.policies.iter().any(|id| id == ANY_POLICY) {
            self.valid.extend(&above);
        }
        let fits =
            |id: &&str| *id != ANY_POLICY && (above.contains(id) || above.contains(ANY_POLICY));
        self.valid
            .extend(own.policies.iter().map(String::as_str).filter(fits));
        Ok(())
    }

    fn map(&mut self, mappings: &'a [[String; 2]], may_map: bool) -> Result<(), PolicyError> {
        let above = self.valid.clone();
        let pairs = mappings
            .iter()
            .map(|pair| pair.each_ref().map(String::as_str));
        for pair in pairs.clone() {
            if pair.contains(&ANY_POLICY) {
                return Err(PolicyError::AnyPolicyMapped);
            }
            self.valid.remove(pair[0]);
        }

        if may_map {
            let mapped =
                pairs.filter(|[from, _]| above.contains(from) || above.contains(ANY_POLICY));
            self.valid.extend(mapped.map(|[_, to]| to));
        }
        Ok(())
    }
}

//! Certificate policies (RFC 5280, section 6.1). Kafka accepts any policy, so they matter only if a
//! CA requires one. Of the tree in the RFC, the lowest level is enough to decide that.

use std::collections::HashSet;

use x509_parser::asn1_rs::Oid;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{ParsedExtension, PolicyMapping};

use super::names;
use super::words::Rejection;

/// anyPolicy, 2.5.29.32.0.
const ANY: &[u8] = b"\x55\x1d\x20\x00";

/// The state on the way from the anchor to the peer.
struct State<'a> {
    /// The policies that are valid for the path so far.
    valid: HashSet<&'a [u8]>,
    /// The numbers of certificates until a policy is required, until mappings are forbidden, and
    /// until anyPolicy is forbidden.
    until_required: u32,
    until_no_mapping: u32,
    until_no_any: u32,
}

/// Checks a path that begins with the peer's certificate.
pub(super) fn check(path: &[&X509Certificate<'_>]) -> Result<(), Rejection> {
    let mut state = State {
        valid: HashSet::from([ANY]),
        until_required: u32::MAX,
        until_no_mapping: u32::MAX,
        until_no_any: u32::MAX,
    };
    for (at, certificate) in path.iter().enumerate().rev() {
        let checked = state.add(certificate, at == 0);
        checked.map_err(|why| Rejection::from(why.to_owned()).at(at, certificate))?;
    }
    if state.until_required == 0 && state.valid.is_empty() {
        let why = "lacks a certificate policy that its chain requires";
        return Err(why.to_owned().into());
    }
    Ok(())
}

impl<'a> State<'a> {
    fn add(
        &mut self,
        certificate: &'a X509Certificate<'_>,
        is_peer: bool,
    ) -> Result<(), &'static str> {
        let counts = is_peer || !names::is_self_issued(certificate);
        self.narrow(certificate, self.until_no_any > 0 || !counts)?;
        let may_map = self.until_no_mapping > 0;
        for left in [
            &mut self.until_required,
            &mut self.until_no_mapping,
            &mut self.until_no_any,
        ] {
            *left = left.saturating_sub(counts.into());
        }
        let lower = |left: &mut u32, to: Option<u32>| *left = to.unwrap_or(u32::MAX).min(*left);
        for extension in certificate.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::PolicyMappings(all) if !is_peer => {
                    self.map(&all.mappings, may_map)?;
                }
                ParsedExtension::PolicyConstraints(it) => {
                    lower(&mut self.until_required, it.require_explicit_policy);
                    lower(&mut self.until_no_mapping, it.inhibit_policy_mapping);
                }
                ParsedExtension::InhibitAnyPolicy(it) => {
                    lower(&mut self.until_no_any, Some(it.skip_certs));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Keeps the policies that the certificate has too.
    fn narrow(
        &mut self,
        certificate: &'a X509Certificate<'_>,
        allows_any: bool,
    ) -> Result<(), &'static str> {
        let above = std::mem::take(&mut self.valid);
        for extension in certificate.extensions() {
            let ParsedExtension::CertificatePolicies(policies) = extension.parsed_extension()
            else {
                continue;
            };
            let has_qualifier = policies.iter().any(|it| it.policy_qualifiers.is_some());
            if extension.critical && has_qualifier && !above.is_empty() {
                return Err("has critical certificatePolicies with a CPS or a user notice");
            }
            let own: HashSet<_> = policies.iter().map(|it| it.policy_id.as_bytes()).collect();
            if allows_any && own.contains(ANY) {
                self.valid.extend(&above);
            }
            let fits = |id: &&[u8]| *id != ANY && (above.contains(id) || above.contains(ANY));
            self.valid.extend(own.into_iter().filter(fits));
        }
        Ok(())
    }

    fn map(&mut self, all: &'a [PolicyMapping<'_>], may_map: bool) -> Result<(), &'static str> {
        let above = self.valid.clone();
        let pairs = all
            .iter()
            .map(|it| [&it.issuer_domain_policy, &it.subject_domain_policy].map(Oid::as_bytes));
        for pair in pairs.clone() {
            if pair.contains(&ANY) {
                return Err("has a mapping of anyPolicy");
            }
            self.valid.remove(pair[0]);
        }
        let mapped = pairs.filter(|[from, _]| above.contains(from) || above.contains(ANY));
        self.valid
            .extend(mapped.filter(|_| may_map).map(|[_, to]| to));
        Ok(())
    }
}

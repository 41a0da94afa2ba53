//! The extensions of a certificate that decide what it may do.

use std::collections::BTreeSet;

use super::general_name::{GeneralName, is_standard_extension};
use crate::pki::der::{self, BITS, BOOLEAN, INTEGER, OCTETS, OID, SEQUENCE, Value};
use crate::pki::error::CertificateError;

const SUBJECT_KEY_ID: &str = "2.5.29.14";
const KEY_USAGE: &str = "2.5.29.15";
const SUBJECT_ALT_NAME: &str = "2.5.29.17";
const BASIC_CONSTRAINTS: &str = "2.5.29.19";
const NAME_CONSTRAINTS: &str = "2.5.29.30";
const POLICIES: &str = "2.5.29.32";
const POLICY_MAPPINGS: &str = "2.5.29.33";
const AUTHORITY_KEY_ID: &str = "2.5.29.35";
const POLICY_CONSTRAINTS: &str = "2.5.29.36";
const EXTENDED_KEY_USAGE: &str = "2.5.29.37";
const INHIBIT_ANY_POLICY: &str = "2.5.29.54";
const NETSCAPE_TYPE: &str = "2.16.840.1.113730.1.1";

#[derive(Debug, Default)]
pub(crate) struct Extensions<'a> {
    pub(crate) key_id: Option<&'a [u8]>,
    pub(crate) authority_key_id: Option<&'a [u8]>,
    pub(crate) authority_serial: Option<&'a [u8]>,
    /// The first eight bits of keyUsage.
    pub(crate) key_usage: Option<u8>,
    pub(crate) netscape_type: Option<u8>,
    /// The purposes in extendedKeyUsage.
    pub(crate) purposes: Option<Vec<String>>,
    /// The names in subjectAltName.
    pub(crate) names: Vec<GeneralName<'a>>,
    pub(super) has_critical_names: bool,
    pub(crate) is_ca: bool,
    pub(crate) path_length: Option<u32>,
    /// The permitted and the excluded names in nameConstraints.
    pub(crate) constraints: Option<[Vec<GeneralName<'a>>; 2]>,
    pub(crate) policies: Vec<String>,
    pub(crate) has_critical_qualifier: bool,
    pub(crate) policy_mappings: Vec<[String; 2]>,
    /// The numbers of certificates until a policy is required, until mappings are forbidden, and
    /// until anyPolicy is forbidden.
    pub(crate) policy_limits: [Option<u32>; 3],
    /// The error about a critical extension that is not understood. It makes the certificate
    /// invalid except as a trust anchor, whose critical extensions Java ignores.
    pub(crate) unresolved: Option<CertificateError>,
}

impl<'a> Extensions<'a> {
    pub(super) fn read(tagged: Value<'a>) -> Result<Self, CertificateError> {
        let split = |extension: Value<'a>| {
            let [id, critical, bytes] = extension.optional([OID, BOOLEAN, OCTETS])?;
            let is_critical = critical.map_or(Some(false), Value::boolean)?;
            Some((id?.oid()?, is_critical, bytes?.content))
        };
        let all = tagged
            .fields(0xa3)
            .and_then(|[list]| list.each(SEQUENCE, split));
        let all = all.ok_or(CertificateError::MalformedField {
            field: "list of extensions",
        })?;

        let mut extensions = Self::default();
        let mut seen = BTreeSet::new();
        for (id, is_critical, bytes) in &all {
            if !seen.insert(id) {
                return Err(CertificateError::DuplicateExtension { id: id.clone() });
            }

            let is_resolved = match extensions.add(id, *is_critical, Value::parse(bytes)) {
                Some(true) => {
                    ![SUBJECT_KEY_ID, AUTHORITY_KEY_ID, NETSCAPE_TYPE].contains(&id.as_str())
                }
                Some(false) if *is_critical && is_standard_extension(id) => {
                    return Err(CertificateError::CriticalExtension { id: id.clone() });
                }
                Some(false) => false,
                // Java skips each malformed extension that is not critical. That could lift a
                // restriction, except for policies: they only permit.
                None if id == POLICIES && !is_critical => false,
                None => return Err(CertificateError::MalformedExtension { id: id.clone() }),
            };
            if *is_critical && !is_resolved {
                extensions.unresolved =
                    Some(CertificateError::CriticalExtension { id: id.clone() });
            }
        }
        Ok(extensions)
    }

    /// Adds one extension. Returns whether it is known, or `None` if it is malformed.
    fn add(&mut self, id: &str, is_critical: bool, value: Option<Value<'a>>) -> Option<bool> {
        let flags = || value.filter(|bits| bits.tag == BITS)?.flags();
        let count =
            |field: Option<Value<'_>>| field.map_or(Some(None), |field| field.count().map(Some));

        match id {
            SUBJECT_KEY_ID => self.key_id = Some(value?.of(OCTETS)?),
            KEY_USAGE => self.key_usage = Some(flags()?),
            NETSCAPE_TYPE => self.netscape_type = Some(flags()?),
            EXTENDED_KEY_USAGE => self.purposes = Some(value?.each(SEQUENCE, Value::oid)?),
            AUTHORITY_KEY_ID => {
                let [key, issuer, serial] = value?.optional([0x80, 0xa1, 0x82])?;
                if let Some(issuer) = issuer {
                    issuer.each(0xa1, GeneralName::read)?;
                }
                self.authority_key_id = key.map(|field| field.content);
                self.authority_serial = serial.map(|field| field.content);
            }
            SUBJECT_ALT_NAME => {
                let names = value?.each(SEQUENCE, GeneralName::read)?;
                let is_valid = !names.is_empty() && names.iter().all(GeneralName::is_valid_name);
                if is_critical && !is_valid {
                    return None;
                }
                self.names = names;
                self.has_critical_names = is_critical;
            }
            BASIC_CONSTRAINTS => {
                let [is_ca, length] = value?.optional([BOOLEAN, INTEGER])?;
                self.is_ca = is_ca.map_or(Some(false), Value::boolean)?;
                self.path_length = count(length)?;
            }
            NAME_CONSTRAINTS => {
                let [permitted, excluded] = value?.optional([0xa0, 0xa1])?.map(read_subtrees);
                let both = [permitted?, excluded?];
                let is_valid = both.iter().flatten().all(GeneralName::is_valid_constraint);
                if is_critical && !is_valid {
                    return None;
                }
                self.constraints = Some(both);
            }
            POLICIES => {
                let policies = value?.each(SEQUENCE, read_policy)?;
                self.has_critical_qualifier =
                    is_critical && policies.iter().any(|(_, has_qualifier)| *has_qualifier);
                self.policies = policies.into_iter().map(|(id, _)| id).collect();
            }
            POLICY_MAPPINGS => {
                let pair = |mapping: Value<'_>| mapping.each(SEQUENCE, Value::oid)?.try_into().ok();
                self.policy_mappings = value?.each(SEQUENCE, pair)?;
            }
            POLICY_CONSTRAINTS => {
                let [required, no_mapping] = value?.optional([0x80, 0x81])?;
                self.policy_limits[0] = count(required)?;
                self.policy_limits[1] = count(no_mapping)?;
            }
            INHIBIT_ANY_POLICY => self.policy_limits[2] = Some(value?.number()?),
            _ => return Some(false),
        }
        Some(true)
    }
}

/// Reads the names of a list of name constraints. It rejects a distance other than the default, as
/// Java does.
fn read_subtrees(list: Option<Value<'_>>) -> Option<Vec<GeneralName<'_>>> {
    let Some(list) = list else {
        return Some(Vec::new());
    };
    list.each(list.tag, |subtree| {
        let fields = subtree.items(SEQUENCE)?;
        let (base, distances) = fields.split_first()?;
        let [minimum] = der::by_tags(distances, [0x80])?;
        if minimum.is_some_and(|distance| distance.count() != Some(0)) {
            return None;
        }
        GeneralName::read(*base)
    })
}

/// The identifier of a policy, and whether it has qualifiers: texts for people.
fn read_policy(value: Value<'_>) -> Option<(String, bool)> {
    let [id, qualifiers] = value.optional([OID, SEQUENCE])?;
    if let Some(all) = qualifiers {
        let kinds = all.each(SEQUENCE, |qualifier| {
            qualifier.fields::<2>(SEQUENCE)?[0].oid()
        })?;
        kinds.first()?;
    }
    Some((id?.oid()?, qualifiers.is_some()))
}

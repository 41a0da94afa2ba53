//! Checks peers against a truststore: finds a path from a peer's certificate to a trusted one, as
//! Java does. The rules of the web, which webpki applies, reject many chains of company CAs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use kraftd_core::types::credentials::AuthorityId;
use kraftd_core::types::format::examples;
use kraftd_core::types::quote;
use rustls::DistinguishedName;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, UnixTime};

use super::authority::{key_id, name_id};
use super::words::{PeerRole, Rejection, RejectionCause, format_date};
use super::{outdated, path, signature};
use crate::pki::{Certificate, KeyType, Name};

/// The maximum number of certificates that a peer may send, as in Java.
const CHAIN_LENGTH_MAX: usize = 10;

/// The maximum length of a path among certificates that are not in order, as in Java.
const PATH_LENGTH_MAX: usize = 6;

/// The most candidate paths that one search tries. It limits the work for a peer that sends many
/// certificates with the same subject.
const PATHS_TRIED_MAX: usize = 50;

/// The maximum size of the list of trusted subjects that a server sends. A Java client rejects a
/// handshake message above 32 KiB, and TLS cannot encode a list above 64 KiB.
const SUBJECTS_BYTES_MAX: usize = 32_000;

/// The certificates of a truststore.
#[derive(Debug)]
pub(super) struct Truststore {
    /// The trusted certificates, by the [`Name::canonical`] form of their subjects.
    certificates: BTreeMap<Vec<String>, Vec<CertificateDer<'static>>>,
    subjects: Vec<DistinguishedName>,
    /// The ids of the certificates, for the report to other nodes.
    authorities: Vec<AuthorityId>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    /// Whether only certificates that webpki accepts too are accepted.
    is_strict: bool,
    warnings: outdated::WarnedSubjects,
}

impl Truststore {
    /// Indexes the certificates of a truststore, and skips those that cannot be read.
    pub(super) fn new(
        trusted: &[CertificateDer<'static>],
        algorithms: WebPkiSupportedAlgorithms,
        is_strict: bool,
    ) -> Self {
        let mut certificates = BTreeMap::<_, Vec<_>>::new();
        let mut subjects = BTreeSet::new();
        let mut authorities = Vec::new();
        for der in trusted {
            if let Ok(certificate) = Certificate::parse(der) {
                authorities.extend([key_id(&certificate), name_id(&certificate.subject)]);
                let subject = certificate.subject;
                subjects.insert(subject.raw);
                let named = certificates.entry(subject.canonical);
                named.or_default().push(der.clone());
            }
        }

        // In the handshake, each name follows its length in two bytes.
        let list_bytes: usize = subjects.iter().map(|name| 2 + name.len()).sum();
        if list_bytes > SUBJECTS_BYTES_MAX {
            subjects.clear();
        }
        Self {
            certificates,
            subjects: subjects.iter().map(|name| name.to_vec().into()).collect(),
            authorities,
            algorithms,
            is_strict,
            warnings: outdated::WarnedSubjects::default(),
        }
    }

    /// The names that a server sends to clients, from which they choose a certificate. None if they
    /// are too many, which lets a client choose any.
    pub(super) fn subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    pub(super) fn is_empty(&self) -> bool {
        self.certificates.is_empty()
    }

    pub(super) fn authorities(&self) -> &[AuthorityId] {
        &self.authorities
    }

    pub(super) fn with_subject(&self, name: &Name<'_>) -> impl Iterator<Item = Certificate<'_>> {
        let named = self.certificates.get(&name.canonical).into_iter().flatten();
        named.filter_map(|der| Certificate::parse(der).ok())
    }

    /// Checks that the peer's certificate is signed, directly or not, by one in the store. The
    /// names that match `host` must be within the name constraints.
    ///
    /// # Errors
    /// Why the chain is rejected, as the end of a sentence about the certificate.
    pub(super) fn check(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
        role: PeerRole,
        host: Option<&str>,
    ) -> Result<(), Rejection> {
        if let Some(why) = self.validate_chain(own, others, now, role, host)? {
            self.warnings.warn_once(&Certificate::parse(own)?, &why);
        }
        Ok(())
    }

    /// Checks that the truststore accepts the peer's chain, and logs nothing. If an accepted
    /// certificate deserves a warning, as an outdated one does, returns the reason.
    pub(super) fn validate_chain(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
        role: PeerRole,
        host: Option<&str>,
    ) -> Result<Option<String>, Rejection> {
        if others.len() >= CHAIN_LENGTH_MAX {
            return Err(format!("has a chain of more than {CHAIN_LENGTH_MAX} certificates").into());
        }
        let certificate =
            Certificate::parse(own).map_err(|error| Rejection::stricter(error.to_string()))?;
        if let Some(key) = signature::unsupported_key(&certificate.key, true) {
            return Err(Rejection::unsupported(&format!("has {key}")));
        }

        let others_read = others.iter().map(|der| parse_intermediate(der));
        let chain = [Ok(certificate)].into_iter().chain(others_read);
        let chain = chain.collect::<Result<Vec<_>, _>>()?;
        let certificate = &chain[0];

        let mut same_name = self.with_subject(&certificate.subject);
        let is_known = same_name.any(|trusted| trusted.raw == certificate.raw);
        let verdict = if is_known && certificate.is_self_issued() {
            path::check(&[certificate], now, host)
        } else {
            PathSearch::run(self, &chain, now, host)
        };
        match verdict.and_then(|()| path::check_purpose(certificate, role)) {
            // If the store contains the peer's own certificate, Java checks nothing else, not even
            // dates.
            Err(rejection) if is_known && !self.is_strict => return Ok(Some(rejection.why)),
            verdict => verdict?,
        }

        if self.is_strict {
            let trusted = self.certificates.values().flatten();
            outdated::check_strictly(trusted, own, others, now, role, self.algorithms)?;
        }
        Ok(outdated::reason(certificate, role == PeerRole::Server).map(str::to_owned))
    }
}

/// Names the first few certificates, each with its expiry date.
impl fmt::Display for Truststore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let certificates = self.certificates.values().flatten();
        let names = Vec::from_iter(certificates.filter_map(|der| {
            let certificate = Certificate::parse(der).ok()?;
            let subject = quote(&certificate.subject.to_string());
            Some(format!(
                "\"{subject}\" (until {})",
                format_date(certificate.ends)
            ))
        }));
        f.write_str(&examples(&names, names.len()))
    }
}

/// Parses an intermediate certificate of a peer's chain. An invalid one rejects the chain, even if
/// no path to the truststore needs it.
fn parse_intermediate(der: &[u8]) -> Result<Certificate<'_>, Rejection> {
    let rejected = |why| Rejection::stricter(format!("has a chain with a certificate that {why}"));
    let certificate = Certificate::parse(der).map_err(|error| rejected(error.to_string()))?;
    let key = &certificate.key;
    match (&key.kind, signature::unsupported_key(key, false)) {
        (KeyType::Unknown(_), Some(key)) => Err(rejected(format!("has {key}"))),
        _ => Ok(certificate),
    }
}

/// The search for a valid path. A path lists positions in the chain, and begins with the peer's 0.
struct PathSearch<'a> {
    trust: &'a Truststore,
    chain: &'a [Certificate<'a>],
    now: UnixTime,
    host: Option<&'a str>,
    is_ordered: bool,
    paths_tried: usize,
    /// The reason to report if none of the paths is valid.
    rejection: Option<Rejection>,
}

impl<'a> PathSearch<'a> {
    fn run(
        trust: &'a Truststore,
        chain: &'a [Certificate<'a>],
        now: UnixTime,
        host: Option<&'a str>,
    ) -> Result<(), Rejection> {
        let mut search = Self {
            trust,
            chain,
            now,
            host,
            is_ordered: false,
            paths_tried: 0,
            rejection: None,
        };
        let ordered = search.ordered_path_length();
        search.is_ordered = ordered.is_some();

        let is_valid = match ordered {
            Some(length) => search.is_valid(&Vec::from_iter(0..length)),
            None => search.extend(&[0]),
        };
        if is_valid {
            return Ok(());
        }
        Err(search.rejection.unwrap_or_else(|| {
            let issuer = quote(&chain[0].issuer.to_string());
            let why = format!("is not signed by a CA in the truststore (its issuer is {issuer})");
            Rejection::of(RejectionCause::UnknownIssuer, why)
        }))
    }

    /// The length of the path, if the chain leads to the trust store in the order in which it was
    /// sent. Java then tries no other path.
    fn ordered_path_length(&self) -> Option<usize> {
        for (at, pair) in self.chain.windows(2).enumerate() {
            if pair[0].issuer != pair[1].subject {
                return None;
            }
            let key = pair[1].key.raw;
            let mut trusted = self.trust.with_subject(&pair[1].subject);
            if trusted.any(|anchor| anchor.key.raw == key) {
                return Some(at + 1);
            }
        }
        let issuer = &self.chain.last()?.issuer.canonical;
        let is_trusted = self.trust.certificates.contains_key(issuer);
        is_trusted.then_some(self.chain.len())
    }

    /// Whether a valid path begins with `path`.
    fn extend(&mut self, path: &[usize]) -> bool {
        self.paths_tried += 1;
        if self.paths_tried > PATHS_TRIED_MAX || path.len() > PATH_LENGTH_MAX {
            return false;
        }
        let chain = self.chain;
        let issuer = &chain[path[path.len() - 1]].issuer;
        let unused = (1..chain.len()).filter(|at| !path.contains(at));
        let mut issuers = unused.filter(|at| chain[*at].subject == *issuer);
        self.is_valid(path) || issuers.any(|at| self.extend(&[path, &[at]].concat()))
    }

    /// Whether a certificate in the truststore has issued the last one of `path`, and the path
    /// passes all checks.
    fn is_valid(&mut self, path: &[usize]) -> bool {
        let trust = self.trust;
        let chain = self.chain;
        let certificates: Vec<_> = path.iter().map(|at| &chain[*at]).collect();
        for anchor in trust.with_subject(&chain[path[path.len() - 1]].issuer) {
            let verdict = signature::check(&certificates, &anchor, trust.algorithms)
                .and_then(|()| path::check(&certificates, self.now, self.host))
                .and_then(|()| path::check_anchor(&certificates, &anchor, self.host))
                .and_then(|()| {
                    if self.is_ordered {
                        Ok(())
                    } else {
                        path::check_unordered_chain(&certificates, &anchor, self.now)
                    }
                });
            let Err(new) = verdict else {
                return true;
            };

            // A wrong signature is the least informative reason, because another CA with the same
            // name may have signed. So any later reason replaces it.
            let old = self.rejection.as_ref();
            if new.is_stricter || old.is_none_or(|old| old.cause == RejectionCause::WrongSignature)
            {
                self.rejection = Some(new);
            }
        }
        false
    }
}

//! Checks peers against a trust store: finds a path from a peer's certificate to a trusted one, as
//! Java does. The rules of the web, which webpki applies, reject many chains of company CAs.

use std::collections::BTreeMap;

use rustls::DistinguishedName;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::asn1_rs::FromDer as _;
use x509_parser::certificate::X509Certificate;

use super::words::{self, Rejection, Role};
use super::{names, outdated, path, signature};
use crate::types::quote;

/// The maximum number of certificates that a peer may send, as in Java.
const CHAIN_MAX: usize = 10;

/// The maximum length of a path among certificates that are not in order, as in Java.
const SEARCHED_MAX: usize = 6;

/// Limits the work for a peer that sends many certificates with one name.
const STEPS_MAX: usize = 50;

/// The certificates of a trust store.
pub(super) struct Trust {
    /// By [`names::canonical`] of the subject.
    certificates: BTreeMap<String, Vec<CertificateDer<'static>>>,
    subjects: Vec<DistinguishedName>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    /// Accept only certificates that webpki accepts too.
    is_strict: bool,
    warnings: outdated::Warnings,
}

impl Trust {
    /// Skips unreadable certificates and returns their number.
    pub(super) fn new(
        certificates: &[CertificateDer<'static>],
        algorithms: WebPkiSupportedAlgorithms,
        is_strict: bool,
    ) -> (Self, usize) {
        let mut trust = Self {
            certificates: BTreeMap::new(),
            subjects: Vec::new(),
            algorithms,
            is_strict,
            warnings: outdated::Warnings::default(),
        };
        for der in certificates {
            let Ok(certificate) = parse(der) else {
                continue;
            };
            let subject = certificate.subject();
            let named = trust.certificates.entry(names::canonical(subject));
            named.or_default().push(der.clone());
            trust.subjects.push(subject.as_raw().to_vec().into());
        }
        let unread = certificates.len() - trust.subjects.len();
        (trust, unread)
    }

    /// The names that a server sends to clients, from which they choose a certificate.
    pub(super) fn subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    pub(super) fn is_empty(&self) -> bool {
        self.subjects.is_empty()
    }

    fn named(&self, name: &str) -> impl Iterator<Item = X509Certificate<'_>> {
        let named = self.certificates.get(name).into_iter().flatten();
        named.filter_map(|der| parse(der).ok())
    }

    /// Checks that the peer's certificate is signed, directly or not, by one in the store.
    ///
    /// # Errors
    /// Why not, as the end of a sentence about the certificate.
    pub(super) fn check(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
        role: Role,
    ) -> Result<(), String> {
        if let Some(why) = self.judge(own, others, now, role).map_err(|it| it.why)? {
            self.warnings.warn_once(&parse(own)?, &why);
        }
        Ok(())
    }

    /// Like [`Self::check`], but returns why an accepted certificate is outdated instead of logging
    /// it.
    pub(super) fn judge(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
        role: Role,
    ) -> Result<Option<String>, Rejection> {
        if others.len() >= CHAIN_MAX {
            return Err(format!("has a chain of more than {CHAIN_MAX} certificates").into());
        }
        let chain = [own].into_iter().chain(others).map(Link::new);
        let chain = chain.collect::<Result<Vec<_>, _>>()?;
        let (peer, certificate) = (&chain[0], &chain[0].certificate);
        if let Some(key) = signature::unusable(certificate.public_key(), true) {
            return Err(Rejection::unsupported(&format!("has {key}")));
        }
        let mut same_name = self.named(&peer.subject);
        let is_known = same_name.any(|it| it.as_raw() == own.as_ref());
        let verdict = match is_known && peer.subject == peer.issuer {
            true => path::check(&[certificate], now),
            false => Search::run(self, &chain, now),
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
        Ok(outdated::reason(certificate, role == Role::Server).map(str::to_owned))
    }
}

/// A certificate that the peer sent, with its names by [`names::canonical`].
struct Link<'a> {
    certificate: X509Certificate<'a>,
    subject: String,
    issuer: String,
}

impl<'a> Link<'a> {
    fn new(der: &'a CertificateDer<'_>) -> Result<Self, String> {
        let certificate = parse(der)?;
        Ok(Self {
            subject: names::canonical(certificate.subject()),
            issuer: names::canonical(certificate.issuer()),
            certificate,
        })
    }
}

/// The search for a valid path. A path lists positions in the chain, and begins with the peer's 0.
struct Search<'a> {
    trust: &'a Trust,
    chain: &'a [Link<'a>],
    now: UnixTime,
    steps: usize,
    /// Why the best path so far is invalid.
    rejection: Option<Rejection>,
}

impl<'a> Search<'a> {
    fn run(trust: &'a Trust, chain: &'a [Link<'a>], now: UnixTime) -> Result<(), Rejection> {
        let mut search = Self {
            trust,
            chain,
            now,
            steps: 0,
            rejection: None,
        };
        let is_valid = match search.ordered() {
            Some(length) => search.is_valid(&Vec::from_iter(0..length)),
            None => search.extend(&[0]),
        };
        if is_valid {
            return Ok(());
        }
        Err(search.rejection.unwrap_or_else(|| {
            let issuer = quote(&names::rfc2253(chain[0].certificate.issuer()));
            format!("is not signed by a CA in the trust store (its issuer is {issuer})").into()
        }))
    }

    /// The length of the path, if the chain leads to the trust store in the order in which it was
    /// sent. Java then tries no other path.
    fn ordered(&self) -> Option<usize> {
        for (at, pair) in self.chain.windows(2).enumerate() {
            if pair[0].issuer != pair[1].subject {
                return None;
            }
            let key = pair[1].certificate.public_key().raw;
            let mut trusted = self.trust.named(&pair[1].subject);
            if trusted.any(|it| it.public_key().raw == key) {
                return Some(at + 1);
            }
        }
        let issuer = &self.chain.last()?.issuer;
        let is_trusted = self.trust.certificates.contains_key(issuer);
        is_trusted.then_some(self.chain.len())
    }

    /// Whether a valid path begins with `path`.
    fn extend(&mut self, path: &[usize]) -> bool {
        self.steps += 1;
        if self.steps > STEPS_MAX || path.len() > SEARCHED_MAX {
            return false;
        }
        let chain = self.chain;
        let issuer = &chain[path[path.len() - 1]].issuer;
        let unused = (1..chain.len()).filter(|at| !path.contains(at));
        let mut issuers = unused.filter(|at| chain[*at].subject == *issuer);
        self.is_valid(path) || issuers.any(|at| self.extend(&[path, &[at]].concat()))
    }

    /// Whether a trusted certificate completes the path.
    fn is_valid(&mut self, path: &[usize]) -> bool {
        let (trust, chain) = (self.trust, self.chain);
        let certificates: Vec<_> = path.iter().map(|at| &chain[*at].certificate).collect();
        for anchor in trust.named(&chain[path[path.len() - 1]].issuer) {
            let verdict = signature::check(&certificates, &anchor, trust.algorithms)
                .and_then(|()| path::check(&certificates, self.now))
                .and_then(|()| path::check_anchor(&certificates, &anchor));
            let Err(new) = verdict else {
                return true;
            };
            // A wrong signature says least: it may be the turn of another CA with the same name.
            let old = self.rejection.as_ref();
            if new.is_stricter || old.is_none_or(|it| it.why.ends_with(signature::WRONG)) {
                self.rejection = Some(new);
            }
        }
        false
    }
}

/// # Errors
/// The certificate cannot be read, as the end of a sentence about it.
pub(super) fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, String> {
    match X509Certificate::from_der(der) {
        Ok(([], certificate)) => Ok(certificate),
        _ => Err(words::UNREADABLE.to_owned()),
    }
}

//! This node's own keys and certificates, and their selection in a handshake.

use std::sync::{Arc, OnceLock};
use std::{fmt, iter};

use kraftd_core::types::quote;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::{PrivateKeyDer, UnixTime};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{SignatureAlgorithm, SignatureScheme};

use super::expiry::Expiry;
use super::{host, signature, words};
use crate::pki::{Certificate, CertificateError, KeyEntry, Name, PublicKey};

const USABLE_KEY_TYPES: &str =
    "usable types are RSA from 2048 bits, EC on P-256, P-384 or P-521, and Ed25519";

/// Why a key of the keystore is unusable. The message follows "the key".
#[derive(Debug, thiserror::Error)]
pub(super) enum KeyEntryError {
    #[error("has no certificate")]
    NoCertificate,
    #[error("has a certificate that {0}")]
    Certificate(CertificateError),
    #[error("is {0} ({USABLE_KEY_TYPES})")]
    Unsupported(signature::UnsupportedCrypto),
    #[error("is locked")]
    Locked,
    #[error("is damaged or of another type ({USABLE_KEY_TYPES})")]
    InvalidPrivateKey,
    #[error("has no public key")]
    NoPublicKey,
    #[error("is damaged")]
    InvalidPublicKey,
    #[error("does not match its certificate")]
    CertificateMismatch,
}

/// The keys that are used, one of each type.
#[derive(Debug)]
pub(super) struct LocalKeys(pub(super) Vec<LocalKey>);

/// One key with its certificates.
#[derive(Debug)]
pub(super) struct LocalKey {
    pub(super) alias: String,
    pub(super) certified: Arc<CertifiedKey>,
    pub(super) subject: String,
    pub(super) issuer: String,
    pub(super) starts: UnixTime,
    pub(super) ends: UnixTime,
    /// The start of the validity of the chain's certificate that expires first, at `ends`.
    lifetime_starts: UnixTime,
    /// The issuers of the chain, by [`Name::canonical`].
    issuers: Vec<Vec<String>>,
}

impl LocalKey {
    pub(super) fn new(
        entry: KeyEntry,
        provider: &rustls::crypto::CryptoProvider,
    ) -> Result<Self, KeyEntryError> {
        let first = entry.chain.first().ok_or(KeyEntryError::NoCertificate)?;
        let certificate = Certificate::parse(first).map_err(KeyEntryError::Certificate)?;
        if let Some(key) = signature::unsupported_key(&certificate.key, true) {
            return Err(KeyEntryError::Unsupported(key));
        }

        let key = entry.key.ok_or(KeyEntryError::Locked)?;
        let key = provider
            .key_provider
            .load_private_key(PrivateKeyDer::from(key))
            .map_err(|_| KeyEntryError::InvalidPrivateKey)?;
        let public = key.public_key().ok_or(KeyEntryError::NoPublicKey)?;
        let public = PublicKey::parse(&public).ok_or(KeyEntryError::InvalidPublicKey)?;
        if public.bytes != certificate.key.bytes {
            return Err(KeyEntryError::CertificateMismatch);
        }

        // An intermediate certificate may expire first. Peers ignore an expired one if they can.
        let chain = entry.chain.iter();
        let chain = Vec::from_iter(chain.filter_map(|der| Certificate::parse(der).ok()));
        let valid = chain.iter().filter(|link| link.ends > UnixTime::now());
        let used = iter::once(&certificate).chain(valid);
        let first_to_end = used.min_by_key(|link| link.ends).unwrap_or(&certificate);
        let issuers = chain.iter().map(|link| link.issuer.canonical.clone());

        Ok(Self {
            subject: certificate.subject.to_string(),
            issuer: certificate.issuer.to_string(),
            starts: certificate.starts,
            ends: first_to_end.ends,
            lifetime_starts: first_to_end.starts,
            issuers: issuers.collect(),
            alias: entry.alias,
            certified: Arc::new(CertifiedKey::new(entry.chain.clone(), key)),
        })
    }

    /// The key's own certificate, which is the first of its chain.
    pub(super) fn certificate(&self) -> Option<Certificate<'_>> {
        Certificate::parse(self.certified.cert.first()?).ok()
    }

    /// The rule of a finding about the certificate. `why` says what is wrong with it, as in
    /// "expired on DATE".
    pub(super) fn rule(&self, why: &str) -> String {
        let subject = quote(&self.subject);
        format!("has the certificate of \"{subject}\", which {why}")
    }

    pub(super) fn expiry(&self) -> Expiry {
        Expiry::new(self.subject.clone(), self.lifetime_starts, self.ends)
    }

    pub(super) fn algorithm(&self) -> SignatureAlgorithm {
        self.certified.key.algorithm()
    }
}

/// Shows the subject, the names and the expiry date in the log, because a peer may reject the
/// certificate for them.
impl fmt::Display for LocalKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let subject = quote(&self.subject);
        let ends = words::format_date(self.ends);
        let certificate = self.certificate();
        let names = certificate.iter().flat_map(host::host_names);
        let names = quote(&Vec::from_iter(names.map(|name| name.to_string())).join(", "));
        write!(f, "\"{subject}\" for {names}, valid until {ends}")
    }
}

impl LocalKeys {
    fn find(
        &self,
        schemes: &[SignatureScheme],
        fits: impl Fn(&LocalKey) -> bool,
    ) -> Option<Arc<CertifiedKey>> {
        let mut keys = self.0.iter();
        let key = keys.find(|key| fits(key) && key.certified.key.choose_scheme(schemes).is_some());
        key.map(|key| Arc::clone(&key.certified))
    }

    /// The key whose certificate expires first.
    pub(super) fn first_to_expire(&self) -> Option<&LocalKey> {
        self.0.iter().min_by_key(|key| key.ends.as_secs())
    }
}

impl ResolvesServerCert for LocalKeys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.find(hello.signature_schemes(), |_| true)
    }
}

/// The selection of the client certificate for one connection.
#[derive(Debug)]
pub(super) struct ClientCertResolver {
    pub(super) keys: Arc<LocalKeys>,
    /// Why the server got no certificate although there is one.
    pub(super) withheld: OnceLock<String>,
}

impl ClientCertResolver {
    pub(super) fn new(keys: &Arc<LocalKeys>) -> Arc<Self> {
        Arc::new(Self {
            keys: Arc::clone(keys),
            withheld: OnceLock::new(),
        })
    }
}

impl ResolvesClientCert for ClientCertResolver {
    /// Selects the client certificate. As in Java, there is none if the server names CAs and none
    /// of them has signed one.
    fn resolve(
        &self,
        authorities: &[&[u8]],
        schemes: &[SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        let authorities = Vec::from_iter(authorities.iter().filter_map(|name| Name::parse(name)));
        let names: Vec<_> = authorities.iter().map(|name| &name.canonical).collect();
        let is_named = |issuer: &Vec<String>| names.contains(&issuer);
        let fits = |key: &LocalKey| names.is_empty() || key.issuers.iter().any(is_named);

        if let Some(key) = self.keys.0.first()
            && !self.keys.0.iter().any(fits)
        {
            let trusted: Vec<_> = authorities.iter().map(Name::to_string).collect();
            let _ = self.withheld.set(format!(
                "TLS handshake failed: the server requires a certificate from a CA that it trusts \
                 ({}), but the issuer of this node's certificate ({}) is {}",
                quote(&trusted.join("; ")),
                quote(&key.subject),
                quote(&key.issuer)
            ));
        }
        self.keys.find(schemes, fits)
    }

    fn has_certs(&self) -> bool {
        !self.keys.0.is_empty()
    }
}

//! This node's own keys and certificates, and their selection in a handshake.

use std::fmt;
use std::sync::{Arc, OnceLock};

use kraftd_core::types::quote;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::{PrivateKeyDer, UnixTime};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{SignatureAlgorithm, SignatureScheme};

use super::content::KeyEntry;
use super::expiry::Expiry;
use super::x509::{Certificate, Name, PublicKey};
use super::{host, signature, words};
use crate::auth::pkcs::der::Value;

const USABLE: &str =
    "usable types are RSA from 2048 bits, EC on P-256, P-384 or P-521, and Ed25519";

/// The keys that are used, one of each type.
#[derive(Debug)]
pub(super) struct OwnKeys(pub(super) Vec<OwnKey>);

/// One key with its certificates.
#[derive(Debug)]
pub(super) struct OwnKey {
    pub(super) alias: String,
    pub(super) certified: Arc<CertifiedKey>,
    pub(super) subject: String,
    issuer: String,
    pub(super) starts: UnixTime,
    pub(super) ends: UnixTime,
    /// The start of the certificate of the chain that ends at `ends`.
    lifetime_starts: UnixTime,
    /// The issuers of the chain, by [`Name::canonical`].
    issuers: Vec<Vec<String>>,
}

impl OwnKey {
    /// # Errors
    /// Why the entry is unusable, as the end of a sentence about it.
    pub(super) fn new(
        entry: KeyEntry,
        provider: &rustls::crypto::CryptoProvider,
    ) -> Result<Self, String> {
        let [first, ..] = entry.chain.as_slice() else {
            return Err("has no certificate".to_owned());
        };
        let certificate = Certificate::parse(first)
            .map_err(|reason| format!("has a certificate that {reason}"))?;
        if let Some(key) = signature::unusable(&certificate.key, true) {
            return Err(format!("is {key} ({USABLE})"));
        }
        let key = entry.key.ok_or("is locked")?;
        let key = provider
            .key_provider
            .load_private_key(PrivateKeyDer::from(key))
            .map_err(|_| format!("is damaged or of another type ({USABLE})"))?;
        let public = key.public_key().ok_or("has no public key")?;
        let public = Value::parse(&public).and_then(PublicKey::read);
        if public.ok_or("is damaged")?.bytes != certificate.key.bytes {
            return Err("does not fit its certificate".to_owned());
        }
        let (starts, ends) = (certificate.starts, certificate.ends);
        // An intermediate certificate may expire first. Peers ignore an expired one if they can.
        let chain = entry
            .chain
            .iter()
            .filter_map(|it| Certificate::parse(it).ok());
        let valid = chain
            .map(|it| (it.starts, it.ends))
            .filter(|(_, end)| *end > UnixTime::now());
        let periods = [(starts, ends)].into_iter().chain(valid);
        let (lifetime_starts, ends) = periods.min_by_key(|it| it.1).unwrap_or((starts, ends));
        let issuers = entry
            .chain
            .iter()
            .filter_map(|it| Certificate::parse(it).ok());
        Ok(Self {
            subject: certificate.subject.to_string(),
            issuer: certificate.issuer.to_string(),
            starts,
            ends,
            lifetime_starts,
            issuers: issuers.map(|it| it.issuer.canonical).collect(),
            alias: entry.alias,
            certified: Arc::new(CertifiedKey::new(entry.chain.clone(), key)),
        })
    }

    pub(super) fn expiry(&self) -> Expiry {
        Expiry::new(self.subject.clone(), self.lifetime_starts, self.ends)
    }

    pub(super) fn algorithm(&self) -> SignatureAlgorithm {
        self.certified.key.algorithm()
    }
}

/// For the log: subject, names and expiry date, for which a peer may reject the certificate.
impl fmt::Display for OwnKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (subject, ends) = (quote(&self.subject), words::date(self.ends));
        let names = match self.certified.cert.first().map(|it| Certificate::parse(it)) {
            Some(Ok(certificate)) => host::list(&host::names(&certificate)),
            _ => String::new(),
        };
        write!(f, "\"{subject}\" for {}, valid until {ends}", quote(&names))
    }
}

impl OwnKeys {
    fn find(
        &self,
        schemes: &[SignatureScheme],
        fits: impl Fn(&OwnKey) -> bool,
    ) -> Option<Arc<CertifiedKey>> {
        let mut keys = self.0.iter();
        let key = keys.find(|it| fits(it) && it.certified.key.choose_scheme(schemes).is_some());
        key.map(|it| Arc::clone(&it.certified))
    }

    /// The key whose certificate expires first.
    pub(super) fn first_to_end(&self) -> Option<&OwnKey> {
        self.0.iter().min_by_key(|key| key.ends.as_secs())
    }
}

impl ResolvesServerCert for OwnKeys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.find(hello.signature_schemes(), |_| true)
    }
}

/// The selection of the client certificate for one connection.
#[derive(Debug)]
pub(super) struct Offer {
    pub(super) keys: Arc<OwnKeys>,
    /// Why the server got no certificate although there is one.
    pub(super) withheld: OnceLock<String>,
}

impl Offer {
    pub(super) fn new(keys: &Arc<OwnKeys>) -> Arc<Self> {
        let (keys, withheld) = (Arc::clone(keys), OnceLock::new());
        Arc::new(Self { keys, withheld })
    }
}

impl ResolvesClientCert for Offer {
    /// As in Java, returns no certificate if the server names CAs and none of them signed one.
    fn resolve(
        &self,
        authorities: &[&[u8]],
        schemes: &[SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        let authorities = authorities.iter();
        let authorities = authorities.filter_map(|name| Name::read(Value::parse(name)?));
        let authorities: Vec<_> = authorities.collect();
        let names: Vec<_> = authorities.iter().map(|it| &it.canonical).collect();
        let fits =
            |key: &OwnKey| names.is_empty() || key.issuers.iter().any(|it| names.contains(&it));
        if let Some(key) = self.keys.0.first()
            && !self.keys.0.iter().any(fits)
        {
            let trusted: Vec<_> = authorities.iter().map(Name::to_string).collect();
            let _ = self.withheld.set(format!(
                "TLS handshake failed: the server requires a certificate of a CA that it trusts \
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

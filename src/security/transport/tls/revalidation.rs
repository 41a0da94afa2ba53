//! Whether a certificate that is in use would still pass a handshake, here and at other voters.

use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use kraftd_core::types::credentials::{AuthorityId, Credential, CredentialState, TruststoreDigest};
use kraftd_core::types::quote;
use rustls::pki_types::{CertificateDer, UnixTime};

use super::authority::{key_id, name_id};
use super::trust::Truststore;
use super::words::{PeerRole, RejectionCause};
use super::{Tls, signature};
use crate::pki::Certificate;
use crate::transport::Stream;

/// How long a verdict stays in use with the same truststore. It bounds how late an expiry is
/// noticed; checking the signatures of hundreds of brokers more often would cost too much.
const VERDICT_AGE_MAX: Duration = Duration::from_secs(10);
/// The most certificates of a truststore that a report describes, with 16 bytes each. The list of
/// all public CAs has about 150.
const REPORTED_CERTIFICATES_MAX: usize = 1_000;

/// The certificate chain with which a client has authenticated.
pub struct ClientCertificate {
    chain: Vec<CertificateDer<'static>>,
    /// The truststore that accepted the chain in the handshake. After a reload, it may be the only
    /// one that has the key of the chain's CA.
    first_trust: Arc<Truststore>,
    last_verdict: Mutex<Option<CachedVerdict>>,
}

struct CachedVerdict {
    trust: Weak<Truststore>,
    at: UnixTime,
    credential: Credential,
}

impl Tls {
    /// The certificate that the client of a new connection has presented.
    pub fn client_certificate(&self, stream: &Stream) -> Option<Arc<ClientCertificate>> {
        let Stream::Accepted(stream) = stream else {
            return None;
        };
        Some(Arc::new(ClientCertificate {
            chain: stream.get_ref().1.peer_certificates()?.to_vec(),
            first_trust: Arc::clone(&self.shared.loaded.load().trust),
            last_verdict: Mutex::default(),
        }))
    }

    /// Whether this listener would accept `certificate` from a client that connects at `now`.
    pub fn revalidate_client(
        &self,
        listener: &str,
        certificate: &ClientCertificate,
        now: UnixTime,
    ) -> Option<Credential> {
        let trust = Arc::clone(&self.shared.loaded.load().trust);
        let mut last_verdict = certificate
            .last_verdict
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(last) = &*last_verdict
            && last.trust.as_ptr() == Arc::as_ptr(&trust)
            && last.at.as_secs().abs_diff(now.as_secs()) < VERDICT_AGE_MAX.as_secs()
        {
            return Some(last.credential.clone());
        }

        let (own, others) = certificate.chain.split_first()?;
        let state = match trust.validate_chain(own, others, now, PeerRole::Client, None) {
            Ok(_) => CredentialState::CertificateAccepted,
            Err(why) if why.cause == RejectionCause::Expired => CredentialState::CertificateExpired,
            Err(_) => CredentialState::CertificateRejected,
        };
        let known_trusts = [&*certificate.first_trust, &*trust];
        let credential = describe_credential(listener, &certificate.chain, state, &known_trusts)?;
        *last_verdict = Some(CachedVerdict {
            trust: Arc::downgrade(&trust),
            at: now,
            credential: credential.clone(),
        });
        Some(credential)
    }

    /// The certificate that this listener presents now. The local truststore has no say about it,
    /// because a node need not trust its own CA.
    pub fn own_credential(&self, listener: &str, now: UnixTime) -> Option<Credential> {
        let loaded = self.shared.loaded.load();
        let key = loaded.keys.0.first()?;
        let (own, others) = key.certified.cert.split_first()?;

        // The verdict of the truststore is needed for one case: a certificate that is itself in the
        // truststores passes even after its expiry.
        let is_trusted = || {
            let verdict = loaded
                .trust
                .validate_chain(own, others, now, PeerRole::Server, None);
            verdict.is_ok()
        };
        let state = if now > key.ends && !is_trusted() {
            CredentialState::CertificateExpired
        } else {
            CredentialState::CertificateAccepted
        };
        describe_credential(listener, &key.certified.cert, state, &[&loaded.trust])
    }

    /// Describes this listener's truststore for other nodes; `None` if it is too large.
    pub fn truststore_digest(&self, listener: &str) -> Option<TruststoreDigest> {
        let loaded = self.shared.loaded.load();
        let authorities = loaded.trust.authorities();
        (authorities.len() <= 2 * REPORTED_CERTIFICATES_MAX).then(|| TruststoreDigest {
            listener: listener.to_owned(),
            checks_clients: loaded.checks_clients,
            authorities: authorities.to_vec(),
        })
    }
}

fn describe_credential(
    listener: &str,
    chain: &[CertificateDer<'_>],
    state: CredentialState,
    known_trusts: &[&Truststore],
) -> Option<Credential> {
    let chain = Vec::from_iter(chain.iter().flat_map(|der| Certificate::parse(der)));
    Some(Credential {
        listener: listener.to_owned(),
        name: quote(&chain.first()?.issuer.to_string()),
        state,
        authorities: authorities_of(&chain, known_trusts),
    })
}

/// The ids under which a truststore would contain a certificate that vouches for `chain`.
fn authorities_of(chain: &[Certificate<'_>], known_trusts: &[&Truststore]) -> Vec<AuthorityId> {
    let mut ids = Vec::new();
    for (position, certificate) in chain.iter().enumerate() {
        let in_truststores = |name| {
            known_trusts
                .iter()
                .flat_map(move |trust| trust.with_subject(name))
        };

        // The node's own certificate is listed only if truststores are likely to contain it.
        // Otherwise each broker would need its own entry in the report.
        let is_pinned =
            || in_truststores(&certificate.subject).any(|known| known.raw == certificate.raw);
        if position > 0 || certificate.is_self_issued() || is_pinned() {
            ids.push(key_id(certificate));
        }

        // A new CA often has the name of the old one, so only its key identifies it. The name has
        // to do where neither the chain nor a truststore has that key.
        let algorithms = known_trusts[0].algorithms;
        let mut signers = in_truststores(&certificate.issuer)
            .filter(|issuer| signature::check(&[certificate], issuer, algorithms).is_ok());
        let is_issuer_in_chain = chain
            .iter()
            .any(|other| other.subject == certificate.issuer);
        match signers.next() {
            Some(signer) => ids.push(key_id(&signer)),
            None if is_issuer_in_chain => {}
            None => ids.push(name_id(&certificate.issuer)),
        }
    }

    ids.sort_unstable();
    ids.dedup();
    ids
}

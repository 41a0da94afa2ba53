//! Connects a truststore with rustls, for both directions of a connection.

use std::sync::Arc;

use kraftd_core::types::quote;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::verify_tls13_signature_with_raw_key;
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use webpki::RawPublicKeyEntity;

use super::host;
use super::trust::Truststore;
use super::words::{self, PeerRole, RejectionCause};
use crate::pki::Certificate;

/// Checks the certificates of clients.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    pub(super) trust: Arc<Truststore>,
    /// Whether `ssl.client.auth` is `required`, and not `requested`.
    pub(super) is_required: bool,
}

/// Checks the certificates of servers.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    pub(super) trust: Arc<Truststore>,
    /// Whether `ssl.endpoint.identification.algorithm` turns on the check of the host name.
    pub(super) checks_host: bool,
}

impl Truststore {
    fn verify(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
        role: PeerRole,
        host: Option<&str>,
    ) -> Result<(), Error> {
        let verdict = self.check(own, others, now, role, host);
        verdict.map_err(|rejection| {
            let peer = words::role_name(role);
            let subject = subject(own);
            let sentence = format!("the {peer}'s certificate ({subject}) {}", rejection.why);
            words::verifier_error_for(rejection.cause, sentence)
        })
    }

    /// Checks that the peer has the private key of its certificate.
    fn check_handshake_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
        is_tls13: bool,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.algorithms;
        let parsed = Certificate::parse(certificate)
            .map_err(|error| words::verifier_error(error.to_string()))?;
        let key = SubjectPublicKeyInfoDer::from(parsed.key.raw);
        if is_tls13 {
            return verify_tls13_signature_with_raw_key(message, &key, signed, algorithms);
        }

        // In TLS 1.2, one signature scheme can stand for several algorithms, so each is tried.
        let refused =
            || words::verifier_error("the peer does not hold its certificate's key".to_owned());
        let key = RawPublicKeyEntity::try_from(&key).map_err(|_| refused())?;
        let mut mapping = algorithms.mapping.iter();
        let fitting = mapping.find(|(scheme, _)| *scheme == signed.scheme);
        let (_, fitting) = fitting.ok_or_else(refused)?;
        let signature = signed.signature();
        let mut candidates = fitting.iter();
        if candidates.any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
        {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(refused())
        }
    }
}

/// The subject of a certificate, for messages.
pub(super) fn subject(certificate: &CertificateDer<'_>) -> String {
    match Certificate::parse(certificate) {
        Ok(certificate) => quote(&certificate.subject.to_string()),
        Err(_) => "without a readable name".to_owned(),
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.trust.subjects()
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust
            .verify(own, others, now, PeerRole::Client, None)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust
            .check_handshake_signature(message, certificate, signed, false)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust
            .check_handshake_signature(message, certificate, signed, true)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        server: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let host = self.checks_host.then(|| server.to_str());
        self.trust
            .verify(own, others, now, PeerRole::Server, host.as_deref())?;
        if let Some(host) = host {
            let certificate = Certificate::parse(own)
                .map_err(|error| words::verifier_error(error.to_string()))?;
            host::check(&certificate, &host).map_err(|why| {
                let message = format!("the server's certificate ({}) {why}", subject(own));
                words::verifier_error_for(RejectionCause::WrongHost, message)
            })?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust
            .check_handshake_signature(message, certificate, signed, false)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust
            .check_handshake_signature(message, certificate, signed, true)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}

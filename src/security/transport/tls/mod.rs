//! TLS for both directions of a listener's connections, with Kafka's `ssl.*` configs.

mod authority;
mod changes;
mod constraints;
mod error;
mod expiry;
pub mod fuzz;
mod host;
mod load;
mod outdated;
mod own;
mod path;
mod policies;
mod principals;
mod reload;
pub(super) mod revalidation;
mod rules;
mod self_test;
mod settings;
mod signature;
mod sources;
mod trust;
mod verify;
mod words;

use std::sync::Arc;
use std::{fmt, io};

use arc_swap::ArcSwap;
pub use error::{AcceptError, TlsConfigError};
pub use expiry::{Expiry, Urgency};
use kraftd_core::types::{Host, Principal};
use load::TlsContext;
use reload::ReloadWatcher;
use rustls::pki_types::{InvalidDnsNameError, ServerName, UnixTime};
pub use self_test::SelfTest;
use settings::TlsUsage;
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};
use words::PeerRole;

use super::aside;
use super::connect_error::{ConnectError, TlsFailure};
use super::stream::{Stream, is_alert};
use kraftd_config::report::Report;
use kraftd_config::{Finding, Scope, SecurityProtocol};

/// The TLS of one listener. Cheap to clone; a reload applies to all clones.
#[derive(Clone)]
pub struct Tls {
    shared: Arc<SharedTls>,
}

struct SharedTls {
    loaded: ArcSwap<TlsContext>,
    watch: ReloadWatcher,
}

/// The first byte of each TLS connection: a record of the type "handshake".
const HANDSHAKE_RECORD_TYPE: u8 = 0x16;

/// The name or IP address for which the server at `host` must have a certificate.
pub fn server_name(host: &str) -> Result<ServerName<'static>, InvalidDnsNameError> {
    match Host::new(host).address() {
        Some(address) => Ok(address.into()),
        None => host.to_owned().try_into(),
    }
}

impl Tls {
    /// Reads the keystore, the truststore and the principal mapping rules of a listener.
    ///
    /// # Errors
    /// All findings, if one of them is an error: configs that Java rejects at startup, and those
    /// with which every connection fails in Java.
    pub fn load(
        scope: &Scope,
        protocol: SecurityProtocol,
    ) -> Result<(Self, Vec<Finding>), Vec<Finding>> {
        Self::load_tested(scope, protocol, None)
    }

    /// Reads the keystore, the truststore and the principal mapping rules of a listener. With
    /// `self_test`, it also checks, now and before each reload, that a node with the same configs
    /// would accept the certificate.
    ///
    /// # Errors
    /// See [`Self::load`].
    pub fn load_tested(
        scope: &Scope,
        protocol: SecurityProtocol,
        self_test: Option<SelfTest>,
    ) -> Result<(Self, Vec<Finding>), Vec<Finding>> {
        Self::new(scope, TlsUsage::Listener(protocol), self_test)
    }

    /// TLS for outgoing connections only, such as those to an identity provider. A key store is
    /// optional. Without a trust store, the public CAs of the system are trusted.
    ///
    /// # Errors
    /// The findings, which name the config to correct.
    pub fn client(scope: &Scope) -> Result<Self, TlsConfigError> {
        let client = Self::new(scope, TlsUsage::Client, None);
        let (client, _) = client.map_err(|findings| TlsConfigError { findings })?;
        Ok(client)
    }

    fn new(
        scope: &Scope,
        usage: TlsUsage,
        self_test: Option<SelfTest>,
    ) -> Result<(Self, Vec<Finding>), Vec<Finding>> {
        let watch = ReloadWatcher::new(scope, usage, self_test.clone());
        let (loaded, found) = load::load(scope, usage)?;

        let mut report = Report { scope, found };
        let problems = self_test.map(|test| test.findings(&loaded, UnixTime::now()));
        for problem in problems.into_iter().flatten() {
            report.add(problem);
        }

        let loaded = ArcSwap::from_pointee(loaded);
        let shared = Arc::new(SharedTls { loaded, watch });
        Ok((Self { shared }, report.found))
    }

    /// Reloads the keystore and the truststore if a file or its configs have changed, and returns
    /// whether it did. `scope` contains the effective config. As in Java, only changes of the
    /// configs that name and open these files apply, and only with the listener's prefix. Open
    /// connections are not affected. This function reads files, so it must run on a blocking
    /// thread; it is cheap if nothing has changed.
    ///
    /// # Errors
    /// If the changed stores are unusable: the old ones remain in use.
    /// Further calls return `false` until the next change.
    pub fn reload(&self, scope: &Scope) -> Result<bool, TlsConfigError> {
        self.reload_at(scope, UnixTime::now())
    }

    fn reload_at(&self, scope: &Scope, now: UnixTime) -> Result<bool, TlsConfigError> {
        let SharedTls { loaded, watch } = &*self.shared;
        let Some(new) = watch.load(scope, &loaded.load(), now)? else {
            return Ok(false);
        };
        loaded.store(Arc::new(new));
        Ok(true)
    }

    /// Performs the handshake with a client. The principal comes from its certificate; it is
    /// ANONYMOUS without one, and on listeners with SASL. The caller sets a timeout; the future can
    /// be dropped at any time.
    ///
    /// # Errors
    /// If the handshake fails. The connection is closed.
    pub async fn accept(&self, tcp: TcpStream) -> Result<(Stream, Principal), AcceptError> {
        let mut first = [0];
        match tcp.peek(&mut first).await {
            Ok(0) => return Err(AcceptError::Closed),
            Ok(_) if first[0] == HANDSHAKE_RECORD_TYPE => {}
            // Sends no alert: a Java client without TLS would read it as the length of a response.
            Ok(_) => return Err(AcceptError::NotTls),
            Err(cause) => return Err(AcceptError::Connection { cause }),
        }

        aside::run(Self::accept_with(self.shared.loaded.load_full(), tcp)).await
    }

    async fn accept_with(
        loaded: Arc<TlsContext>,
        tcp: TcpStream,
    ) -> Result<(Stream, Principal), AcceptError> {
        let acceptor = TlsAcceptor::from(Arc::clone(&loaded.server));
        let stream = acceptor.accept(tcp).await;
        let stream = stream.map_err(|cause| match loaded.keys.first_to_expire() {
            // The client's alert gives no reason, but the names and dates usually show it.
            Some(key) if words::rejects_certificate(&cause) => {
                let certificate = key.to_string();
                AcceptError::LocalCertificateRejected { cause, certificate }
            }
            _ => AcceptError::Handshake { cause },
        })?;

        let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let mut principal = Principal::default();
        if let (Some(principals), [own, ..]) = (&loaded.principals, certificates) {
            principal.name = principals.client_principal(own)?;
        }
        Ok((Stream::Accepted(Box::new(stream)), principal))
    }

    /// Performs the handshake with a server at `host`, the name in the voter set or configuration.
    ///
    /// # Errors
    /// If the handshake fails. The connection is closed.
    pub async fn connect(&self, tcp: TcpStream, host: &str) -> io::Result<Stream> {
        let loaded = self.shared.loaded.load_full();
        let mut client = loaded.client.clone();
        let offer = own::ClientCertResolver::new(&loaded.keys);
        client.client_auth_cert_resolver = Arc::clone(&offer) as _;

        let name = server_name(host)
            .map_err(|_| format!("\"{}\" is not a host name", kraftd_core::types::quote(host)))
            .map_err(io::Error::other)?;
        let connector = TlsConnector::from(Arc::new(client));
        // `connect` generates keys before its future is first polled, so the call itself moves to
        // the other threads too.
        let stream = aside::run(async move { connector.connect(name, tcp).await }).await;

        let withheld = offer.withheld.get().cloned();
        match stream {
            Ok(stream) => Ok(Stream::Connected(Box::new(stream), withheld)),
            Err(error) => {
                let explained = match withheld {
                    Some(reason) if is_alert(&error) => ConnectError::certificate_withheld(reason),
                    _ => ConnectError {
                        message: words::handshake_message(&error, PeerRole::Server),
                        failure: words::classify_failure(&error),
                    },
                };
                Err(io::Error::new(error.kind(), explained))
            }
        }
    }

    /// Whether TLS itself has ended a connection, not the network.
    pub fn is_refusal(error: &io::Error) -> bool {
        error.kind() == io::ErrorKind::InvalidData
    }

    /// Why TLS has ended a connection to a server, in the handshake or later. `None` for errors of
    /// the network.
    pub fn failure(error: &io::Error) -> Option<TlsFailure> {
        match error.get_ref()?.downcast_ref::<ConnectError>() {
            Some(explained) => explained.failure,
            None => words::classify_failure(error),
        }
    }

    /// Why a connection to a server failed later: with TLS 1.3, a server refuses the certificate of
    /// its client only after the client's handshake. `None` for errors of the network.
    #[must_use]
    pub fn explain(error: &io::Error) -> Option<String> {
        let is_tls = error.get_ref()?.is::<rustls::Error>();
        is_tls.then(|| words::handshake_message(error, PeerRole::Server))
    }

    /// Whether the listener refuses a client without a certificate.
    pub fn requires_certificate(&self) -> bool {
        self.shared.loaded.load().requires_certificate
    }

    /// Whether the listener asks its clients for certificates.
    pub fn checks_clients(&self) -> bool {
        self.shared.loaded.load().checks_clients
    }

    /// Describes the keystore and the truststore for the log.
    #[must_use]
    pub fn describe_stores(&self) -> String {
        let loaded = self.shared.loaded.load();
        let truststore = format!("the truststore has {}", loaded.trust);
        match loaded.keys.first_to_expire() {
            Some(key) => {
                let issuer = kraftd_core::types::quote(&key.issuer);
                format!("the keystore has {key}, issued by \"{issuer}\"; {truststore}")
            }
            None => truststore,
        }
    }

    /// The certificate that expires first.
    #[must_use]
    pub fn expiry(&self) -> Option<Expiry> {
        let loaded = self.shared.loaded.load();
        loaded.keys.first_to_expire().map(own::LocalKey::expiry)
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;

//! TLS clients with and without certificates, and a server that records client certificates.

use std::io;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::thread;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::WebPkiClientVerifier;
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection, StreamOwned,
};

/// Makes connections with the certificates in a directory.
pub(crate) struct Clients {
    roots: RootCertStore,
    dir: PathBuf,
}

impl Clients {
    #[track_caller]
    pub(crate) fn new(dir: &Path) -> Self {
        let mut roots = RootCertStore::empty();
        let root = CertificateDer::from_pem_file(dir.join("ca.pem")).expect("a certificate");
        roots.add(root).expect("a CA");
        Self {
            roots,
            dir: dir.to_owned(),
        }
    }

    fn identity(&self, name: &str) -> (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>) {
        let pem = self.dir.join(format!("{name}.pem"));
        let key = PrivateKeyDer::from_pem_file(&pem).expect("a key");
        (vec![certificate(&pem)], key)
    }

    /// The certificate that a server shows to `admin`, or none while there is no connection.
    pub(crate) fn shown(&self, port: u16) -> Option<CertificateDer<'static>> {
        let tcp = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()?;
        let stream = self.connect("admin", &tcp).ok()?;
        stream.conn.peer_certificates()?.first().cloned()
    }

    /// Performs a handshake with the certificate `identity`, or without one for `none`.
    pub(crate) fn connect(
        &self,
        identity: &str,
        tcp: &TcpStream,
    ) -> io::Result<StreamOwned<ClientConnection, TcpStream>> {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("known versions")
            .with_root_certificates(self.roots.clone());
        let config = if identity == "none" {
            config.with_no_client_auth()
        } else {
            let (chain, key) = self.identity(identity);
            config.with_client_auth_cert(chain, key).expect("a pair")
        };
        let name = ServerName::try_from("localhost").expect("a name");
        let mut connection = ClientConnection::new(Arc::new(config), name).expect("a client");
        let mut tcp = tcp.try_clone()?;
        while connection.is_handshaking() {
            connection.complete_io(&mut tcp)?;
        }
        Ok(StreamOwned::new(connection, tcp))
    }
}

/// The certificate in a PEM file.
#[track_caller]
pub(crate) fn certificate(pem: &Path) -> CertificateDer<'static> {
    CertificateDer::from_pem_file(pem).expect("openssl wrote it")
}

/// A server that closes each connection after the handshake and records the client's certificate.
/// It ends with the test process.
pub(crate) struct Witness {
    pub(crate) port: u16,
    last: Arc<Mutex<Option<CertificateDer<'static>>>>,
}

impl Witness {
    /// Presents the certificate `server`.
    #[track_caller]
    pub(crate) fn start(clients: &Clients) -> Self {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let roots = Arc::new(clients.roots.clone());
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&provider));
        let (chain, key) = clients.identity("server");
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("known versions")
            .with_client_cert_verifier(verifier.build().expect("a CA"))
            .with_single_cert(chain, key)
            .expect("a pair");
        let config = Arc::new(config);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let port = listener.local_addr().expect("bound").port();
        let last: Arc<Mutex<_>> = Arc::default();
        let noted = Arc::clone(&last);
        thread::spawn(move || {
            for tcp in listener.incoming().flatten() {
                if let Ok(certificate) = greet(&config, tcp) {
                    *noted.lock().expect("no holder panics") = certificate;
                }
            }
        });
        Self { port, last }
    }

    /// The certificate of the last client.
    pub(crate) fn last(&self) -> Option<CertificateDer<'static>> {
        self.last.lock().expect("no holder panics").clone()
    }
}

fn greet(
    config: &Arc<ServerConfig>,
    mut tcp: TcpStream,
) -> io::Result<Option<CertificateDer<'static>>> {
    let connection = ServerConnection::new(Arc::clone(config));
    let mut connection = connection.map_err(io::Error::other)?;
    while connection.is_handshaking() {
        connection.complete_io(&mut tcp)?;
    }
    let certificates = connection.peer_certificates().unwrap_or_default();
    Ok(certificates.first().cloned())
}

/// The number of the alert that ended a connection.
pub(crate) fn alert(error: &io::Error) -> Option<u8> {
    let inner = error.get_ref()?.downcast_ref::<rustls::Error>()?;
    match inner {
        rustls::Error::AlertReceived(alert) => Some(u8::from(*alert)),
        _ => None,
    }
}

//! The client of a connection: its address, its principal, and what it reports about itself.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use kraftd_core::types::report::{Attempt, Stage};
use kraftd_core::types::{Principal, SecurityProtocol, quote};
use tokio::time::Instant;

use super::credentials::Presented;
use super::links::Link;
use super::login::LoginState;
use super::refusals::refusals;
use kraftd_security::transport::ClientCertificate;

/// The client of a connection.
pub(crate) struct Peer {
    pub(crate) address: SocketAddr,
    /// The name of the listener.
    pub(crate) listener: Arc<str>,
    pub(crate) protocol: SecurityProtocol,
    /// The principal from the client's certificate or SASL authentication; ANONYMOUS without
    /// either.
    pub(crate) principal: Principal,
    pub(crate) certificate: Option<Arc<ClientCertificate>>,
    /// The state of the client's SASL authentication, on a SASL listener.
    pub(crate) login: Option<Box<LoginState>>,
    /// What the client reports about itself (KIP-511). It is used only in logs.
    pub(crate) client: ClientInfo,
    /// Counts this connection for its broker, from the first heartbeat or fetch on.
    pub(crate) link: Option<Link>,
    /// Whether the last request was a Fetch or FetchSnapshot without the share of a voter.
    pub(crate) fetches_as_observer: bool,
}

impl Peer {
    /// Creates the state of a client that has not sent anything yet.
    pub(crate) fn new(
        address: SocketAddr,
        listener: Arc<str>,
        protocol: SecurityProtocol,
        principal: Principal,
    ) -> Self {
        Self {
            address,
            listener,
            protocol,
            principal,
            certificate: None,
            login: None,
            client: ClientInfo::default(),
            link: None,
            fetches_as_observer: false,
        }
    }

    /// Notes with which credentials a broker or a voter has authenticated this connection.
    pub(crate) fn record_credentials(&mut self) {
        let scram = self.login.as_ref().and_then(|login| login.scram());
        if let Some(link) = &mut self.link
            && (scram.is_some() || self.certificate.is_some())
        {
            link.set_credentials(Presented {
                kind: link.kind,
                listener: Arc::clone(&self.listener),
                certificate: self.certificate.clone(),
                scram: scram.cloned(),
            });
        }
    }

    /// Adds this client to the record of refusals.
    pub(crate) fn refuse(&self, stage: Stage, reason: &str) {
        let has_login = self.principal != Principal::default();
        let attempt = Attempt {
            stage,
            listener: self.listener.to_string(),
            address: self.address.ip().to_string(),
            principal: if has_login {
                self.principal.to_string()
            } else {
                String::new()
            },
            node: None,
            reason: reason.to_owned(),
        };
        refusals().add(attempt, Duration::ZERO, Instant::now());
    }

    /// Whether the listener has SASL, and the client has never authenticated.
    pub(crate) fn must_log_in(&self) -> bool {
        let login = self.login.as_ref();
        login.is_some_and(|login| !login.has_session())
    }

    /// Whether the client has yet to finish its first authentication, or a re-authentication.
    pub(crate) fn is_logging_in(&self) -> bool {
        self.login.as_ref().is_some_and(|login| !login.is_idle())
    }

    /// The largest frame that is accepted now; `after_login` is the limit without a pending login.
    pub(crate) fn frame_bytes_max(&self, after_login: usize) -> usize {
        let login = self.login.as_ref().filter(|login| !login.has_session());
        login.map_or(after_login, |login| {
            login.sasl().frame_bytes_max.min(after_login)
        })
    }

    /// Whether the next frame is a bare SASL token.
    pub(crate) fn awaits_raw_token(&self) -> bool {
        self.login
            .as_ref()
            .is_some_and(|login| login.awaits_raw_token())
    }
}

/// What a client reports about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClientInfo {
    /// The client id in the header of the last request.
    pub(crate) client_id: Option<String>,
    /// The name and the version of the client software, from ApiVersions.
    pub(crate) software: Option<(String, String)>,
}

/// The text is one short line, whatever the client sent.
impl std::fmt::Display for ClientInfo {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.client_id {
            Some(id) => write!(f, "client id {}", quote(id))?,
            None => f.write_str("no client id")?,
        }
        match &self.software {
            Some((name, version)) => write!(f, ", {} {}", quote(name), quote(version)),
            None => Ok(()),
        }
    }
}

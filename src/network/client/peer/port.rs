//! Finds out what listens at an address that an operator gave, after a request to it failed.

use std::time::Duration;

use kraftd_common::reason::{CallStep, PortSymptom};
use kraftd_core::types::{OneLine, quote};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout, timeout_at};

use super::connection::Connection;
use super::errors::PeerError;
use super::shared::{PeerSettings, protocol_with};
use super::{dial, resolver};
use crate::client::Outgoing;
use kraftd_config::HostPort;
use kraftd_security::transport::{Stream, TlsFailure};

/// How many listeners of controllers a message names.
const SHOWN_LISTENERS_MAX: usize = 10;
const BROKER_PORT_ERROR: &str = "this is the listener of a broker, not of a controller";
const CONTROLLER_PORT_HINT: &str = "pass the address of a listener in controller.listener.names";

/// What listens on a port.
#[derive(Debug)]
pub struct Port {
    pub has_tls: bool,
    pub service: Service,
}

/// The protocol of a port, inside TLS if it has that.
#[derive(Debug)]
pub enum Service {
    Broker,
    /// A controller, with its SASL mechanisms; none if it needs no authentication.
    Controller(Vec<String>),
    Http,
    Unknown,
}

/// Why a controller could not be queried.
#[derive(Debug)]
pub struct Unusable {
    /// The error message for the operator, without the address.
    pub text: String,
    /// The port does not fit the settings, so another attempt is useless.
    pub is_wrong_port: bool,
    /// One side has rejected the other's certificate or credentials.
    pub is_rejection: bool,
    pub step: CallStep,
    pub symptom: Option<PortSymptom>,
}

/// Connects to the controller at `to` and runs `work`.
///
/// # Errors
/// What listens there, if it is no controller with these settings; else the step that failed.
pub async fn visit<T, F: Future<Output = Result<T, PeerError>>>(
    settings: &PeerSettings,
    to: &HostPort,
    work: impl FnOnce(Connection) -> F,
) -> Result<T, Unusable> {
    let limit = settings.request_timeout;
    let outgoing = &settings.outgoing.current();

    // The step that hangs has to fail before a caller ends the whole visit at `limit`.
    let opening = PeerSettings {
        request_timeout: limit - limit / 10,
        ..settings.clone()
    };
    let deadline = Instant::now() + opening.request_timeout;
    let result = match Connection::open(&opening, to).await {
        Ok(connection) if connection.is_controller() => work(connection.with_timeout(limit)).await,
        Ok(broker) => {
            return Err(Unusable {
                text: broker_port_message(broker, limit / 4).await,
                is_wrong_port: true,
                is_rejection: false,
                step: CallStep::Identity,
                symptom: None,
            });
        }
        // A timeout is reported as a failed request, since it proves no TLS or SASL problem.
        Err(error) if error.is_unserved => Err(error.at(CallStep::Request)),
        Err(error) => Err(error),
    };
    let error = match result {
        Ok(value) => return Ok(value),
        Err(error) => error,
    };

    // If the attempt has timed out, probing the port would only time out as well.
    let port = if Instant::now() < deadline {
        Port::examine(to, outgoing, limit).await
    } else {
        None
    };

    let mismatch = port.and_then(|port| port.mismatch(outgoing));
    Err(Unusable {
        symptom: error.symptom(),
        is_wrong_port: mismatch.is_some(),
        is_rejection: error.is_rejection,
        step: mismatch.as_ref().map_or(error.step, |_| CallStep::Login),
        text: mismatch.unwrap_or_else(|| message_with_fix(error, outgoing)),
    })
}

/// Adds the fix for rejected credentials or a rejected certificate, at the side that must act.
fn message_with_fix(error: PeerError, own: &Outgoing) -> String {
    if error.is_of_server_certificate() {
        return error.with_fix_at_server().text;
    }
    if !error.is_rejection {
        return error.text;
    }

    let names = &own.names;
    let configs = match error.tls_failure {
        Some(TlsFailure::ServerNotTrusted) => {
            return format!(
                "{error}; check ssl.truststore.* in {}, and that the server sends the right \
                 certificate chain",
                names.reject()
            );
        }
        Some(TlsFailure::ClientCertificateRejected) => "ssl.keystore.*",
        Some(_) => "ssl.*",
        None if own.tls.is_none() => {
            return format!("{error}; check {}", names.reject_credentials());
        }
        None if own.login.is_none() => "ssl.*",
        None if let Some(section) = &names.jaas_section => &format!("{section}, and ssl.*"),
        None => "sasl.jaas.config and ssl.*",
    };
    format!("{error}; check {configs} in {}", names.reject())
}

/// Why a request to the broker at `to` has failed with `error`, and what to do.
pub async fn explain_broker(settings: &PeerSettings, to: &HostPort, error: PeerError) -> String {
    // The port does not respond, so probing it would only time out as well.
    if error.is_unserved {
        return error.text;
    }

    let limit = settings.request_timeout;
    let outgoing = &settings.outgoing.current();
    let mismatch = async {
        let port = Port::examine(to, outgoing, limit).await?;
        match port.service {
            Service::Broker => {}
            Service::Unknown => return port.mismatch(outgoing),
            Service::Http => {
                return Some("this port speaks HTTP: pass the address of a broker".into());
            }
            Service::Controller(_) => {
                return Some("this is a controller: pass it with --bootstrap-controller".into());
            }
        }

        let without_login = Outgoing {
            tls: if port.has_tls {
                outgoing.tls.clone()
            } else {
                None
            },
            login: None,
            names: outgoing.names.clone(),
        };
        let anonymous = PeerSettings {
            outgoing: without_login.into(),
            ..settings.clone()
        };
        let connection = Connection::open(&anonymous, to).await.ok()?;
        port.security_mismatch(outgoing, &connection.mechanisms(outgoing).await.ok()?)
    };

    let mismatch = timeout(limit, mismatch).await.ok().flatten();
    mismatch.unwrap_or_else(|| message_with_fix(error, outgoing))
}

fn mismatch_message(own: &Outgoing, what: &str, setting: &str) -> String {
    format!("this port {what}: set {setting} in {}", own.names.reject())
}

/// The message for a broker's port, which names the controllers if it can. A broker forwards
/// DescribeQuorum to the leader, which lists the voters.
async fn broker_port_message(mut broker: Connection, limit: Duration) -> String {
    let quorum = timeout(limit, broker.describe_quorum()).await;
    let nodes = quorum.into_iter().flatten().flat_map(|report| report.nodes);
    let endpoints = nodes.flat_map(|node| node.endpoints);
    let listeners =
        endpoints.map(|(name, host, port)| format!("{name}://{}", HostPort { host, port }));
    match Vec::from_iter(listeners.take(SHOWN_LISTENERS_MAX)).join(",") {
        list if list.is_empty() => format!("{BROKER_PORT_ERROR}: {CONTROLLER_PORT_HINT}"),
        list => format!(
            "{BROKER_PORT_ERROR}: its controllers are at {}",
            OneLine(&list)
        ),
    }
}

impl Port {
    /// Tries the TLS of `own` if it has one, then Kafka's protocol without it, then the start of a
    /// TLS handshake. Sends no password. `None` if nothing is recognized within `limit`.
    pub async fn examine(to: &HostPort, own: &Outgoing, limit: Duration) -> Option<Self> {
        let deadline = Instant::now() + limit;
        let examined = async {
            let resolver = resolver::system();
            let addresses = resolver.addresses((&to.host, to.port), limit);
            let addresses = addresses.await.ok()?;
            let connect = || dial::connect(&addresses, deadline);
            if let Some(tls) = &own.tls
                && let Ok(stream) = tls.connect(connect().await.ok()?, &to.host).await
            {
                return Some((true, detect_service(stream, own, limit).await));
            }

            match detect_service(Stream::Plain(connect().await.ok()?), own, limit).await {
                Service::Unknown => {
                    let has_tls = speaks_tls(connect().await.ok()?).await;
                    has_tls.then_some((true, Service::Unknown))
                }
                service => Some((false, service)),
            }
        };

        let (has_tls, service) = timeout_at(deadline, examined).await.ok()??;
        Some(Self { has_tls, service })
    }

    /// Why a client with these settings cannot use the port, and what to do.
    fn mismatch(&self, own: &Outgoing) -> Option<String> {
        match &self.service {
            Service::Controller(offered) => self.security_mismatch(own, offered),
            Service::Broker => Some(format!("{BROKER_PORT_ERROR}: {CONTROLLER_PORT_HINT}")),
            Service::Http => Some(format!("this port speaks HTTP: {CONTROLLER_PORT_HINT}")),
            Service::Unknown if own.tls.is_some() => None,
            Service::Unknown => {
                let fix = own.names.protocol("SSL or SASL_SSL");
                Some(mismatch_message(own, "speaks TLS", &fix))
            }
        }
    }

    /// Why the client's TLS or SASL config does not fit a Kafka listener with the SASL mechanisms
    /// `offered`, and what to change. `None` if the config fits.
    fn security_mismatch(&self, own: &Outgoing, offered: &[String]) -> Option<String> {
        let protocol = protocol_with(self.has_tls, !offered.is_empty());
        let mut fix = own.names.protocol(protocol.name());
        let names = quote(&offered.join(" or "));

        let problem = match &own.login {
            _ if own.tls.is_some() && !self.has_tls => "does not speak TLS".to_owned(),
            None if offered.is_empty() => return None,
            None => format!("requires SASL authentication with {names}"),
            Some(_) if offered.is_empty() => "does not use SASL".to_owned(),
            Some(login) if offered.iter().any(|name| name == login.mechanism()) => return None,
            Some(login) => {
                fix = own.names.mechanism(&names);
                format!("does not offer {}", login.mechanism())
            }
        };
        Some(mismatch_message(own, &problem, &fix))
    }
}

/// Finds out what serves a port. Every Kafka listener responds to ApiVersions and SaslHandshake
/// before authentication.
async fn detect_service(stream: Stream, own: &Outgoing, limit: Duration) -> Service {
    let deadline = Instant::now() + limit;
    let mut connection = Connection::over(stream, "kraftd".to_owned(), limit, deadline);
    match connection.agree_on_versions(deadline).await {
        Ok(()) if connection.is_controller() => {
            let offered = connection.mechanisms(own).await;
            offered.map_or(Service::Unknown, Service::Controller)
        }
        Ok(()) => Service::Broker,
        Err(_) if connection.unread().starts_with(b"HTTP/") => Service::Http,
        Err(_) => Service::Unknown,
    }
}

/// Whether the response to the shortest ClientHello (RFC 5246) is a ServerHello or an alert.
async fn speaks_tls(mut tcp: TcpStream) -> bool {
    const HELLO_HEADERS: [u8; 11] = [22, 3, 1, 0, 45, 1, 0, 0, 41, 3, 3];
    const HELLO_RANDOM: [u8; 32] = [0; 32];
    /// The end of the ClientHello: no session, one cipher suite, no compression.
    const HELLO_TAIL: [u8; 7] = [0, 0, 2, 0xc0, 0x2f, 1, 0];

    let hello = [&HELLO_HEADERS[..], &HELLO_RANDOM, &HELLO_TAIL].concat();
    let mut start = [0; 2];
    tcp.write_all(&hello).await.is_ok()
        && tcp.read_exact(&mut start).await.is_ok()
        && matches!(start, [21 | 22, 3])
}

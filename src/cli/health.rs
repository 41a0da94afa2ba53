//! `kraftd health`: the readiness of a node as an exit code, for images without an HTTP client.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use clap::Args;
use kraftd_common::FailureKind;
use kraftd_config::Scope;
use kraftd_config::client::ConfigPlace;
use kraftd_core::keys::HTTP_LISTENER;
use kraftd_core::types::OneLine;
use kraftd_network::client::peer::{Outgoing, Port, Service};
use kraftd_security::transport::http::HttpError;
use kraftd_security::transport::{Tls, TlsFailure};

use super::{container, credentials, network, observe, path, report};
use crate::inspection::http::Probe;
use crate::runtime::clock::Clock;

/// After a failed health check, the time limit for finding out which protocol the port speaks. That
/// step is skipped if the health check itself took longer than this.
const PORT_PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Arguments of `health`.
#[derive(Debug, Args)]
pub(super) struct HealthArgs {
    /// The node's kraftd.http.listener; by default KAFKA_KRAFTD_HTTP_LISTENER, or 127.0.0.1:9404.
    #[arg(long, value_name = "HOST:PORT")]
    http: Option<String>,
    /// Check liveness instead of readiness; this needs no quorum.
    #[arg(long)]
    live: bool,
    /// A client config file with the ssl.* configs for HTTPS.
    #[arg(long, value_name = "FILE")]
    #[arg(value_parser = path::parser())]
    command_config: Option<PathBuf>,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

/// Exits with 0 if the check passes, with 1 if it fails, and with 3 without a response.
pub(super) fn run(args: &HealthArgs) -> anyhow::Result<ExitCode> {
    let check = if args.live { "live" } else { "ready" };
    let body = request_health(args, check)?;
    let has_passed = body[check] == true;

    let line = if args.json {
        format!("{body}\n")
    } else if has_passed {
        format!("{check}\n")
    } else {
        let reason = OneLine(body["reason"].as_str().unwrap_or_default());
        format!("not {check}: {reason}\n")
    };
    Ok(report::print_result(u8::from(!has_passed), line))
}

fn request_health(args: &HealthArgs, check: &str) -> anyhow::Result<serde_json::Value> {
    let (settings, _) =
        kraftd_config::read_texts(args.command_config.as_deref(), &[]).map_err(|findings| {
            let lines = Vec::from_iter(findings.iter().map(ToString::to_string));
            anyhow!(lines.join("\n"))
        })?;

    let variable = container::property_from_env(HTTP_LISTENER);
    let (source, listener) = match (&args.http, &variable) {
        (None, Some(listener)) => ("KAFKA_KRAFTD_HTTP_LISTENER", listener.as_str()),
        (http, _) => (
            "--http",
            http.as_deref().unwrap_or(observe::DEFAULT_HTTP_ADDRESS),
        ),
    };
    let (address, is_https) = Probe::address(listener).with_context(|| {
        format!("{source}: '{listener}' is not [http://|https://]HOST:PORT, such as [::1]:9404")
    })?;
    let probe = Probe::new(listener, &format!("/{check}z"), settings.clone())?;

    let clock = Clock::start();
    let error = match probe.send() {
        Ok(body) => return Ok(body),
        Err(error) => error,
    };

    // If the health check has already waited this long, probing the port would only delay the
    // error.
    let is_silent = Duration::from_millis(clock.now().instant.0) > PORT_PROBE_TIMEOUT;
    let tls = is_https.then(|| Tls::client(&Scope::of(settings)).ok());
    let tls = tls.flatten();
    let own = Outgoing {
        tls,
        ..Outgoing::default()
    };
    let examine = Port::examine(&address, &own, PORT_PROBE_TIMEOUT);
    let port = (!is_silent).then(|| network::block_on(examine).ok().flatten());

    let message = match port
        .flatten()
        .and_then(|port| diagnose_wrong_port(&port, is_https))
    {
        Some((what, remedy)) => format!("{address}: {what}: set {source} to {remedy}"),
        None => format!("{error:#}; {}", fix_for(&error)),
    };
    Err(FailureKind::Unreachable.with(message).into())
}

/// The advice for a failed health check, when the port is not known to be of the wrong kind.
fn fix_for(error: &anyhow::Error) -> String {
    let http_error = error.downcast_ref::<HttpError>();
    let failure = http_error.and_then(HttpError::tls_failure);
    if let Some(fix) = failure.and_then(TlsFailure::fix_at_server) {
        return fix.to_owned();
    }

    match failure {
        Some(TlsFailure::ServerNotTrusted) => {
            let source = credentials::sources().command_config;
            let place = source.map(ConfigPlace::Source).unwrap_or_default();
            format!("check ssl.truststore.* in {place}")
        }
        _ => {
            format!("check that the node is running, and that this address is its {HTTP_LISTENER}")
        }
    }
}

/// What kind of port has responded, if that explains the failure, and the right address.
fn diagnose_wrong_port(port: &Port, is_https: bool) -> Option<(&'static str, &'static str)> {
    const HTTP: &str = "the kraftd.http.listener of a controller or observer";
    Some(match (&port.service, port.has_tls, is_https) {
        (Service::Broker, ..) => ("this is the listener of a broker", HTTP),
        (Service::Controller(_), ..) => ("this is the Kafka listener of a controller", HTTP),
        (_, true, false) => (
            "this port speaks TLS",
            "https://HOST:PORT, with the port of kraftd.http.listener",
        ),
        (_, false, true) => ("this port does not speak TLS", "http://HOST:PORT"),
        _ => return None,
    })
}

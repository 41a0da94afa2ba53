//! `kraftd health`: the readiness of a node as an exit code, for images without an HTTP client.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use super::{container, observe, remote, report};
use crate::config;
use crate::http::Probe;
use crate::runtime::HTTP_KEY;
use crate::runtime::observer::Failure;
use crate::types::OneLine;

/// Arguments of `health`.
#[derive(Debug, Args)]
pub(super) struct HealthArgs {
    /// The node's kraftd.http.listener; by default KAFKA_KRAFTD_HTTP_LISTENER, or 127.0.0.1:9404.
    #[arg(long, value_name = "HOST:PORT")]
    http: Option<String>,
    /// Only check that the process works, with or without a quorum.
    #[arg(long)]
    live: bool,
    /// A client's properties file with the ssl.* keys for HTTPS.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

/// Exits with 0 if the check passes, with 1 if it fails, and with 3 without a response.
pub(super) fn run(args: &HealthArgs) -> ExitCode {
    let check = if args.live { "live" } else { "ready" };
    let body = match request(args, check) {
        Ok(body) => body,
        Err(failure) => return remote::fail(failure),
    };
    let has_passed = body[check] == true;
    let line = match has_passed {
        _ if args.json => format!("{body}\n"),
        true => format!("{check}\n"),
        false => format!(
            "not {check}: {}\n",
            OneLine(body["reason"].as_str().unwrap_or_default())
        ),
    };
    report::print_found(ExitCode::from(u8::from(!has_passed)), line.as_bytes())
}

fn request(args: &HealthArgs, check: &str) -> Result<serde_json::Value, Failure> {
    let settings = config::read_texts(args.command_config.as_deref(), &[]).map_err(|findings| {
        findings
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join("\n")
    })?;
    let listener = args
        .http
        .clone()
        .or_else(|| container::settings().remove(HTTP_KEY));
    let listener = listener.as_deref().unwrap_or(observe::HTTP_DEFAULT);
    Probe::new(listener, &format!("/{check}z"), settings)?
        .send()
        .map_err(|why| {
            Failure::Unreachable(format!(
                "{why}; check that the node runs with this {HTTP_KEY}"
            ))
        })
}

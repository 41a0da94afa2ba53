//! `kraftd observe`: follows the metadata log of a running cluster.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use kraftd_common::{Failure, FailureKind};
use kraftd_network::client::brokers::BROKER_TIMEOUT;

use super::addresses::FetchArgs;
use super::ignore::IgnoreArgs;
use super::remote::{self, Remote};
use super::usage::{LogArgs, key_and_value};
use super::{logging, path};
use crate::inspection::source::past::At;
use crate::inspection::source::point::parse_after;
use crate::runtime::observer::{Entrance, Follow, Observer};
use crate::runtime::{self, ClientOptions};

pub(super) const DEFAULT_HTTP_ADDRESS: &str = "127.0.0.1:9404";

/// Arguments of `observe`.
#[derive(Debug, Args)]
#[command(
    override_usage = "kraftd observe --bootstrap-controller HOST:PORT [OPTIONS]
       kraftd observe --bootstrap-server HOST:PORT [OPTIONS]
       kraftd observe FILE [OPTIONS]
       kraftd observe --source DIR [FILE] [OPTIONS]"
)]
pub(super) struct ObserveArgs {
    /// The server.properties of a broker or controller, for the addresses of the controllers and
    /// for TLS and SASL. Its node.id and its directories are not used.
    #[arg(value_name = "FILE", required_unless_present_any = ["address", "source"])]
    #[arg(conflicts_with = "command_config")]
    #[arg(value_parser = path::parser())]
    file: Option<PathBuf>,
    #[command(flatten)]
    fetch: FetchArgs,
    /// Read the log directory of a running broker or controller, without connecting to the cluster.
    #[arg(long, value_name = "DIR", conflicts_with = "address")]
    #[arg(value_parser = path::parser())]
    source: Option<PathBuf>,
    /// Compare each decision of the active controller with what kraftd would decide with the
    /// configs in FILE. The observer logs the differences, and counts them in its metrics.
    #[arg(long)]
    rehearse: bool,
    /// Keep the observer's copy of the metadata here. The default is a temporary directory.
    #[arg(long, value_name = "DIR")]
    #[arg(value_parser = path::parser())]
    dir: Option<PathBuf>,
    /// The address of the status page, metrics and API, or off. The default is 127.0.0.1:9404.
    #[arg(long, value_name = "HOST:PORT")]
    http: Option<String>,
    /// Print each change as a JSON line. The output resumes where the last run with the same --dir
    /// ended, or else starts now.
    #[arg(long)]
    follow: bool,
    /// Print the changes after this offset, time or age (1h); -1 for all.
    #[arg(
        long,
        value_name = "POINT",
        requires = "follow",
        allow_hyphen_values = true
    )]
    #[arg(value_parser = parse_after)]
    from: Option<At>,
    /// Print passwords, SCRAM credentials and delegation tokens. HTTP never shows them.
    #[arg(long, requires = "follow")]
    show_secrets: bool,
    /// The brokers' static min.insync.replicas, if the cluster has no dynamic default.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    min_isr: Option<u16>,
    #[command(flatten)]
    ignore: IgnoreArgs,
    /// Override a property of server.properties; may be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = key_and_value)]
    overrides: Vec<String>,
    #[command(flatten)]
    logs: LogArgs,
}

/// Observes until a signal stops it.
pub(super) fn run(args: &ObserveArgs) -> anyhow::Result<ExitCode> {
    let _levels = logging::start(&args.logs, None)?;
    let remote = &Remote::new(&args.fetch);
    let is_awaited = remote.awaits_broker();

    let mut overrides = Vec::new();
    overrides.extend(args.min_isr.map(|n| format!("min.insync.replicas={n}")));
    overrides.extend(args.ignore.line());
    overrides.extend_from_slice(&args.overrides);

    let client_with = |is_offline| {
        remote.client_with(ClientOptions {
            file: args.file.as_deref(),
            overrides: &overrides,
            is_offline,
            may_wait: true,
            http: args.http.as_deref(),
            default_http: (args.http.as_deref() != Some("off")).then_some(DEFAULT_HTTP_ADDRESS),
            ..ClientOptions::default()
        })
    };
    // If the controllers are hidden from this principal, the observer starts without their
    // addresses.
    let (client, why_hidden) = match client_with(args.source.is_some()) {
        Err(failure) if failure.kind == FailureKind::Hidden => (client_with(true)?, Some(failure)),
        result => (result?, None),
    };
    for warning in &client.warnings {
        tracing::warn!("{warning}");
    }

    let temporary;
    let dir = match &args.dir {
        Some(dir) => dir,
        None => {
            temporary = remote::temporary_dir()?;
            temporary.path()
        }
    };
    let observer = Observer {
        client,
        brokers: remote
            .names_brokers()
            .then(|| broker_access(remote, is_awaited, why_hidden))
            .transpose()?,
        dir: dir.to_path_buf(),
        cluster_id: if is_awaited {
            args.fetch.cluster_id.clone()
        } else {
            remote.cluster_id()?
        },
        follow: args
            .follow
            .then(|| Follow::new(args.from, args.show_secrets)),
        source: args.source.clone(),
        rehearse: args
            .rehearse
            .then(|| runtime::read_controller_settings(args.file.as_deref()))
            .transpose()?,
        copies_once: false,
        wants_history: true,
    };

    let what = if args.follow {
        "--follow"
    } else {
        "This observer"
    };
    observer
        .run()
        .map_err(|failure| remote.explain_missing_log(what, failure))?;
    tracing::info!("kraftd stopped");
    Ok(ExitCode::SUCCESS)
}

/// How the observer reaches the brokers. `is_awaited` means that none has responded yet.
fn broker_access(
    remote: &Remote,
    is_awaited: bool,
    why_hidden: Option<Failure>,
) -> Result<Entrance, Failure> {
    let brokers = if is_awaited { None } else { remote.brokers()? };
    let mut client = remote.broker_client()?;
    if !client.has_timeout {
        client.settings.request_timeout = BROKER_TIMEOUT;
    }

    Ok(Entrance {
        client,
        addresses: brokers
            .map(|known| known.addresses.clone())
            .unwrap_or_default(),
        min_isr: brokers.and_then(|known| known.min_isr),
        is_awaited,
        has_named_controllers: remote.names_controllers(),
        why_hidden,
    })
}

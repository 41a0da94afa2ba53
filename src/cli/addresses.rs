//! The options that name a cluster or its files. `Remote` connects to that cluster, or reads those
//! files.

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};

use super::path;

/// How to reach a cluster.
#[derive(Clone, Debug, Default, Args)]
#[command(group(ArgGroup::new("address").multiple(true)))]
pub(super) struct RemoteArgs {
    /// Controllers of a running cluster, separated by commas.
    #[arg(long, value_name = "HOST:PORT", group = "address")]
    pub(super) bootstrap_controller: Option<String>,
    /// Brokers, separated by commas, used to find the controllers. If the controllers are not
    /// accessible, most commands use the brokers' metadata.
    #[arg(long, value_name = "HOST:PORT", group = "address")]
    pub(super) bootstrap_server: Option<String>,
    /// A client config file with security.protocol, ssl.*, sasl.* and timeouts.
    #[arg(long, value_name = "FILE", requires = "address")]
    #[arg(value_parser = path::parser())]
    pub(super) command_config: Option<PathBuf>,
    /// A second client config file (not a server.properties), if brokers need another security
    /// protocol or other credentials than controllers.
    #[arg(long, value_name = "FILE", requires = "bootstrap_server")]
    #[arg(value_parser = path::parser())]
    pub(super) broker_config: Option<PathBuf>,
    /// Use these saved connection options; see `kraftd profile`.
    #[arg(long, value_name = "NAME", requires = "address")]
    profile: Option<String>,
}

impl RemoteArgs {
    pub(super) const fn is_given(&self) -> bool {
        self.bootstrap_controller.is_some() || self.bootstrap_server.is_some()
    }
}

/// How to fetch the log of a cluster.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct FetchArgs {
    #[command(flatten)]
    pub(super) remote: RemoteArgs,
    /// The cluster id. Without --bootstrap-server, looking it up needs ALTER on the cluster and
    /// metadata.version 3.7.
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    pub(super) cluster_id: Option<String>,
}

/// Files or a running cluster.
#[derive(Clone, Debug, Args)]
pub(super) struct SourceArgs {
    /// A backup, or the log directory of a controller, broker or observer.
    #[arg(value_name = "SOURCE", required_unless_present = "address")]
    #[arg(conflicts_with = "address", value_parser = path::parser())]
    source: Option<PathBuf>,
    #[command(flatten)]
    pub(super) fetch: FetchArgs,
}

impl SourceArgs {
    pub(super) fn path(&self) -> Option<&Path> {
        self.source.as_deref()
    }
}

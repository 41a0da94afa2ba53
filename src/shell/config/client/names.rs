//! The names by which a user knows the parts of a client config, for the advice in an error of a
//! connection.

use std::fmt;
use std::path::PathBuf;

use kraftd_core::keys::BROKER_CLIENT_CONFIG;

use crate::config::scope::{CLIENT_MECHANISM, CONTROLLER_MECHANISM};

/// How the user has named the client config. It is displayed after "set PROPERTY in".
#[derive(Clone, Debug, Default)]
pub enum ConfigPlace {
    #[default]
    CommandConfig,
    /// `--command-config` for the controllers, while the brokers accept the same file.
    SharedCommandConfig,
    BrokerConfig,
    /// `kraftd.broker.client.config`.
    BrokerClientConfig,
    /// The argument FILE of `observe`.
    Argument(PathBuf),
}

impl fmt::Display for ConfigPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CommandConfig => f.write_str("--command-config"),
            Self::SharedCommandConfig => f.write_str(
                "a new --command-config, and pass the current file, which the brokers accept, as \
                 --broker-config",
            ),
            Self::BrokerConfig => f.write_str("--broker-config"),
            Self::BrokerClientConfig => f.write_str(BROKER_CLIENT_CONFIG),
            Self::Argument(path) => write!(f, "{}", path.display()),
        }
    }
}

/// A node's `server.properties` can serve as a client config, and has other properties for the
/// security protocol and the SASL mechanism.
#[derive(Clone, Debug, Default)]
pub struct ClientNames {
    pub place: ConfigPlace,
    /// The listener whose entry in `listener.security.protocol.map` selects the protocol.
    pub(super) listener: Option<String>,
    pub(super) has_controller_mechanism: bool,
}

impl ClientNames {
    /// The property that selects this security protocol.
    #[must_use]
    pub fn protocol(&self, protocol: &str) -> String {
        match &self.listener {
            Some(listener) => format!("listener.security.protocol.map={listener}:{protocol}"),
            None => format!("security.protocol={protocol}"),
        }
    }

    /// The property that selects this SASL mechanism.
    #[must_use]
    pub fn mechanism(&self, mechanism: &str) -> String {
        if self.has_controller_mechanism {
            format!("{CONTROLLER_MECHANISM}={mechanism}")
        } else {
            format!("{CLIENT_MECHANISM}={mechanism}")
        }
    }
}

//! The names by which a user knows the parts of a client config, for the advice in an error of a
//! connection.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kraftd_core::keys::BROKER_CLIENT_CONFIG;

use crate::scope::{CLIENT_MECHANISM, CONTROLLER_MECHANISM};

/// The flag, environment variable or profile that has named a command's client config.
#[derive(Debug)]
pub enum NamedBy {
    Flag(String),
    Variable(String),
    Profile(String),
}

/// The file from which a command has its client config.
#[derive(Debug)]
pub struct ConfigSource {
    pub file: PathBuf,
    pub named_by: NamedBy,
    is_rejected: AtomicBool,
}

impl ConfigSource {
    #[must_use]
    pub const fn new(file: PathBuf, named_by: NamedBy) -> Self {
        Self {
            file,
            named_by,
            is_rejected: AtomicBool::new(false),
        }
    }

    /// Whether a message has asked the user to correct this file.
    pub fn is_rejected(&self) -> bool {
        self.is_rejected.load(Ordering::Relaxed)
    }
}

impl fmt::Display for ConfigSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = self.file.display();
        match &self.named_by {
            NamedBy::Flag(flag) => write!(f, "{flag} {file}"),
            NamedBy::Variable(name) => write!(f, "{file} ({name})"),
            NamedBy::Profile(name) => write!(f, "the profile {name} ({file})"),
        }
    }
}

/// Where the user corrects the client config. It is displayed after "set PROPERTY in".
#[derive(Clone, Debug, Default)]
pub enum ConfigPlace {
    /// The command has no client config yet.
    #[default]
    NewCommandConfig,
    /// The command has no client config yet, and one for the brokers must not affect the
    /// controllers.
    NewBrokerConfig,
    Source(Arc<ConfigSource>),
    /// The controllers get a file that the brokers accept, and that must therefore stay as it is.
    AcceptedByBrokers(Arc<ConfigSource>),
    /// The brokers get the file of the controllers, for want of their own.
    MeantForControllers(Arc<ConfigSource>),
    /// `kraftd.broker.client.config`.
    BrokerClientConfig,
    /// A file that is an argument of the command, such as a node's `server.properties`.
    Argument(PathBuf),
}

impl fmt::Display for ConfigPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NewCommandConfig => f.write_str("--command-config"),
            Self::NewBrokerConfig => f.write_str("--broker-config"),
            Self::Source(source) => source.fmt(f),
            Self::AcceptedByBrokers(source) => write!(
                f,
                "a new --command-config, and pass the current file, which the brokers accept, as \
                 --broker-config; the current file is that of {source}"
            ),
            Self::MeantForControllers(source) => write!(
                f,
                "{source}, or in a new --broker-config if the brokers need another client config \
                 than the controllers"
            ),
            Self::BrokerClientConfig => f.write_str(BROKER_CLIENT_CONFIG),
            Self::Argument(path) => write!(f, "{}", path.display()),
        }
    }
}

/// The file and the property names that an error message tells the user to correct. They vary,
/// because a node's `server.properties` can serve as a client config, and has other properties for
/// the security protocol and the SASL mechanism.
#[derive(Clone, Debug, Default)]
pub struct ClientNames {
    pub(super) place: ConfigPlace,
    /// The section of a JAAS file that has the SASL credentials, if the client config has none.
    pub jaas_section: Option<String>,
    /// The listener whose entry in `listener.security.protocol.map` selects the protocol.
    pub(super) listener: Option<String>,
    pub(super) has_controller_mechanism: bool,
}

impl ClientNames {
    /// Records that the client config does not work, and returns its place for the message.
    pub fn reject(&self) -> &ConfigPlace {
        if let ConfigPlace::Source(source) = &self.place {
            source.is_rejected.store(true, Ordering::Relaxed);
        }
        &self.place
    }

    /// Like [`Self::reject`], if the SASL credentials do not work. Returns what to check.
    pub fn reject_credentials(&self) -> String {
        let in_client_config = || format!("sasl.jaas.config in {}", self.reject());
        self.jaas_section.clone().unwrap_or_else(in_client_config)
    }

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

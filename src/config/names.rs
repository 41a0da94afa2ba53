//! The names of the configs that several checks, clients and `kraftd move` refer to.

pub const ROLES: &str = "process.roles";
pub const AUTHORIZER: &str = "authorizer.class.name";

pub const VOTERS: &str = "controller.quorum.voters";
pub const SERVERS: &str = "controller.quorum.bootstrap.servers";
pub(crate) const AUTO_JOIN: &str = "controller.quorum.auto.join.enable";

pub(crate) const LISTENERS: &str = "listeners";
pub(crate) const ADVERTISED: &str = "advertised.listeners";
pub(crate) const EARLY_START: &str = "early.start.listeners";
pub(crate) const CONTROLLER_NAMES: &str = "controller.listener.names";
pub(crate) const PROTOCOL_MAP: &str = "listener.security.protocol.map";
pub(crate) const INTER_BROKER: &str = "inter.broker.listener.name";
pub(crate) const INTER_BROKER_PROTOCOL: &str = "security.inter.broker.protocol";

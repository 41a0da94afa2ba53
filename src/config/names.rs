//! The names of the configs that several checks, clients and `kraftd move` refer to.

pub const ROLES: &str = "process.roles";
pub const AUTHORIZER: &str = "authorizer.class.name";

pub const VOTERS: &str = "controller.quorum.voters";
pub const SERVERS: &str = "controller.quorum.bootstrap.servers";
pub(super) const AUTO_JOIN: &str = "controller.quorum.auto.join.enable";

pub(super) const LISTENERS: &str = "listeners";
pub(super) const ADVERTISED: &str = "advertised.listeners";
pub(super) const EARLY_START: &str = "early.start.listeners";
pub(super) const CONTROLLER_NAMES: &str = "controller.listener.names";
pub(super) const PROTOCOL_MAP: &str = "listener.security.protocol.map";
pub(super) const INTER_BROKER: &str = "inter.broker.listener.name";
pub(super) const INTER_BROKER_PROTOCOL: &str = "security.inter.broker.protocol";

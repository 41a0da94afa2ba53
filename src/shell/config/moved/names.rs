//! The keys that a move reads or changes.

pub(super) use crate::config::providers::PROVIDERS;
pub(super) use crate::config::review::{CONTROLLER_NAMES, LISTENERS};

pub const ROLES: &str = "process.roles";
pub const VOTERS: &str = "controller.quorum.voters";
pub const SERVERS: &str = "controller.quorum.bootstrap.servers";
pub const AUTHORIZER: &str = "authorizer.class.name";
pub(super) const ADVERTISED: &str = "advertised.listeners";
pub(super) const EARLY: &str = "early.start.listeners";
pub(super) const AUTO_JOIN: &str = "controller.quorum.auto.join.enable";

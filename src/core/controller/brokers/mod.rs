//! Brokers and controllers: registration, heartbeats, fencing and shutdown.

pub mod crash_signals;
pub(super) mod handover;
pub(super) mod heartbeat;
pub mod late_brokers;
pub(super) mod producer_ids;
pub(super) mod register_broker;
pub mod register_controller;
mod registration;
pub(super) mod rejection_log;
pub(crate) mod sessions;
#[cfg(test)]
mod tests;
pub(super) mod unregister;

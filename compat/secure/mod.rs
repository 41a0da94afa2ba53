//! Quorums, brokers and tools on secure listeners: SSL, SASL and an authorizer.
//!
//! By default a selection runs; `COMPAT=full` runs every
//! protocol and store in every mixture of controllers, and with an older broker.

mod advice;
mod cases;
mod mistakes;
mod node;
mod outgoing;
mod quorums;
mod refused;
mod refused_commands;
mod replaced;
mod restart;
mod rights;
mod rotation;
mod sessions;

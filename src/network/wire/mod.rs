//! The Kafka protocol without IO: from bytes to requests, and from responses to bytes.
//!
//! `kafka-protocol` decodes only bodies whose shape was checked, so invalid input cannot allocate
//! memory for false counts or panic. It closes the connection with one counted warning.
//!
//! A new API needs a shape in `shapes`, a rejection in `rejections`, a row in `api_table`, a
//! name in `responses`, and a row in `protocol-tests/growth/`.

mod acls;
pub(crate) mod api_table;
pub(crate) mod batch_header;
pub(crate) mod call;
pub(crate) mod check;
pub(crate) mod envelope;
pub(crate) mod frame;
pub mod fuzz;
pub(crate) mod hosts;
pub(crate) mod log_ends;
#[cfg(test)]
mod manual;
pub(crate) mod old_versions;
pub(crate) mod raft;
mod rejections;
pub(crate) mod responses;
pub(crate) mod shapes;

pub use api_table::served_api;

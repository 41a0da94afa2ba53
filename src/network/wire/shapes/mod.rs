//! The shapes of all requests that the listener serves and of the responses that this node
//! receives, from the protocol's message definitions. A test decodes random bytes of each shape
//! with `kafka-protocol`.

mod acls;
mod brokers;
mod elections;
mod listings;
mod quotas;
mod raft;
mod responses;
mod tokens;
mod topics;

pub(crate) use acls::*;
pub(crate) use brokers::*;
pub(crate) use elections::*;
pub(crate) use listings::*;
pub(crate) use quotas::*;
pub(crate) use raft::*;
pub(crate) use responses::*;
pub(crate) use tokens::*;
pub(crate) use topics::*;

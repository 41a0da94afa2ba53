//! Asks an unmodified Kafka broker about the logs of its replicas, once it has proven its id.

mod batches;
mod extents;
mod identity;
mod search;

pub(super) use self::batches::read_batches;
pub(super) use self::extents::{read, sample};
pub(super) use self::identity::Identified;

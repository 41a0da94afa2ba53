//! kraftd's own rules for the leaders of partitions.

mod draft;
mod election;
mod policy;

pub(super) use draft::Draft;
pub(super) use election::{Elected, choose};
pub use policy::{AS_JAVA, Action, BrokerList, FileValues, Policy};

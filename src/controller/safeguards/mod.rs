//! kraftd's own rules for the leaders of partitions.

mod policy;

pub use policy::{AS_JAVA, Action, BrokerList, FileValues, Policy};

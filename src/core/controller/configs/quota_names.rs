//! The names of the entity types and the keys of client quotas.

/// The entity type of users.
pub(in crate::controller) const USER: &str = "user";

/// The entity type of client ids.
pub(in crate::controller) const CLIENT_ID: &str = "client-id";

/// The entity type of IP addresses.
pub const IP: &str = "ip";

/// The key of the quota on created and deleted partitions (KIP-599).
pub(in crate::controller) const MUTATION_RATE: &str = "controller_mutation_rate";

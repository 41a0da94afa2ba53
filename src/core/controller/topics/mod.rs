//! Topics: creation, new partitions and deletion.

pub(super) mod create_partitions;
pub(super) mod create_topics;
pub(super) mod delete_topics;
mod growth;
pub mod leftovers;
pub mod mutation_quota;
pub(super) mod new_partitions;
pub mod placement;
pub(super) mod protection;
#[cfg(test)]
mod tests;
pub(super) mod topic_config_cache;
pub(super) mod topic_names;

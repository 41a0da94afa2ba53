//! Topics: creation, new partitions and deletion.

pub(super) mod create_partitions;
pub(super) mod create_topics;
pub(super) mod delete_topics;
mod growth;
pub(crate) mod leftovers;
pub(crate) mod mutation_quota;
pub(super) mod new_partitions;
pub(crate) mod placement;
pub(crate) mod protection;
#[cfg(test)]
mod tests;
pub(super) mod topic_config_cache;
pub(super) mod topic_names;

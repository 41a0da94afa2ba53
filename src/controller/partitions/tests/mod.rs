//! Tests of `partitions`.

mod alter_partition;
mod elect_leaders;
mod partition_change;
mod reassign;

//! Tests of `partitions`.

mod alter_partition;
mod elect_leaders;
mod new_disks;
mod partition_change;
mod reassign;

//! An operator follows the procedures of the guide without a mistake, on clusters of kraftd and
//! Java processes. Each command runs as it stands on its page. `KAFKA` is 4.4.0 or 3.9.2.

mod blocks;
mod brokers;
mod client;
mod combined_nodes;
mod disasters;
mod maintenance;
mod offline_partitions;
mod operator;
mod strays;
mod switch;
mod voters;

//! The clusters and the rows of `make growth`. The protocol tests use the clusters for their
//! budgets, and check that no row is missing.

pub mod cluster;
pub mod quorum;
pub mod rows;

//! The rules that turn facts into findings, grouped by subject. `table` declares each check.

pub mod agreement;
pub(super) mod causes;
pub(super) mod cluster;
pub(super) mod comparisons;
pub(super) mod conflicts;
pub(super) mod cut_off;
pub(super) mod elections;
pub(super) mod first_acl;
pub mod histories;
pub(super) mod listeners;
pub(super) mod moves;
pub mod node;
pub(super) mod outages;
pub mod quorum;
pub(crate) mod refusals;
pub(super) mod rules;
pub(super) mod second_process;
pub mod settings;
pub(super) mod sick;
pub mod source;
pub mod strays;
pub mod table;
pub(super) mod topics;
pub(super) mod trouble;
pub(super) mod upgrades;

//! The rules that turn the collected facts about a cluster into findings, with one module for each
//! area. `table` declares each check.

mod acls;
pub mod agreement;
mod broker_down;
pub(super) mod causes;
pub(super) mod cluster;
pub(super) mod comparisons;
pub(super) mod conflicts;
pub(super) mod credentials;
pub(super) mod cut_off;
pub(super) mod drill;
mod effective_configs;
pub(super) mod elections;
pub(super) mod first_acl;
pub mod full_volume;
pub mod histories;
mod limits;
pub(super) mod listeners;
pub(super) mod moves;
pub mod node;
pub(crate) mod other_quorum;
pub(super) mod outages;
pub mod quorum;
pub(crate) mod refusals;
pub(super) mod rules;
pub(super) mod run;
pub(super) mod second_process;
pub mod settings;
pub(super) mod sick;
pub mod source;
pub mod strays;
pub mod table;
pub(super) mod topics;
pub(super) mod unhealthy_partitions;
pub(super) mod upgrades;
pub(crate) mod voter_lists;

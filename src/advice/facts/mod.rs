//! What is known of a cluster: its metadata and history, its quorum, and measurements at brokers.

pub mod broker;
pub mod broker_view;
pub(super) mod cluster;
pub(super) mod condition;
pub(super) mod counts;
pub mod digest;
pub(super) mod endings;
pub(super) mod fact;
pub(super) mod isr_order;
pub(super) mod layout;
pub mod members;
pub mod meter;
pub mod needs;
pub mod node;
pub(super) mod producer_ids;
pub(super) mod progress;
pub mod quorum;
pub mod report;
pub mod series;
pub mod settings;
pub mod source;
pub(super) mod subject;
pub(super) mod survey;
pub mod timeline;
pub mod voter;

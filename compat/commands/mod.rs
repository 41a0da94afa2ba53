//! The commands of Kafka and of kraftd on running clusters.

mod audit;
mod client_view;
mod drill;
mod first_run;
mod history;
mod leftovers;
mod listeners;
mod loggers;
mod new_cluster;
mod observer;
mod quorum_command;
mod quorum_tools;
mod rejected_brokers;
mod transcripts;
mod voter_lists;

//! The binary as a process.

mod audit;
mod authorizer;
mod changes;
mod commands;
mod fsck;
mod history;
mod http;
mod invalid_requests;
mod launcher;
mod loggers;
mod losses;
mod observer;
mod profiles;
mod recorded_loss;
mod recover;
mod refusals;
mod rehearse;
mod remote;
mod rescue;
mod service;
mod startup;
mod startup_errors;
mod streams;
mod two_leaders;
mod unreadable;
mod voter_mistakes;

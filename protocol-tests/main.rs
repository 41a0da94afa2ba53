//! Tests of the library and the program through their public interfaces, and checks of the tree.

#![allow(clippy::unwrap_used, reason = "a test's helpers unwrap as tests do")]

mod answers;
mod authorizer;
mod changes;
mod codec;
mod commands;
mod fixture;
mod fsck;
mod http;
mod image;
mod invalid_requests;
mod loggers;
mod losses;
mod memory;
mod observer;
mod process;
mod recorded_loss;
mod records;
mod recover;
mod scenario_answers;
mod scenario_voters;
mod scenarios;
mod service;
mod startup;
mod startup_errors;
mod storage_tool;
mod tidy;
mod trace;
mod traffic;
mod unreadable;

//! Directories that kraftd and Java share, read by the tools of both.

mod dump_log;
mod live;
mod odd_logs;
mod shown;
mod snapshots;
pub(crate) mod state;
mod tools;

//! Directories that kraftd and Java share, read by the tools of both.

mod dump_log;
mod live;
mod odd_logs;
mod shown;
mod snapshots;
pub(crate) mod state;
mod tools;
mod way_back;

/// The releases whose fixtures are compared with Java.
fn releases() -> Vec<&'static str> {
    crate::harness::rows(&["3.9.2", "4.4.0"], &["4.0.2", "4.1.2", "4.2.1", "4.3.1"])
}

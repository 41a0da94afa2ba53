//! The nodes, times and outcomes of scenarios.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::harness::{Kind, Release};
use crate::quorum::JAVA;

pub(super) const TWINS: [Kind; 2] = [JAVA, Kind::Kraftd];
/// The brokers.
pub(super) const A: i32 = 100;
pub(super) const B: i32 = 101;
pub(super) const C: i32 = 102;
pub(super) const ALL: &[i32] = &[A, B, C];
pub(super) const NEWEST: Release = "4.4.0";
/// The default of `broker.session.timeout.ms`.
pub(super) const SESSION: Duration = Duration::from_secs(9);
/// For every wait, on a machine that is busy with other tests.
pub(super) const TIMEOUT: Duration = Duration::from_secs(120);

/// What became of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    /// Each partition has a leader, and all acknowledged messages.
    Kept,
    /// Each partition has a leader, and no message.
    Erased,
    /// Each partition has a leader, but the messages are not the acknowledged ones.
    Damaged,
    /// A partition has no leader.
    Offline,
}

/// What one controller made of a scenario.
#[derive(Default)]
pub(super) struct Outcome {
    /// For each step `Expect`, the time until all partitions had a leader.
    pub(super) waits: Vec<Option<Duration>>,
    /// For each step `Count`, the acknowledged messages that are left.
    pub(super) kept: BTreeMap<&'static str, usize>,
    /// In the logs of the brokers.
    pub(super) lines: usize,
}

//! No node halts or refuses to start, unless its disk fails. After the faults, within a limited
//! time: there is a leader, requests are acknowledged, dead brokers are fenced, all ISRs are full,
//! reassignments are finished, and all nodes are registered and have all records.

/// Fails if the time limit is exceeded.
pub(crate) fn in_time(what: &str, kept: bool, state: impl FnOnce() -> String) {
    invariant!(kept, "not in time: {what}; {}", state());
}

pub(crate) fn halts(node: usize, is_excused: bool, reason: &str) {
    invariant!(is_excused, "{node} cannot run: {reason}");
}

//! After the faults, within a limited time, there is a leader, proposals are committed, and all
//! nodes have all records.

/// Fails if the time limit is exceeded.
pub(crate) fn in_time(what: &str, kept: bool, state: impl FnOnce() -> String) {
    law!(kept, "not in time: {what}; {}", state());
}

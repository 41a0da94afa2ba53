//! A healthy voter that prefers to lead takes over soon, with one election. It pauses for longer
//! after each short leadership, and after a crash as the leader. The times hold for the default
//! timeouts. `epoch_stable.rs` checks that a sick voter, or a second one, does not try.

use kraftd_core::types::Epoch;

/// From the start of the process, or from its cure.
pub(crate) const TAKEOVER_MS: u64 = 5_000;

/// A leadership of this duration ends the backoff; a crashed leader waits as long.
pub(crate) const LASTING_MS: u64 = 30_000;

pub(crate) fn took_over(node: usize, before: Epoch, after: Epoch) {
    invariant!(
        after == before.next(),
        "{node} needed the epochs from {before} to {after} to take over"
    );
}

/// The pause after so many short leaderships in a row.
pub(crate) const fn pause_ms(tries: u32) -> u64 {
    2_000 << tries
}

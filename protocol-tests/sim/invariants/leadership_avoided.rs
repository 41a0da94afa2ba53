//! A voter that avoids leading does not stand while a willing voter has had no time to win.

use crate::config::Timers;

/// `after_ms`: since the crash of the leader. `could_win`: a willing voter has as long a log.
pub(crate) fn stands(node: usize, after_ms: u64, timers: Timers, could_win: bool) {
    invariant!(
        !could_win || after_ms > timers.fetch_ms + 2 * timers.election_ms,
        "{node} avoids leading, but stands {after_ms} ms after the crash of the leader"
    );
}

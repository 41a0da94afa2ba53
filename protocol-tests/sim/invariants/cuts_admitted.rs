//! Damage that shortens a log is a recorded loss, unless a power cut can have left the same files.
//!
//! In a log that kraftd wrote, a power cut can have torn what follows the stored commit offset and
//! the end that the last start found. In a log that Java wrote, only an end without a complete
//! batch counts as torn, and not if the rest would make one of several voters the only one.

use kraftd_core::types::Offset;

/// A log that lost its end to damage, of which the start reports nothing.
#[derive(Debug)]
pub(crate) struct SilentCut {
    pub end: Offset,
    /// The files show that the log was synced up to here.
    pub synced_end: Offset,
    pub is_of_java: bool,
    /// A complete batch follows the damage.
    pub has_later_batch: bool,
    /// The rest names this node as the only voter, although its configuration names others.
    pub leaves_one_voter: bool,
}

pub(crate) fn holds(node: usize, cut: &SilentCut) {
    let is_known = cut.is_of_java && (cut.has_later_batch || cut.leaves_one_voter);
    invariant!(
        cut.end >= cut.synced_end && !is_known,
        "{node} does not notice a loss: {cut:?}"
    );
}

/// A node whose log is damaged does not lead while the other voters are out of reach.
pub(crate) fn waits_for_others(node: usize, has_led: bool) {
    invariant!(!has_led, "{node} leads as the only voter of a damaged log");
}

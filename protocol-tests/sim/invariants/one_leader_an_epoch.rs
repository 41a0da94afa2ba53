//! An epoch has at most one leader, in one process: a restarted leader never leads the same epoch
//! again.

use std::collections::BTreeMap;

use kraftd_core::types::Epoch;

/// Node and process that led each epoch.
#[derive(Debug, Default)]
pub(crate) struct Invariant {
    leaders: BTreeMap<Epoch, (usize, u64)>,
}

impl Invariant {
    /// Called after each call of a leader. Returns whether it is new.
    pub(crate) fn leads(&mut self, epoch: Epoch, node: usize, life: u64) -> bool {
        let before = self.leaders.insert(epoch, (node, life));
        invariant!(
            before.is_none_or(|before| before == (node, life)),
            "{before:?} and then {node} in life {life} lead {epoch}"
        );
        before.is_none()
    }
}

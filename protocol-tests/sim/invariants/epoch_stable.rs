//! If only the connections of one follower are unreliable, and all voters support the pre-vote,
//! epoch and leader do not change.

use kraftd_core::raft::RoleName;
use kraftd_core::types::Epoch;

/// Epoch and leader that must not change; `None` while there are other faults.
#[derive(Debug, Default)]
pub(crate) struct Invariant {
    expected: Option<(Epoch, usize)>,
}

impl Invariant {
    pub(crate) fn begin(&mut self, epoch: Epoch, leader: usize) {
        self.expected = Some((epoch, leader));
    }

    pub(crate) fn end(&mut self) {
        self.expected = None;
    }

    /// Called after each call of a node.
    pub(crate) fn is(&self, node: usize, epoch: Epoch, role: &RoleName) {
        let Some((expected, leader)) = self.expected else {
            return;
        };
        invariant!(
            epoch <= expected,
            "{node} went from epoch {expected} to {epoch}"
        );
        invariant!(
            node != leader || *role == RoleName::Leader,
            "{node} has a majority, but is {role}"
        );
    }
}

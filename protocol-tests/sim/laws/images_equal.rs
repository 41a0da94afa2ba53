//! State machines at the same offset are equal, on all nodes, with or without a snapshot.

use std::collections::BTreeMap;

use kraftd::types::Offset;

use crate::machine::Machine;

/// The state at each offset.
#[derive(Debug, Default)]
pub(crate) struct Law {
    digests: BTreeMap<Offset, u64>,
}

impl Law {
    /// Other records replace those after `end`.
    pub(crate) fn forfeit(&mut self, end: Offset) {
        self.digests.retain(|offset, _| *offset <= end);
    }

    pub(crate) fn at(&mut self, node: usize, machine: &Machine) {
        let digest = machine.digest();
        let known = *self.digests.entry(machine.end).or_insert(digest);
        law!(
            known == digest,
            "{node} has another state at {}: {machine:?}",
            machine.end
        );
    }
}

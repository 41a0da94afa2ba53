//! In a process the high watermark never decreases, and it is never after the log end.

use std::collections::BTreeMap;

use kraftd_core::types::Offset;

/// The newest high watermark of each process: in its outputs, and in its core.
#[derive(Debug, Default)]
pub(crate) struct Invariant {
    reported: BTreeMap<usize, Offset>,
    has: BTreeMap<usize, Offset>,
}

impl Invariant {
    pub(crate) fn reported(&mut self, node: usize, to: Offset, end: Offset) {
        let before = self.reported.insert(node, to);
        invariant!(
            before.is_none_or(|before| before < to),
            "{node} reported {before:?}, then {to}"
        );
        invariant!(to <= end, "{node}: {to} is after the log end {end}");
    }

    pub(crate) fn has(&mut self, node: usize, commit: Option<Offset>) {
        let before = self.has.get(&node).copied();
        invariant!(commit >= before, "{node} had {before:?}, then {commit:?}");
        if let Some(commit) = commit {
            self.has.insert(node, commit);
        }
    }

    pub(crate) fn process_died(&mut self, node: usize) {
        self.reported.remove(&node);
        self.has.remove(&node);
    }
}

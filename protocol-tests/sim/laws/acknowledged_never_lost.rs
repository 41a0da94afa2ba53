//! Each acknowledged value stays at its offset of the committed log.

use kraftd::types::Offset;

use super::committed_never_lost;
use crate::codec::Content;
use crate::machine::State;

/// The acknowledged values.
#[derive(Debug, Default)]
pub(crate) struct Law {
    acknowledged: Vec<(Offset, u64)>,
    count: usize,
}

impl Law {
    pub(crate) fn acknowledge(
        &mut self,
        committed: &committed_never_lost::Law,
        offset: Offset,
        value: u64,
    ) {
        self.acknowledged.push((offset, value));
        self.count += 1;
        let batch = committed.batch(offset);
        let found = batch.and_then(|batch| match &batch.content {
            Content::Values(values) => values.get((offset.0 - batch.first.0) as usize).copied(),
            Content::Control(_) => None,
        });
        law!(found == Some(value), "{value} at {offset} became {found:?}");
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// See [`committed_never_lost::Law::forfeit`].
    pub(crate) fn forfeit(&mut self, end: Offset) {
        self.acknowledged.retain(|(offset, _)| *offset < end);
    }

    /// At the end of the run all state machines have all values.
    pub(crate) fn at_rest(&self, state: &State) {
        let State::Values(all) = state else { return };
        for (offset, value) in &self.acknowledged {
            let found = all.get(offset);
            law!(found == Some(value), "{value} at {offset} became {found:?}");
        }
    }
}

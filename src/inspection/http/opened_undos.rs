//! The undos that are open in browsers, so that a refresh shows the same commands.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kraftd_core::types::Offset;

use super::query::Query;
use crate::inspection::history::undo::Checklist;

/// How many undos stay in memory. An undo that was dropped is planned again from the log.
const UNDOS_MAX: usize = 16;

/// What tells one undo from another.
#[derive(PartialEq, Eq)]
pub(super) struct UndoKey {
    /// The parameters that select the changes.
    selection: String,
    /// The offset of the metadata from which the commands start.
    opened: Offset,
}

impl UndoKey {
    pub(super) fn new(query: &Query, opened: Offset) -> Self {
        let names = ["view", "name", "topic", "since", "until"];
        let selection = Query::default().with_values_of(query, &names).link();
        Self { selection, opened }
    }
}

/// The undos that were used last, the newest first.
#[derive(Default)]
pub(super) struct OpenedUndos(Mutex<VecDeque<(UndoKey, Arc<Checklist>)>>);

impl OpenedUndos {
    pub(super) fn get(&self, key: &UndoKey) -> Option<Arc<Checklist>> {
        let mut undos = self.lock();
        let position = undos.iter().position(|(known, _)| known == key)?;
        let (key, checklist) = undos.remove(position)?;
        undos.push_front((key, Arc::clone(&checklist)));
        Some(checklist)
    }

    pub(super) fn insert(&self, key: UndoKey, checklist: Arc<Checklist>) {
        let mut undos = self.lock();
        undos.retain(|(known, _)| *known != key);
        undos.truncate(UNDOS_MAX - 1);
        undos.push_front((key, checklist));
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<(UndoKey, Arc<Checklist>)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

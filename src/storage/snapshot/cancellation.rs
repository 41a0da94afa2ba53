//! Cancels the writing of a snapshot from another thread.

use std::sync::{Arc, Weak};

/// A handle that cancels the writing of a snapshot when it is dropped.
#[derive(Debug)]
pub(crate) struct CancelOnDrop(Arc<()>);

/// Tells the writer of a snapshot whether its [`CancelOnDrop`] was dropped.
#[derive(Debug)]
pub(crate) struct Cancellation(Weak<()>);

/// Creates the handle that cancels a snapshot, and the [`Cancellation`] for its writer.
pub(crate) fn cancellation() -> (CancelOnDrop, Cancellation) {
    let handle = CancelOnDrop(Arc::new(()));
    let cancellation = Cancellation(Arc::downgrade(&handle.0));
    (handle, cancellation)
}

impl Cancellation {
    pub(super) fn is_cancelled(&self) -> bool {
        self.0.strong_count() == 0
    }
}

//! A value that one task renews regularly, and at once if a reader needs a newer one.

use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

#[derive(Debug, Default)]
pub struct RefreshedValue<T> {
    value: ArcSwap<T>,
    wanted: Notify,
    /// When the last complete renewal began.
    renewed: watch::Sender<Option<Instant>>,
}

impl<T> RefreshedValue<T> {
    pub fn get(&self) -> Arc<T> {
        self.value.load_full()
    }

    /// Waits for a value of which no part is older than `time`.
    pub async fn renew_after(&self, time: Instant) {
        let mut renewed = self.renewed.subscribe();
        while *renewed.borrow_and_update() < Some(time) {
            self.wanted.notify_one();
            let _ = renewed.changed().await;
        }
    }

    /// Waits until a reader calls [`Self::renew_after`].
    pub async fn wanted(&self) {
        self.wanted.notified().await;
    }

    /// Publishes a renewed value. `began` is the start of the renewal, if it has covered all parts.
    pub fn publish(&self, value: T, began: Option<Instant>) {
        self.value.store(Arc::new(value));
        if began.is_some() {
            self.renewed.send_replace(began);
        }
    }
}

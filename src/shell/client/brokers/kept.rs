//! Keeps the connections to brokers between two samples, so that a sample needs no new login.

use std::collections::HashMap;
use std::mem::Discriminant;
use std::sync::{Arc, Mutex, Once};
use std::time::Duration;

use kraftd_core::types::log_end::Wanted;
use kraftd_core::types::{BrokerEpoch, NodeId};
use tokio::time::{Instant, sleep};

use super::log_ends::Identified;
use crate::lock;

/// An unused connection is closed after one to two times this duration.
const IDLE: Duration = Duration::from_secs(15);

type Purpose = (NodeId, BrokerEpoch, Discriminant<Wanted>);

pub(super) struct Kept {
    connections: Mutex<HashMap<Purpose, (Instant, Identified)>>,
    count_max: usize,
    sweeper: Once,
}

impl Kept {
    pub(super) fn new(count_max: usize) -> Self {
        Self {
            connections: Mutex::default(),
            count_max,
            sweeper: Once::new(),
        }
    }

    pub(super) fn take(&self, purpose: Purpose) -> Option<Identified> {
        lock(&self.connections).remove(&purpose).map(|it| it.1)
    }

    /// Keeps a connection for the next query, or closes it if too many are kept.
    pub(super) fn put(self: &Arc<Self>, purpose: Purpose, connection: Identified) {
        let mut all = lock(&self.connections);
        if all.len() < self.count_max {
            all.insert(purpose, (Instant::now(), connection));
        }
        self.sweeper.call_once(|| {
            let kept = Arc::downgrade(self);
            tokio::spawn(async move {
                while kept.upgrade().map(|it| it.close_unused()).is_some() {
                    sleep(IDLE).await;
                }
            });
        });
    }

    fn close_unused(&self) {
        lock(&self.connections).retain(|_, it| it.0.elapsed() < IDLE);
    }
}

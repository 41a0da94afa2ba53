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

/// A registration of a broker, and the kind of sample. Each has its own connection.
type Purpose = (NodeId, BrokerEpoch, Discriminant<Wanted>);

pub(super) struct IdleConnections {
    connections: Mutex<HashMap<Purpose, (Instant, Identified)>>,
    count_max: usize,
    sweeper: Once,
}

impl IdleConnections {
    pub(super) fn new(count_max: usize) -> Self {
        Self {
            connections: Mutex::default(),
            count_max,
            sweeper: Once::new(),
        }
    }

    pub(super) fn take(&self, purpose: Purpose) -> Option<Identified> {
        let (_, connection) = lock(&self.connections).remove(&purpose)?;
        Some(connection)
    }

    /// Keeps a connection for the next query, or closes it if too many are kept.
    pub(super) fn put(self: &Arc<Self>, purpose: Purpose, connection: Identified) {
        let mut all = lock(&self.connections);
        if all.len() < self.count_max {
            all.insert(purpose, (Instant::now(), connection));
        }

        self.sweeper.call_once(|| {
            let weak = Arc::downgrade(self);
            tokio::spawn(async move {
                while let Some(kept) = weak.upgrade() {
                    lock(&kept.connections).retain(|_, (since, _)| since.elapsed() < IDLE);
                    // The sleeping task must not keep the connections open.
                    drop(kept);
                    sleep(IDLE).await;
                }
            });
        });
    }
}

//! The share of each voter: a few fetches at a time that need no memory from any budget, and pass
//! the requests of brokers and clients.
//!
//! A voter has one fetch open, and for a moment a second one on a connection that it has given up.
//! Any further fetch with its id and directory id is served like that of a broker. So a second
//! process takes nothing from another voter, and closes no connection.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use kraftd_core::types::NodeId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::lock;

/// How many fetches of one voter can be open, each with a response of up to 8 MB.
pub(crate) const FETCHES_PER_VOTER: usize = 3;

/// The shares of all nodes that have been voters since the start.
#[derive(Debug, Default)]
pub(crate) struct VoterShares(Mutex<HashMap<NodeId, Arc<Semaphore>>>);

impl VoterShares {
    /// Counts a fetch of `voter` until the result is dropped. `None` if its share is used up.
    pub(crate) fn try_take(&self, voter: NodeId) -> Option<OwnedSemaphorePermit> {
        let mut shares = lock(&self.0);
        let share = shares
            .entry(voter)
            .or_insert_with(|| Arc::new(Semaphore::new(FETCHES_PER_VOTER)));
        Arc::clone(share).try_acquire_owned().ok()
    }
}

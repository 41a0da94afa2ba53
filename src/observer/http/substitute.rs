//! Serves the view from the brokers in place of the node's own.

use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::task::AbortHandle;

use super::reader::{Reader, Sources};
use super::routes::Service;

pub struct Substitute {
    pub(super) service: Arc<Service>,
    pub(super) runtime: Handle,
}

/// Dropping it returns to the node's own view.
pub struct Shown {
    service: Arc<Service>,
    maintenance: AbortHandle,
}

impl Substitute {
    pub fn show(&self, sources: Sources) -> Shown {
        let reader = Arc::new(Reader::new(sources));
        self.service.substitute.store(Some(Arc::clone(&reader)));
        Shown {
            service: Arc::clone(&self.service),
            maintenance: self.runtime.spawn(reader.maintain()).abort_handle(),
        }
    }
}

impl Drop for Shown {
    fn drop(&mut self) {
        self.maintenance.abort();
        if let Some(reader) = self.service.substitute.swap(None) {
            reader.live.recent().close();
        }
    }
}

//! Serves the view from the brokers in place of the node's own.

use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::task::AbortHandle;

use super::reader::{BackgroundWork, Reader, Sources};
use super::routes::Service;

/// The handle through which an observer that cannot follow the log shows the brokers' view.
pub struct Substitute {
    pub(super) service: Arc<Service>,
    pub(super) runtime: Handle,
}

/// The guard of a view from the brokers. Dropping it returns to the node's own view, unless another
/// view has replaced this one.
pub struct Shown {
    service: Arc<Service>,
    reader: Arc<Reader>,
    background_work: AbortHandle,
}

impl Substitute {
    pub fn show(&self, sources: Sources) -> Shown {
        let reader = Arc::new(Reader::new(sources));
        self.service.substitute.store(Some(Arc::clone(&reader)));
        let acceptance = Arc::clone(&self.service.access.settings.acceptance);
        let task = BackgroundWork::spawn(&self.runtime, Arc::clone(&reader), acceptance);
        Shown {
            service: Arc::clone(&self.service),
            reader,
            background_work: task,
        }
    }
}

impl Drop for Shown {
    fn drop(&mut self) {
        self.background_work.abort();
        let own = Some(Arc::clone(&self.reader));
        self.service.substitute.compare_and_swap(&own, None);
        self.reader.live.recent().close();
    }
}

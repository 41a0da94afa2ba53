//! Runs the requests of a command that ends by itself.

use std::time::Duration;

use kraftd_common::{Failure, FailureKind};
use tokio::runtime::{Builder, Runtime};

use crate::runtime::Client;

const DEFAULT_REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct Network {
    /// The tokio runtime; `None` only while this value is dropped.
    runtime: Option<Runtime>,
}

impl Network {
    pub(super) fn new() -> Result<Self, Failure> {
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| {
            FailureKind::Invalid.with(format!("cannot start the network client: {error}"))
        })?;
        Ok(Self {
            runtime: Some(runtime),
        })
    }

    /// Sets the timeout of the client, and prepares its credentials.
    pub(super) fn start(
        &self,
        client: &mut Client,
        timeout: Option<Duration>,
    ) -> Result<(), Failure> {
        let of_file = client
            .has_timeout
            .then_some(client.settings.request_timeout);
        client.settings.request_timeout = timeout.or(of_file).unwrap_or(DEFAULT_REQUEST_TIMEOUT);
        self.block_on(client.start())
    }

    pub(super) fn block_on<T>(&self, work: impl Future<Output = T>) -> T {
        self.runtime
            .as_ref()
            .expect("only the drop takes the runtime")
            .block_on(work)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // Do not wait for the runtime's threads, because a DNS lookup may still hang.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Starts `client`, runs `work` with it, and closes its connections.
pub(super) fn with_client<T>(
    mut client: Client,
    timeout: Option<Duration>,
    work: impl AsyncFnOnce(&Client) -> T,
) -> Result<T, Failure> {
    let network = Network::new()?;
    network.start(&mut client, timeout)?;
    Ok(network.block_on(work(&client)))
}

pub(super) fn block_on<T>(work: impl Future<Output = T>) -> Result<T, Failure> {
    Ok(Network::new()?.block_on(work))
}

//! Opening a connection takes a dozen round trips. Each step has the whole timeout, so that a peer
//! that does not respond ends the attempt, but high network latency does not.

use std::time::Duration;

use tokio::time::timeout;

use super::errors::{PeerError, transient_error, unresponsive_port};

/// The timeout of each step of connecting, and the callback that is told of each finished step.
#[derive(Clone, Copy)]
pub(super) struct StepTimeout<'a> {
    pub(super) limit: Duration,
    pub(super) progressed: &'a (dyn Fn() + Sync),
}

impl StepTimeout<'_> {
    pub(super) const fn of(limit: Duration) -> Self {
        let progressed = &|| ();
        Self { limit, progressed }
    }

    /// Runs the first step of a protocol. A timeout here means that the port is not served.
    pub(super) async fn run_first<T>(
        self,
        step: impl Future<Output = Result<T, PeerError>>,
    ) -> Result<T, PeerError> {
        let result = timeout(self.limit, step)
            .await
            .map_err(|_| unresponsive_port())?;
        result.inspect(|_| (self.progressed)())
    }

    /// Runs a step within the timeout. `lacking` names what the step waits for, for the error
    /// message.
    pub(super) async fn run<T>(
        self,
        lacking: &str,
        step: impl Future<Output = Result<T, PeerError>>,
    ) -> Result<T, PeerError> {
        let result = timeout(self.limit, step).await;
        let result =
            result.unwrap_or_else(|_| Err(transient_error(format!("no {lacking} in time"))));
        result.inspect(|_| (self.progressed)())
    }
}

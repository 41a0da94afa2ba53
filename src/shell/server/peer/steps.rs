//! Opening a connection takes a dozen round trips. Each step has the whole timeout, so that only
//! silence ends the attempt, and no long link does.

use std::time::Duration;

use tokio::time::timeout;

use super::errors::{PeerError, silent, unserved};

/// The timeout of each step, and who learns of the progress.
#[derive(Clone, Copy)]
pub(super) struct Steps<'a> {
    pub(super) limit: Duration,
    pub(super) progressed: &'a (dyn Fn() + Sync),
}

impl Steps<'_> {
    pub(super) const fn of(limit: Duration) -> Self {
        let progressed = &|| ();
        Self { limit, progressed }
    }

    /// For a step with which a protocol begins.
    pub(super) async fn run_first<T>(
        self,
        step: impl Future<Output = Result<T, PeerError>>,
    ) -> Result<T, PeerError> {
        let result = timeout(self.limit, step).await.map_err(|_| unserved())?;
        result.inspect(|_| (self.progressed)())
    }

    /// `lacking` names what the step waits for.
    pub(super) async fn run<T>(
        self,
        lacking: &str,
        step: impl Future<Output = Result<T, PeerError>>,
    ) -> Result<T, PeerError> {
        let result = timeout(self.limit, step).await;
        let result = result.unwrap_or_else(|_| Err(silent(format!("no {lacking} in time"))));
        result.inspect(|_| (self.progressed)())
    }
}

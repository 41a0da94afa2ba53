//! Whether a node is starting, running, stopping or down.

use super::voter::{Answer, VoterFacts};

/// The time in which a voter catches up after its start, the other voters reconnect to it, and
/// their reports show that.
const VOTER_START_MS: u64 = 10_000;

/// The lifecycle phase of a broker's or a controller's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodePhase {
    Starting,
    Running,
    Stopping,
    Down,
}

impl NodePhase {
    /// The phase of a controller. `answer` is the result of the query at its address, and `view` is
    /// what it has reported at any address.
    pub(super) fn of_controller(answer: Option<&Answer>, view: Option<&VoterFacts>) -> Self {
        if view.is_none() && answer.is_some_and(|answer| answer.failure().is_some()) {
            return Self::Down;
        }

        // Only kraftd reports its uptime. But a running node also notices when a Java controller
        // comes back.
        let report = view.and_then(|view| Some(&view.local_status.as_ref()?.report));
        let uptime_ms = report.and_then(|report| report.uptime_ms);
        let returned_ms = answer.and_then(|answer| answer.returned_ms);
        let mut ages = uptime_ms.into_iter().chain(returned_ms);

        if report.is_some_and(|report| report.is_stopping) {
            Self::Stopping
        } else if ages.any(|ms| ms < VOTER_START_MS) {
            Self::Starting
        } else {
            Self::Running
        }
    }
}

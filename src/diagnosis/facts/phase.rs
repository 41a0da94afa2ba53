//! Whether a node is starting, running, stopping or down.

use super::voter::{Answer, VoterFacts};

/// How long a voter counts as starting. In this time it should catch up, and the other voters
/// should reconnect to it and report it as reachable.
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
    /// Determines the phase of a controller. `answer` is the result of querying its advertised
    /// address, and `view` is what the controller has reported at that or any other address.
    pub(super) fn of_controller(answer: Option<&Answer>, view: Option<&VoterFacts>) -> Self {
        if view.is_none() && answer.is_some_and(|answer| answer.failure().is_some()) {
            return Self::Down;
        }

        // Only kraftd reports its uptime. For a Java controller, `returned_ms` is the substitute:
        // the time since this node saw the controller come back.
        let report = view.and_then(|view| Some(&view.local_status.as_ref()?.report));
        let uptime_ms = report.and_then(|report| report.uptime_ms);
        let returned_ms = answer.and_then(|answer| answer.since_return_ms);
        let mut uptimes_ms = uptime_ms.into_iter().chain(returned_ms);

        if report.is_some_and(|report| report.is_stopping) {
            Self::Stopping
        } else if uptimes_ms.any(|ms| ms < VOTER_START_MS) {
            Self::Starting
        } else {
            Self::Running
        }
    }
}

//! Work on the log from before the node's start, which begins only when a request needs it.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// Requests wait for the work until this long after the first one. Later requests do not wait, and
/// their responses say what is still missing.
const REQUEST_WAIT_MAX: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum WorkState {
    Deferred,
    Wanted {
        since: Instant,
    },
    #[default]
    Done,
}

/// Connects the requests with the task that does the work. By default there is no work.
#[derive(Debug, Default)]
pub struct OnDemand(watch::Sender<WorkState>);

impl OnDemand {
    /// Notes that there is work, which waits for a request.
    pub fn defer(&self) {
        self.0.send_replace(WorkState::Deferred);
    }

    pub fn is_deferred(&self) -> bool {
        *self.0.borrow() == WorkState::Deferred
    }

    /// Waits until a request needs the work.
    pub async fn wanted(&self) {
        let mut stages = self.0.subscribe();
        // `self` holds the sender.
        let _ = stages.wait_for(|stage| *stage != WorkState::Deferred).await;
    }

    /// Notes that the work has ended, with or without success.
    pub fn finish(&self) {
        self.0.send_replace(WorkState::Done);
    }

    /// Starts the work if necessary, and waits for its end for a short time.
    pub async fn request(&self) {
        self.0.send_if_modified(|stage| {
            let is_first = *stage == WorkState::Deferred;
            if is_first {
                let since = Instant::now();
                *stage = WorkState::Wanted { since };
            }
            is_first
        });

        let mut stages = self.0.subscribe();
        let stage = *stages.borrow();
        if let WorkState::Wanted { since } = stage {
            let end = stages.wait_for(|stage| *stage == WorkState::Done);
            let _ = timeout_at(since + REQUEST_WAIT_MAX, end).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn first_request_starts_the_work_and_gets_its_result() {
        let (work, steps) = (OnDemand::default(), std::sync::Mutex::new(Vec::new()));
        let note = |step| steps.lock().unwrap().push(step);
        work.defer();

        let worker = async {
            work.wanted().await;
            note("work");
            work.finish();
        };
        let client = async {
            tokio::task::yield_now().await;
            note("request");
            work.request().await;
            note("response");
        };
        tokio::join!(worker, client);
        assert_eq!(*steps.lock().unwrap(), ["request", "work", "response"]);
    }
}

//! Whether a broker is starting, running, stopping or down, and whether that is planned.

use kraftd_core::image::{Broker, BrokerPhase};
use kraftd_core::types::NodeId;
use kraftd_core::types::format::age_ms;

use crate::facts::phase::NodePhase;
use crate::facts::poller::WARM_UP_MS;
use crate::facts::subject::Subject;
use crate::facts::timeline::BrokerEvent;

/// For this long after a clean start, it is expected that a broker's replicas are still catching
/// up.
const CATCH_UP_GRACE_MS: u64 = 120_000;

/// Whether one broker is starting, running, stopping or down, and whether that state is planned.
#[derive(Clone, Copy, Debug)]
pub(super) struct BrokerContext {
    /// A broker that was fenced and then unfenced without a restart also counts as
    /// [`NodePhase::Starting`] for a while.
    pub(super) phase: NodePhase,
    /// Whether the phase results from a controlled shutdown, from the start after such a shutdown,
    /// or from the broker's first start.
    pub(super) is_planned: bool,
}

impl BrokerContext {
    pub(super) fn of(subject: &Subject<'_>, broker: &Broker) -> Self {
        let id = broker.id;
        let last_event = subject.timeline.last_state_event(id);
        let last_event_age_ms = last_event.map(|(time, _)| age_ms(time, subject.as_of));
        let has_changed_within = |limit_ms| last_event_age_ms.is_some_and(|ms| ms < limit_ms);

        let phase = match BrokerPhase::of(Some(broker)) {
            BrokerPhase::Active if has_changed_within(WARM_UP_MS) => NodePhase::Starting,
            BrokerPhase::Active => NodePhase::Running,
            BrokerPhase::ShuttingDown => NodePhase::Stopping,
            _ if subject.is_starting(id) && !subject.is_start_overdue(id) => NodePhase::Starting,
            _ => NodePhase::Down,
        };

        let is_clean_start = has_started_cleanly(subject, id);
        let is_planned = match phase {
            NodePhase::Starting => is_clean_start,
            NodePhase::Running => is_clean_start && has_changed_within(CATCH_UP_GRACE_MS),
            NodePhase::Stopping => true,
            NodePhase::Down => matches!(last_event, Some((_, BrokerEvent::ShutDown))),
        };

        Self { phase, is_planned }
    }
}

/// Whether the broker's last start was its first one, or followed a controlled shutdown. False if
/// the broker has been fenced since.
fn has_started_cleanly(subject: &Subject<'_>, id: NodeId) -> bool {
    use BrokerEvent::{BeganShutdown, LostDirectory, Registered, ShutDown, Unfenced, Unregistered};

    let history = subject.timeline.broker(id).into_iter();
    let events_newest_first = history.flat_map(|history| history.events.iter().rev());
    let mut events = events_newest_first
        .map(|(_, event)| *event)
        .filter(|event| *event != LostDirectory)
        .peekable();

    events.next_if_eq(&Unfenced);
    events.next() == Some(Registered)
        && matches!(
            events.next(),
            None | Some(BeganShutdown | ShutDown | Unregistered)
        )
}

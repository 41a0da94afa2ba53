//! BrokerHeartbeat (KIP-631, KIP-841, KIP-858, KIP-1066): fences and unfences brokers and controls
//! their shutdown.

use std::collections::BTreeSet;

use kafka_protocol::messages::BrokerHeartbeatResponse;

use super::handover::{Task, shutdown_record};
use super::register_broker::check_epoch;
use super::sessions::BrokerState;
use crate::controller::levels::metadata_version;
use crate::controller::partitions::leaders;
use crate::controller::safeguards::{
    HeartbeatOutcome, SafeguardPolicy, ShutdownDecision, UnfenceDecision,
};
use crate::controller::{Decision, Reply, Request, SoftState, View};
use crate::image::Broker;
use crate::records::rpc::BrokerHeartbeatRequest;
use crate::records::{Record, VersionedRecord};
use crate::types::{ApiError, BrokerEpoch, ErrorCode, NodeId, Uuid};

/// The soft state of one broker before a decision, which is restored if the records of the decision
/// cannot be written. The time of the last heartbeat is not part of it.
#[derive(Debug)]
pub struct BrokerRollback {
    id: NodeId,
    state: Option<BrokerState>,
    /// The tasks with their indexes. Mostly empty, so that a heartbeat allocates nothing.
    tasks: Vec<(usize, Task)>,
}

impl SoftState {
    /// The state to [restore](Self::restore) if the decision on this request cannot be written;
    /// `None` if the request does not change any.
    #[must_use]
    pub fn before(&self, request: &Request) -> Option<BrokerRollback> {
        let id = match request {
            Request::BrokerHeartbeat(body) => body.broker_id,
            Request::BrokerRegistration(body) => body.broker_id.0,
            Request::UnregisterBroker(body) => body.broker_id.0,
            _ => return None,
        };
        Some(self.broker_state(NodeId(id)))
    }

    pub(in crate::controller) fn broker_state(&self, id: NodeId) -> BrokerRollback {
        BrokerRollback {
            id,
            state: self.brokers.state(id),
            tasks: self.handovers.tasks_of(id),
        }
    }

    /// Restores the state from before a decision that was not written. No other decision may have
    /// been made since.
    pub fn restore(&mut self, before: BrokerRollback) {
        self.brokers.restore(before.id, before.state);
        self.handovers.restore(before.id, before.tasks);
    }
}

/// The state of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Fenced,
    Unfenced,
    ControlledShutdown,
    /// The process may stop now.
    ShutdownNow,
}

impl State {
    const fn is_fenced(self) -> bool {
        matches!(self, Self::Fenced | Self::ShutdownNow)
    }
}

/// Renews the session of the broker and changes its state.
///
/// # Errors
/// STALE_BROKER_EPOCH for an unknown broker or another epoch.
pub(in crate::controller) fn decide(
    view: &View<'_>,
    soft: &mut SoftState,
    request: BrokerHeartbeatRequest,
) -> Result<Decision, ApiError> {
    let id = NodeId(request.broker_id);
    let epoch = BrokerEpoch(request.broker_epoch);
    if view.image.broker(id).is_none() {
        return Err(ApiError::new(
            ErrorCode::StaleBrokerEpoch,
            format!("Receive a heartbeat from broker {id} before registration"),
        ));
    }
    let broker = check_epoch(view, id, epoch)?;
    soft.brokers.renew(id, epoch, view.now.instant);

    let registered = view.image.registered_at(id);
    let caught_up = registered.is_some_and(|it| request.current_metadata_offset >= it.0);
    let current = current_state(soft, broker);
    let offset = request.current_metadata_offset;
    let unfencing = soft.safeguards.decide_heartbeat(view, broker, &request);
    let may_unfence = unfencing == UnfenceDecision::Allow;
    let is_ready = caught_up && may_unfence;
    let mut next = next_state(view, soft, broker, (current, is_ready), &request);
    let mut records = soft.safeguards.draft(view);
    let tasks = &mut soft.handovers;
    let mut shutdown = None;
    if next != current {
        tracing::info!("Broker {id} changes from {current:?} to {next:?}");
    }
    // The guard counts a shutdown by its record, which a broker that leads nothing would not get.
    if next == State::ShutdownNow
        && broker.is_active()
        && SafeguardPolicy::of(view).shutdown_guard_ms() > 0
    {
        records.push(shutdown_record(broker));
    }
    // A controlled shutdown without an offset is continued: its task may have been replaced when
    // the session expired.
    if next != current || soft.brokers.shutdown_offset(id) == Some(i64::MAX) {
        let done = match next {
            State::Fenced | State::ShutdownNow => tasks.fence(view, broker, &mut records),
            State::Unfenced => tasks.unfence(view, broker, &mut records),
            State::ControlledShutdown => tasks.shut_down(view, broker, &mut records),
        };
        if next == State::ControlledShutdown {
            shutdown = Some(done);
        } else if next.is_fenced() && !done {
            // A heartbeat after the last step reports the new state.
            next = current;
        }
    } else {
        tasks.cancel_fencing(id);
    }
    soft.brokers.report(id, next.is_fenced(), offset);
    let after = HeartbeatOutcome {
        is_fenced: next.is_fenced(),
        is_starting: next == State::Fenced && may_unfence && !request.want_shut_down,
        is_newly_unfenced: (current, next) == (State::Fenced, State::Unfenced),
    };
    soft.safeguards.on_heartbeat_decided(view, broker, after);
    if metadata_version(view.image).directory_assignment() {
        let offline = &request.offline_log_dirs;
        tasks.lose_directories(view, broker, offline, &mut records);
    }
    if metadata_version(view.image).cordoned_log_dirs() {
        records.extend(cordon(broker, request.cordoned_log_dirs));
    }
    if let Some(done) = shutdown {
        let offset = done.then(|| view.last_of(&records).0);
        let offset = offset.unwrap_or(i64::MAX);
        soft.brokers.set_shutdown_offset(id, offset);
    }
    if records.iter().any(changes_registration) {
        soft.brokers.reset_offset(id);
    }
    let reply = BrokerHeartbeatResponse::default()
        .with_is_caught_up(caught_up)
        .with_is_fenced(next.is_fenced())
        .with_should_shut_down(next == State::ShutdownNow);
    Ok(Decision::loose(
        soft.safeguards.finish(view, records),
        Reply::BrokerHeartbeat(reply),
    ))
}

const fn changes_registration(written: &VersionedRecord) -> bool {
    matches!(written.record, Record::BrokerRegistrationChange(_))
}

/// Renews the session of a broker whose heartbeat was rejected because of overload.
pub(in crate::controller) fn renew_session(
    view: &View<'_>,
    soft: &mut SoftState,
    request: &BrokerHeartbeatRequest,
) {
    let id = NodeId(request.broker_id);
    let epoch = BrokerEpoch(request.broker_epoch);
    if let Ok(broker) = check_epoch(view, id, epoch) {
        tracing::warn!(
            "A heartbeat of broker {id} was not processed in time by this controller, so the \
             controller renewed the session instead of fencing the broker"
        );
        soft.brokers.renew(id, epoch, view.now.instant);
        let offset = request.current_metadata_offset;
        soft.brokers.report(id, broker.fenced, offset);
        soft.handovers.cancel_fencing(id);
        soft.safeguards
            .on_heartbeat_rejected(view, broker, &request.offline_log_dirs);
    }
}

fn current_state(soft: &SoftState, broker: &Broker) -> State {
    if soft.brokers.shutdown_offset(broker.id).is_some() {
        State::ControlledShutdown
    } else if broker.fenced {
        State::Fenced
    } else {
        State::Unfenced
    }
}

fn next_state(
    view: &View<'_>,
    soft: &mut SoftState,
    broker: &Broker,
    (current, is_ready): (State, bool),
    request: &BrokerHeartbeatRequest,
) -> State {
    let leads = || {
        let mut partitions = view.image.partitions_with_leader(broker.id);
        partitions.next().is_some()
    };
    let mut offline = request.offline_log_dirs.iter();
    // An earlier controller may have granted the shutdown.
    let is_new = !broker.in_controlled_shutdown;
    match current {
        State::Fenced if request.want_shut_down => State::ShutdownNow,
        // The next heartbeat unfences it: this one would elect it in its failed directory.
        State::Fenced if offline.any(|it| broker.directories.contains(it)) => State::Fenced,
        State::Fenced if !request.want_fence && is_ready => State::Unfenced,
        State::Fenced => State::Fenced,
        State::Unfenced => match (request.want_fence, request.want_shut_down) {
            (true, true) => State::ShutdownNow,
            (true, false) => State::Fenced,
            (false, true) => {
                let decision = if is_new {
                    soft.safeguards.decide_shutdown(view, &soft.brokers, broker)
                } else {
                    ShutdownDecision::Proceed
                };
                match decision {
                    ShutdownDecision::Wait => State::Unfenced,
                    ShutdownDecision::Proceed if leads() => State::ControlledShutdown,
                    ShutdownDecision::Proceed => State::ShutdownNow,
                }
            }
            (false, false) => State::Unfenced,
        },
        State::ControlledShutdown => {
            // The other brokers must know the new leaders before this one stops.
            let offset = soft.brokers.shutdown_offset(broker.id).unwrap_or(i64::MAX);
            if !leads() && offset <= soft.brokers.lowest_active_offset(view.image) {
                State::ShutdownNow
            } else {
                State::ControlledShutdown
            }
        }
        State::ShutdownNow => State::ShutdownNow,
    }
}

/// The change of the cordoned directories. The first list is always a change, even an empty one.
fn cordon(broker: &Broker, reported: Option<Vec<Uuid>>) -> Option<VersionedRecord> {
    let reported = reported?;
    let set = |list: &[Uuid]| list.iter().copied().collect::<BTreeSet<_>>();
    let known = broker.cordoned.as_deref().map(set);
    (known != Some(set(&reported))).then(|| {
        leaders::registration_change(3, broker.id, broker.epoch, |record| {
            record.cordoned_log_dirs = Some(reported);
        })
    })
}

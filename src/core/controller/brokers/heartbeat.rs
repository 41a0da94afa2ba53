//! BrokerHeartbeat (KIP-631, KIP-841, KIP-858, KIP-1066): fences and unfences brokers and controls
//! their shutdown.

use std::collections::BTreeSet;

use kafka_protocol::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

use super::handover::{HandoverTask, shutdown_record};
use super::register_broker::check_epoch;
use super::sessions::BrokerState;
use crate::controller::levels::metadata_version;
use crate::controller::partitions::leaders;
use crate::controller::protections::{
    HeartbeatOutcome, ProtectionPolicy, ShutdownDecision, UnfenceDecision,
};
use crate::controller::{Decision, Reply, Request, SoftState, View};
use crate::image::Broker;
use crate::records::{Record, VersionedRecord};
use crate::types::{ApiError, BrokerEpoch, ErrorCode, NodeId, Uuid};

/// The soft state of one broker before a decision, which is restored if the records of the decision
/// cannot be written. The time of the last heartbeat is not part of it.
#[derive(Debug)]
pub struct BrokerRollback {
    id: NodeId,
    state: Option<BrokerState>,
    /// The broker's handover tasks with their positions in the queue. There are usually none, so a
    /// heartbeat allocates nothing.
    tasks: Vec<(usize, HandoverTask)>,
}

impl SoftState {
    /// Saves the broker state that this request may change, to be [restored](Self::restore) if the
    /// request's records cannot be written. Returns `None` if the request changes no such state.
    #[must_use]
    pub fn rollback_for_request(&self, request: &Request) -> Option<BrokerRollback> {
        let id = match request {
            Request::BrokerHeartbeat(body) => body.broker_id.0,
            Request::BrokerRegistration(body) => body.broker_id.0,
            Request::UnregisterBroker(body) => body.broker_id.0,
            _ => return None,
        };
        Some(self.rollback_for_broker(NodeId(id)))
    }

    pub(in crate::controller) fn rollback_for_broker(&self, id: NodeId) -> BrokerRollback {
        BrokerRollback {
            id,
            state: self.brokers.state(id),
            tasks: self.handovers.tasks_of(id),
        }
    }

    /// Restores the state from before a decision that was not written. No other decision may have
    /// been made since.
    pub fn restore(&mut self, rollback: BrokerRollback) {
        self.brokers.restore(rollback.id, rollback.state);
        self.handovers.restore(rollback.id, rollback.tasks);
    }
}

/// The state of a broker in the heartbeat state machine, like Kafka's `BrokerControlState`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ControlState {
    Fenced,
    Unfenced,
    ControlledShutdown,
    /// The broker's process may stop at once.
    ShutdownNow,
}

impl ControlState {
    const fn is_fenced(self) -> bool {
        matches!(self, Self::Fenced | Self::ShutdownNow)
    }
}

/// Handles BrokerHeartbeat: renews the broker's session, and fences it, unfences it or advances its
/// controlled shutdown.
///
/// # Errors
/// STALE_BROKER_EPOCH for an unknown broker or another epoch.
pub(in crate::controller) fn decide(
    view: &View<'_>,
    soft: &mut SoftState,
    request: BrokerHeartbeatRequest,
) -> Result<Decision, ApiError> {
    let id = NodeId(request.broker_id.0);
    let epoch = BrokerEpoch(request.broker_epoch);
    if view.image.broker(id).is_none() {
        return Err(ApiError::new(
            ErrorCode::StaleBrokerEpoch,
            format!("Receive a heartbeat from broker {id} before registration"),
        ));
    }
    let broker = check_epoch(view, id, epoch)?;
    soft.brokers.renew(id, epoch, view.now.instant);

    // A broker has caught up when it has applied its own registration record.
    let metadata_offset = request.current_metadata_offset;
    let registration_offset = view.image.registered_at(id);
    let is_caught_up = registration_offset.is_some_and(|offset| metadata_offset >= offset.0);
    let current = current_state(soft, broker);
    let unfence_decision = soft.protections.decide_heartbeat(view, broker, &request);
    let may_unfence = unfence_decision == UnfenceDecision::Allow;
    let is_ready = is_caught_up && may_unfence;
    let mut next = next_state(view, soft, broker, current, is_ready, &request);
    if next != current {
        tracing::info!("Broker {id} changes from {current:?} to {next:?}");
    }

    // The shutdown guard recognizes a stopping broker by its controlled-shutdown record. A broker
    // that leads no partition goes straight to `ShutdownNow`, so that record is added here.
    let mut records = soft.protections.draft(view);
    if next == ControlState::ShutdownNow
        && broker.is_active()
        && ProtectionPolicy::of(view).shutdown_guard_ms() > 0
    {
        records.push(shutdown_record(broker));
    }

    let handovers = &mut soft.handovers;
    let mut is_shutdown_done = None;
    // A shutdown offset of `i64::MAX` marks a controlled shutdown that is unfinished. Continue it
    // even if the state does not change, because a fencing may have replaced its task when the
    // session expired.
    if next != current || soft.brokers.shutdown_offset(id) == Some(i64::MAX) {
        let is_done = match next {
            ControlState::Fenced | ControlState::ShutdownNow => {
                handovers.fence(view, broker, &mut records)
            }
            ControlState::Unfenced => handovers.unfence(view, broker, &mut records),
            ControlState::ControlledShutdown => handovers.shut_down(view, broker, &mut records),
        };
        if next == ControlState::ControlledShutdown {
            is_shutdown_done = Some(is_done);
        } else if next.is_fenced() && !is_done {
            // The fencing needs more steps. A heartbeat after the last one reports the new state.
            next = current;
        }
    } else {
        handovers.cancel_fencing(id);
    }

    soft.brokers
        .record_reported_state(id, next.is_fenced(), metadata_offset);
    let outcome = HeartbeatOutcome {
        is_fenced: next.is_fenced(),
        is_starting: next == ControlState::Fenced && may_unfence && !request.want_shut_down,
        is_newly_unfenced: (current, next) == (ControlState::Fenced, ControlState::Unfenced),
    };
    soft.protections.on_heartbeat_decided(view, broker, outcome);

    if metadata_version(view.image).directory_assignment() {
        let offline_directories = &request.offline_log_dirs;
        handovers.handle_failed_directories(view, broker, offline_directories, &mut records);
    }
    if metadata_version(view.image).cordoned_log_dirs() {
        records.extend(cordoned_dirs_record(broker, request.cordoned_log_dirs));
    }

    // The broker may stop once the other brokers have applied the last record that removes it from
    // an ISR. While steps remain, that record's offset is unknown, which `i64::MAX` stands for.
    if let Some(is_done) = is_shutdown_done {
        let offset = if is_done {
            view.last_offset_of(&records).0
        } else {
            i64::MAX
        };
        soft.brokers.set_shutdown_offset(id, offset);
    }
    if records.iter().any(changes_registration) {
        soft.brokers.reset_metadata_offset(id);
    }

    let reply = BrokerHeartbeatResponse::default()
        .with_is_caught_up(is_caught_up)
        .with_is_fenced(next.is_fenced())
        .with_should_shut_down(next == ControlState::ShutdownNow);
    Ok(Decision::non_atomic(
        soft.protections.finish(view, records),
        Reply::BrokerHeartbeat(reply),
    ))
}

const fn changes_registration(versioned: &VersionedRecord) -> bool {
    matches!(versioned.record, Record::BrokerRegistrationChange(_))
}

/// Renews the session of a broker whose heartbeat was rejected because of overload.
pub(in crate::controller) fn renew_session(
    view: &View<'_>,
    soft: &mut SoftState,
    request: &BrokerHeartbeatRequest,
) {
    let id = NodeId(request.broker_id.0);
    let epoch = BrokerEpoch(request.broker_epoch);
    if let Ok(broker) = check_epoch(view, id, epoch) {
        tracing::warn!(
            "A heartbeat of broker {id} was not processed in time by this controller, so the \
             controller renewed the session instead of fencing the broker"
        );

        soft.brokers.renew(id, epoch, view.now.instant);
        let offset = request.current_metadata_offset;
        soft.brokers
            .record_reported_state(id, broker.fenced, offset);
        soft.handovers.cancel_fencing(id);
        soft.protections
            .on_heartbeat_rejected(view, broker, &request.offline_log_dirs);
    }
}

fn current_state(soft: &SoftState, broker: &Broker) -> ControlState {
    if soft.brokers.shutdown_offset(broker.id).is_some() {
        ControlState::ControlledShutdown
    } else if broker.fenced {
        ControlState::Fenced
    } else {
        ControlState::Unfenced
    }
}

/// The state to which a heartbeat moves the broker. `is_ready` says whether the broker has caught
/// up with the metadata log and the protections allow its unfencing.
fn next_state(
    view: &View<'_>,
    soft: &mut SoftState,
    broker: &Broker,
    current: ControlState,
    is_ready: bool,
    request: &BrokerHeartbeatRequest,
) -> ControlState {
    let leads_partitions = || {
        let mut partitions = view.image.partitions_with_leader(broker.id);
        partitions.next().is_some()
    };
    let has_new_failed_directory = || {
        request
            .offline_log_dirs
            .iter()
            .any(|directory| broker.directories.contains(directory))
    };

    match current {
        ControlState::Fenced if request.want_shut_down => ControlState::ShutdownNow,
        // Unfencing the broker now could elect its replicas in the failed directory. This heartbeat
        // removes the directory, and a later heartbeat unfences the broker.
        ControlState::Fenced if has_new_failed_directory() => ControlState::Fenced,
        ControlState::Fenced if !request.want_fence && is_ready => ControlState::Unfenced,
        ControlState::Fenced => ControlState::Fenced,
        ControlState::Unfenced => match (request.want_fence, request.want_shut_down) {
            (true, true) => ControlState::ShutdownNow,
            (true, false) => ControlState::Fenced,
            (false, true) => {
                // An earlier controller may have granted the shutdown already.
                let is_new_shutdown = !broker.in_controlled_shutdown;
                let decision = if is_new_shutdown {
                    soft.protections
                        .decide_shutdown(view, &soft.brokers, broker)
                } else {
                    ShutdownDecision::Proceed
                };
                match decision {
                    ShutdownDecision::Wait => ControlState::Unfenced,
                    ShutdownDecision::Proceed if leads_partitions() => {
                        ControlState::ControlledShutdown
                    }
                    ShutdownDecision::Proceed => ControlState::ShutdownNow,
                }
            }
            (false, false) => ControlState::Unfenced,
        },
        ControlState::ControlledShutdown => {
            // The other brokers must know the new leaders before this one stops.
            let offset = soft.brokers.shutdown_offset(broker.id).unwrap_or(i64::MAX);
            if !leads_partitions() && offset <= soft.brokers.lowest_active_offset(view) {
                ControlState::ShutdownNow
            } else {
                ControlState::ControlledShutdown
            }
        }
        ControlState::ShutdownNow => ControlState::ShutdownNow,
    }
}

/// The record for a change of the broker's cordoned directories (KIP-1066). The first reported list
/// always counts as a change, even an empty one.
fn cordoned_dirs_record(
    broker: &Broker,
    reported_dirs: Option<Vec<Uuid>>,
) -> Option<VersionedRecord> {
    let reported_dirs = reported_dirs?;
    let as_set = |directories: &[Uuid]| directories.iter().copied().collect::<BTreeSet<_>>();
    let registered_dirs = broker.cordoned_directories.as_deref().map(as_set);
    (registered_dirs != Some(as_set(&reported_dirs))).then(|| {
        leaders::registration_change(3, broker.id, broker.epoch, |record| {
            record.cordoned_log_dirs = Some(reported_dirs);
        })
    })
}

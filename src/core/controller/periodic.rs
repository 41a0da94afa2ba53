//! Periodic work of the active controller: fencing silent brokers, elections, NoOp records.

use super::brokers::handover;
use super::levels::metadata_version;
use super::security::tokens;
pub use super::settings::noop_due;
use super::{SoftState, View};
use crate::controller::protections::DecisionDraft;
use crate::records::{NoOpRecord, Record, VersionedRecord};
use crate::types::Instant;

/// The earliest time at which the active controller has periodic work or an unfinished request to
/// continue.
#[must_use]
pub fn next_due(soft: &SoftState) -> Instant {
    if soft.handovers.has_tasks() || soft.unfinished_requests.has_queued_requests() {
        return Instant(0);
    }

    let elections_due = soft
        .preferred_elections
        .due()
        .min(soft.unclean_elections.due());
    let other_tasks_due = elections_due
        .min(soft.tokens.next_expiry_check_at)
        .min(soft.brokers.late_brokers.probes_due())
        .min(soft.protections.due());
    soft.noop_due.min(soft.fencing_due).min(other_tasks_due)
}

/// Runs one task that is due, sets its next deadline and returns its records. The node calls it
/// again while something is due, and handles other events in between. Unfinished requests are
/// handled by [`super::sliced_requests::step`].
pub fn run(view: &View<'_>, soft: &mut SoftState) -> Vec<VersionedRecord> {
    let mut records = soft.protections.draft(view);
    run_task(view, soft, &mut records);
    soft.protections.finish(view, records)
}

/// Runs the first task that is due. The order of the checks is the priority of the tasks.
fn run_task(view: &View<'_>, soft: &mut SoftState, records: &mut DecisionDraft<'_>) {
    let now = view.now.instant;
    soft.protections
        .run_timers(view, soft.noop_due.min(soft.fencing_due));
    soft.brokers.late_brokers.queue_due_probes(view);

    if soft.fencing_due <= now {
        let tolerance_ms = (view.settings.session_timeout_ms / 8).max(1);
        if now.since(soft.fencing_due) > tolerance_ms {
            // The session check is late, so this process must have been stalled. Heartbeats may be
            // waiting in queues and sockets. Postpone the fencing until they have been processed.
            tracing::warn!("Controller stalled; fencing postponed by {tolerance_ms} ms");
            soft.fencing_due = now.plus_ms(tolerance_ms);
        } else {
            fence_expired_sessions(view, soft);
        }
        return;
    }

    if soft.tokens.next_expiry_check_at <= now {
        return records.extend(tokens::remove_expired(view, soft));
    }
    if soft.noop_due <= now {
        soft.noop_due = noop_due(view.settings, now);
        if metadata_version(view.image).supports_no_op() {
            return records.push(Record::NoOp(NoOpRecord::default()).at(0));
        }
    }

    let has_handover = soft.handovers.has_tasks();
    let outcome = soft.protections.step(
        view,
        &soft.brokers,
        &mut soft.unfinished_requests,
        has_handover,
        records,
    );
    if outcome.needs_preferred_round {
        soft.preferred_elections.start(now);
    }
    if outcome.has_used_step {
        return;
    }

    for round in [&mut soft.preferred_elections, &mut soft.unclean_elections] {
        if round.due() <= now {
            return round.step(view, &mut soft.protections, records);
        }
    }

    if has_handover {
        handover::step(view, &mut soft.handovers, &mut soft.brokers, records);
    } else if soft.protections.step_demotion(view, records) {
        soft.preferred_elections.start(now);
    }
}

/// Repairs the broker sessions when the records of [`run`] could not be written and this controller
/// stays active. A broker that should have been fenced gets a new session, and is fenced when that
/// session expires. A controlled shutdown continues with the broker's next heartbeat.
pub fn on_write_failed(view: &View<'_>, soft: &mut SoftState) {
    soft.brokers
        .reset_after_failed_write(view.image, view.now.instant, view.next_offset);
}

/// Starts to fence all brokers whose session has expired.
fn fence_expired_sessions(view: &View<'_>, soft: &mut SoftState) {
    let now = view.now.instant;
    let session_ms = view.settings.session_timeout_ms;

    while let Some((id, epoch)) = soft.brokers.take_expired(now, session_ms) {
        match view.image.broker(id) {
            None => soft.brokers.remove(id),
            Some(broker) if broker.epoch == epoch && !broker.fenced => {
                tracing::info!(
                    "Fencing broker {id}: no heartbeat for {session_ms} ms, epoch={epoch}"
                );
                soft.handovers.fence_later(broker);
            }
            // The session belongs to an older incarnation, or the broker is already fenced.
            Some(_) => {}
        }
    }

    soft.fencing_due = soft.brokers.next_expiry(now, session_ms);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::tests::World;

    /// The number of NoOp records in one second.
    fn written_in_a_second(interval_ms: u64) -> usize {
        let mut world = World::at_level(33);
        world.settings.idle_interval_ms = interval_ms;
        world.reset_soft();
        let mut count = 0;
        for ms in 1..=1_000 {
            world.now_ms = ms;
            while next_due(&world.soft).0 <= ms {
                count += world.rule(run).len();
            }
        }
        count
    }

    #[test]
    fn noop_records_are_written_in_the_configured_interval() {
        assert_eq!([500, 100, 0].map(written_in_a_second), [2, 10, 0]);
    }
}

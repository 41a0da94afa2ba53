//! BrokerRegistration and UnregisterBroker (KIP-631, KIP-858, KIP-966), and the broker epoch in
//! other requests.
//!
//! * A registration gets the first error that applies. A new incarnation needs the end of the old
//!   one's session. It starts fenced, with the offset of its last step as its epoch. The same
//!   incarnation keeps its epoch and its state.
//! * Before the record of a new incarnation, a removal or a fencing, the broker has left every ISR,
//!   except as its last member without ELR. Unless the new incarnation proves a clean shutdown with
//!   the old epoch, it has left every ELR, too. As in Kafka, a removal alone keeps it there.
//! * Before a registration loses a directory, the replicas in it have left their ISRs.

use kafka_protocol::messages::BrokerRegistrationRequest as Registration;
use kraftd_core::controller::{Reply, Request};
use kraftd_core::image::{FoundPartition, Image, Partition};
use kraftd_core::records::{Record, RegisterBrokerRecord};
use kraftd_core::types::features::{KRAFT_VERSION, METADATA_VERSION};
use kraftd_core::types::{ErrorCode as Code, Uuid};

use super::model::{self, Found, has_duplicate};
use super::partitions_changed::Plan;
use super::{Decision, Outcome, Soft, Verdict, code_of, first};

/// A request of the broker `id` with this epoch.
pub(super) fn sender(
    it: &mut Decision<'_>,
    (id, epoch): (i32, i64),
    request: &Request,
    outcome: Outcome<'_>,
) {
    let is_early = matches!(request, Request::AssignReplicasToDirs(_))
        && model::level(it.before) < model::DIRECTORY_LEVEL;
    let is_stale = model::broker(it.before, id).is_none_or(|it| it.epoch.0 != epoch);
    let due = first(&[
        (is_early, Code::UnsupportedVersion, "directory too early"),
        (is_stale, Code::StaleBrokerEpoch, "stale broker epoch"),
    ]);
    // `directories_assigned` checks a hold.
    let is_held = matches!(request, Request::AssignReplicasToDirs(_))
        && code_of(outcome) == Code::LeaderNotAvailable.code();
    it.expect(due, if is_held { 0 } else { code_of(outcome) }, request);
    if let Some(Ok(Reply::AllocateProducerIds(block))) = outcome {
        let (start, next) = (it.before.next_producer_id(), it.after.next_producer_id());
        invariant!(
            (block.producer_id_start.0, block.producer_id_len, next)
                == (start, 1_000, start + 1_000),
            "{block:?} follows {start}"
        );
    }
}

#[rustfmt::skip]
fn error(it: &Decision<'_>, soft: &Soft, request: &Registration) -> Option<Verdict> {
    let (id, image, dirs) = (request.broker_id.0, it.before, &request.log_dirs);
    let other = model::broker(image, id).filter(|old| old.incarnation != request.incarnation_id);
    let contact = other.and_then(|old| soft.contacts.get(&(id, old.epoch.0)));
    let session_ms = it.settings.session_timeout_ms;
    let has_left = model::level(image) < model::KAFKA_4_LEVEL
        && other.is_some_and(|old| old.fenced && old.epoch.0 == request.previous_broker_epoch);
    let is_alive = !has_left && contact.is_some_and(|at| it.now.instant.0 - at <= session_ms);
    let has_dirs = model::level(image) >= model::DIRECTORY_LEVEL;
    let is_reserved = |dir: &Uuid| dir.as_u128() < 100;
    let are_invalid = dirs.is_empty() || dirs.iter().any(is_reserved) || has_duplicate(dirs);
    let mut others = image.brokers().values().filter(|other| other.id.0 != id);
    let are_taken = others.any(|other| other.directories.iter().any(|dir| dirs.contains(dir)));
    // Of listeners with the same name, the last one counts.
    let has_bad_listener = request.listeners.iter().enumerate().any(|(at, it)| {
        let counts = request.listeners[at + 1..].iter().all(|later| later.name != it.name);
        it.name.is_empty()
            || !(0..=3).contains(&it.security_protocol)
            || (counts && (it.host.is_empty() || it.port == 0))
    });
    let levels = Vec::from_iter(image.features().iter().chain([(KRAFT_VERSION, it.kraft_version)]));
    let level = |name: &str| levels.iter().find(|it| it.0 == name).map_or(0, |it| it.1);
    let is_outside = request.features.iter().any(|it| {
        !(it.min_supported_version..=it.max_supported_version).contains(&level(&it.name))
    });
    let lacks = |name: &str| request.features.iter().all(|it| it.name.as_str() != name);
    let is_foreign = request.cluster_id.as_str() != it.settings.cluster_id;
    let (invalid, unsupported) = (Code::InvalidRegistration, Code::UnsupportedVersion);
    first(&[
        (is_foreign, Code::InconsistentClusterId, "broker of another cluster"),
        (id < 0, invalid, "broker with a negative id"),
        (is_alive, Code::DuplicateBrokerRegistration, "broker with a live session"),
        (request.is_migrating_zk_broker, Code::BrokerIdNotRegistered, "broker of ZooKeeper"),
        (has_dirs && are_invalid, invalid, "broker with invalid directories"),
        (has_dirs && are_taken, invalid, "broker with the directory of another"),
        (has_bad_listener, invalid, "broker with an invalid listener"),
        (is_outside, unsupported, "broker without a finalized level"),
        (lacks(METADATA_VERSION), invalid, "broker without metadata.version"),
        (levels.iter().any(|it| it.1 != 0 && lacks(it.0)), unsupported, "broker without a feature"),
    ])
}

fn is_clean(image: &Image, (version, request): (i16, &Registration)) -> bool {
    let old = model::broker(image, request.broker_id.0);
    old.is_some_and(|it| version >= 3 && it.epoch.0 == request.previous_broker_epoch)
}

/// Whether the replicas of the old incarnation must leave the ELR.
pub(super) fn has_lost_records(image: &Image, request: (i16, &Registration)) -> bool {
    model::has_elr(image) && !is_clean(image, request)
}

/// Returns false if the request needs further steps.
pub(super) fn registration(
    it: &mut Decision<'_>,
    soft: &mut Soft,
    (version, request): (i16, &Registration),
    outcome: Outcome<'_>,
) -> bool {
    let due = error(it, soft, request);
    if let Some((Code::DuplicateBrokerRegistration, _)) = due
        && let Some(old) = model::broker(it.before, request.broker_id.0)
    {
        let requests = soft.requests.entry((old.id.0, old.epoch.0)).or_default();
        requests.refusal(it.now.instant.0);
    }
    let record = it.records().find_map(|it| match it {
        Record::RegisterBroker(record) => Some(record),
        _ => None,
    });
    // The reply may be that of a later step.
    let is_begun = due.is_none() && record.is_none() && !it.records.is_empty();
    if !is_begun && !it.expect(due, code_of(outcome), request) {
        return true;
    }
    let (id, has_lost) = (
        request.broker_id.0,
        has_lost_records(it.before, (version, request)),
    );
    let mut plan = Plan::default();
    if model::broker(it.before, id).is_none_or(|old| old.incarnation != request.incarnation_id) {
        it.doubts
            .registers(it.after, id, is_clean(it.before, (version, request)));
        let is_member =
            |it: Partition<'_>| it.isr().contains(&id) || (has_lost && it.elr().contains(&id));
        for found in Found::all(it.before, is_member) {
            plan.add(&found, found.left_by(id, has_lost));
        }
        for found in Found::all(it.before, |it| it.replicas().contains(&id)) {
            if let Some(new) = found.pinned(id, &request.log_dirs) {
                plan.add(&found, new);
            }
        }
    }
    plan.holds(it, record.is_some());
    if let Some(record) = record {
        invariant!(
            is_record_of(it, soft, (version, request), record),
            "{request:?} at offset {} writes {record:?}",
            it.begin
        );
    }
    record.is_some()
}

/// Whether this decision may end the registration with this record.
pub(super) fn is_record_of(
    it: &mut Decision<'_>,
    soft: &Soft,
    (version, request): (i16, &Registration),
    record: &RegisterBrokerRecord,
) -> bool {
    let (id, has_lost) = (
        request.broker_id.0,
        has_lost_records(it.before, (version, request)),
    );
    let same = model::broker(it.before, id).filter(|it| it.incarnation == request.incarnation_id);
    let state = same.map(|it| (it.epoch.0, it.fenced, it.in_controlled_shutdown));
    let has_directories = model::level(it.before) >= model::DIRECTORY_LEVEL;
    it.count(match same {
        Some(_) => "incarnation registered again",
        None if has_lost => "broker registered after an unclean stop",
        None => "broker registered",
    });
    if same.is_none() && (record.broker_id, record.incarnation_id) == (id, request.incarnation_id) {
        it.doubts
            .registers(it.after, id, is_clean(it.before, (version, request)));
    }
    let is_eligible = || it.after.partitions().any(|it| it.state.elr().contains(&id));
    error(it, soft, request).is_none()
        && (record.broker_id, record.incarnation_id) == (id, request.incarnation_id)
        && (
            record.broker_epoch,
            record.fenced,
            record.in_controlled_shutdown,
        ) == state.unwrap_or((it.begin, true, false))
        && record.rack.as_deref() == request.rack.as_deref()
        && record.features.len() == request.features.len()
        && record.log_dirs
            == request.log_dirs[..request.log_dirs.len() * usize::from(has_directories)]
        && (same.is_some() || !has_lost || !is_eligible())
}

/// Returns false if the request needs further steps.
pub(super) fn removal(it: &mut Decision<'_>, id: i32, outcome: Outcome<'_>) -> bool {
    let is_registered = model::broker(it.before, id).is_some();
    let is_removed = model::broker(it.after, id).is_none();
    let due = (!is_registered).then_some((Code::BrokerIdNotRegistered, "removal of no broker"));
    if is_removed && !it.expect(due, code_of(outcome), &id) {
        return true;
    }
    let mut plan = Plan::default();
    for found in Found::all(it.before, |it| {
        it.isr().contains(&id) || it.elr().contains(&id)
    }) {
        plan.add(&found, found.left_by(id, false));
    }
    plan.holds(it, is_removed);
    is_removed
}

/// The broker neither leads nor is in sync in the selected partitions.
fn has_left(image: &Image, id: i32, record: &Record, is_wanted: impl Fn(Partition<'_>) -> bool) {
    for FoundPartition {
        topic,
        index,
        state: it,
    } in image.partitions().filter(|it| is_wanted(it.state))
    {
        let may_stay = it.isr().len() == 1 && !model::has_elr(image);
        invariant!(
            it.leader() != id && (may_stay || !it.isr().contains(&id)),
            "{record:?}, but {}-{index} is {it:?}",
            topic.name()
        );
    }
}

/// Checks the records about brokers of any decision, and notes them.
pub(super) fn note_records(it: &Decision<'_>, soft: &mut Soft) {
    for (record, image) in it.records().zip(it.images) {
        match record {
            Record::RegisterBroker(new) => {
                let id = new.broker_id;
                if model::broker(image, id).is_none_or(|it| it.incarnation != new.incarnation_id) {
                    has_left(image, id, record, |_| true);
                    soft.failed.remove(&id);
                }
                soft.offsets.remove(&id);
                soft.moved.insert(id);
                // A later step of the shutdown can begin it again.
                if soft.shutdowns.remove(&id).is_some() && !new.fenced && !it.is_whole() {
                    soft.shutdowns.insert(id, None);
                }
            }
            Record::UnregisterBroker(gone) => {
                has_left(image, gone.broker_id, record, |_| true);
                soft.shutdowns.remove(&gone.broker_id);
            }
            Record::BrokerRegistrationChange(change) => {
                let (id, left) = (change.broker_id, &change.log_dirs);
                soft.offsets.remove(&id);
                if change.fenced > 0 {
                    has_left(image, id, record, |_| true);
                    soft.shutdowns.remove(&id);
                    soft.leaving.remove(&id);
                } else if change.fenced < 0 {
                    soft.moved.remove(&id);
                }
                let old = model::broker(image, id).filter(|_| !left.is_empty());
                if let Some(old) = old.map(|it| &it.directories) {
                    let is_lost = |it: Uuid| old.contains(&it) && !left.contains(&it);
                    has_left(image, id, record, |it| {
                        it.directory_of(id).is_some_and(is_lost)
                    });
                }
            }
            Record::PartitionChange(it) => soft.moved.extend(it.adding_replicas.iter().flatten()),
            Record::Partition(_)
            | Record::Config(_)
            | Record::ClearElr(_)
            | Record::FeatureLevel(_) => {}
            _ => continue,
        }
        (soft.changed_at, soft.idle_checks) = (it.now.instant.0, 0);
    }
}

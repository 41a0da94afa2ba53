//! Keeps a second process with the id of a running broker from taking that broker's replicas
//! offline.
//!
//! The second process cannot register. But it reads the broker's epoch from the metadata, and uses
//! it to report its own log directories. Kafka then takes the replicas of the registered process
//! offline.
//!
//! That report can arrive before the attempt to register, above all at a new active controller. So
//! a directory is *foreign* if the registered process has never named it: neither in its
//! registration, nor as failed in a heartbeat. Each heartbeat repeats all failed directories.
//!
//! A broker that returns on a new disk sends the same requests. Only the heartbeats of the
//! registered process tell the two cases apart, so the refusals end when those heartbeats do.

use std::collections::{BTreeMap, BTreeSet};

use super::ProtectionPolicy;
use crate::controller::View;
use crate::controller::brokers::sessions::Sessions;
use crate::image::Broker;
use crate::types::ids::is_reserved;
use crate::types::{BrokerEpoch, Instant, NodeId, Uuid};

/// For how long after its refused registration a second process counts as running, unless the
/// session timeout is longer. It retries within half a session timeout, and exits after a minute;
/// a supervisor may then start it again.
const SECOND_PROCESS_LIFETIME_MS: u64 = 30_000;
/// The limit on the failed directories that we remember per broker, since the broker chooses them.
const FAILED_DIRECTORIES_MAX: usize = 1_000;

/// A registration that was refused because another process has a session with the same broker id.
struct DuplicateRegistration {
    refused_at: Instant,
    /// The address of the first listener that the refused process advertises.
    address: Option<String>,
}

/// The refused duplicate registrations and the failed log directories of one broker, during one
/// broker epoch.
#[derive(Default)]
struct SecondProcessObservations {
    /// The directories that the registered process has named as failed in its heartbeats.
    failed_directories: BTreeSet<Uuid>,
    /// The last duplicate registration since the broker's last heartbeat. It may come from a
    /// restart after a crash of the registered process.
    unconfirmed: Option<DuplicateRegistration>,
    /// The last duplicate registration that a heartbeat has followed, which proves that two
    /// processes ran at the same time.
    confirmed: Option<DuplicateRegistration>,
}

/// Recognizes the AssignReplicasToDirs requests of a second process with the id of a running
/// broker.
#[derive(Default)]
pub(in crate::controller) struct SecondProcessDetector {
    /// What we know of second processes, by broker id and epoch. Each registered broker has at most
    /// one entry.
    evidence: BTreeMap<(NodeId, BrokerEpoch), SecondProcessObservations>,
}

impl SecondProcessDetector {
    /// The duplicate registrations and failed directories of `broker` in its current epoch.
    /// Creating this entry evicts those of all ended broker epochs.
    fn observations_mut(
        &mut self,
        view: &View<'_>,
        broker: &Broker,
    ) -> &mut SecondProcessObservations {
        let key = (broker.id, broker.epoch);
        if !self.evidence.contains_key(&key) {
            let current_epoch = |id| view.image.broker(id).map(|registered| registered.epoch);
            self.evidence
                .retain(|(id, epoch), _| current_epoch(*id) == Some(*epoch));
        }
        self.evidence.entry(key).or_default()
    }

    /// Records that a process that advertises `address` has tried to register with the id of
    /// `broker`, which still has a session.
    pub(in crate::controller) fn on_duplicate_registration(
        &mut self,
        view: &View<'_>,
        broker: &Broker,
        address: Option<String>,
    ) {
        self.observations_mut(view, broker).unconfirmed = Some(DuplicateRegistration {
            refused_at: view.now.instant,
            address,
        });
    }

    pub(super) fn on_heartbeat(
        &mut self,
        view: &View<'_>,
        broker: &Broker,
        failed_directories: &[Uuid],
    ) {
        if !failed_directories.is_empty() {
            let known = &mut self.observations_mut(view, broker).failed_directories;
            known.extend(
                failed_directories
                    .iter()
                    .take(FAILED_DIRECTORIES_MAX - known.len()),
            );
        }

        // The registered process is alive, so the refused registration came from a second one.
        if let Some(evidence) = self.evidence.get_mut(&(broker.id, broker.epoch))
            && let Some(duplicate) = evidence.unconfirmed.take()
        {
            evidence.confirmed = Some(duplicate);
        }
    }

    /// The confirmed duplicate registration for `broker`, for as long as both processes seem to
    /// run.
    fn running_second_process(
        &self,
        view: &View<'_>,
        sessions: &Sessions,
        broker: &Broker,
    ) -> Option<&DuplicateRegistration> {
        let now = view.now.instant;
        let session_ms = view.settings.session_timeout_ms;
        let duplicate = self
            .evidence
            .get(&(broker.id, broker.epoch))?
            .confirmed
            .as_ref()?;

        let is_recent =
            now.since(duplicate.refused_at) <= SECOND_PROCESS_LIFETIME_MS.max(session_ms);
        (is_recent && sessions.has_session(broker.id, broker.epoch, now, session_ms))
            .then_some(duplicate)
    }

    /// Whether an assignment of replicas to `directory` must be refused, because the registered
    /// process of `broker` still runs and has never named that directory.
    pub(in crate::controller) fn is_foreign_directory(
        &self,
        view: &View<'_>,
        sessions: &Sessions,
        broker: &Broker,
        directory: Uuid,
    ) -> bool {
        let evidence = self.evidence.get(&(broker.id, broker.epoch));
        let has_failed =
            evidence.is_some_and(|evidence| evidence.failed_directories.contains(&directory));
        if is_reserved(directory) || broker.has_online_dir(directory) || has_failed {
            return false;
        }

        let is_confirmed = self
            .running_second_process(view, sessions, broker)
            .is_some();
        let is_running = is_confirmed || has_missed_no_heartbeat(view, sessions, broker);
        is_running && ProtectionPolicy::of(view).holds_replaced_disks()
    }

    /// The brokers that have a second process, each with the address that this process advertises.
    pub(super) fn brokers_with_second_process(
        &self,
        view: &View<'_>,
        sessions: &Sessions,
    ) -> impl Iterator<Item = (NodeId, String)> {
        view.image.brokers().values().filter_map(move |broker| {
            let address = self
                .running_second_process(view, sessions, broker)?
                .address
                .clone();
            Some((broker.id, address.unwrap_or_default()))
        })
    }
}

/// Whether `broker` is unfenced, and its last heartbeat is less than 3 s old (by default), which is
/// about the shortest restart. The activation of a controller counts as a heartbeat.
fn has_missed_no_heartbeat(view: &View<'_>, sessions: &Sessions, broker: &Broker) -> bool {
    // The controller's static config may lack the brokers' heartbeat interval, so the session
    // timeout bounds the limit.
    let session_ms = view.settings.session_timeout_ms;
    let limit_ms = (view.settings.heartbeat_interval_ms * 3 / 2).clamp(session_ms / 3, session_ms);

    let last_contact = sessions.last_heartbeat_time(broker.id, broker.epoch);
    !broker.fenced && last_contact.is_some_and(|at| view.now.instant.since(at) < limit_ms)
}

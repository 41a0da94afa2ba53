//! A second process with the id of a running broker.
//!
//! Its registration is refused, but it reads the broker's epoch from the metadata, and reports its
//! own directories with it. Kafka then takes the replicas of the registered process offline.
//!
//! The report can arrive before the registration, above all at a new active controller. So a
//! directory is *foreign* if the registered process has never named it: neither in its
//! registration, nor as failed in a heartbeat. Each heartbeat repeats all failed directories.
//!
//! A broker that returns on a new disk sends the same requests. Only the heartbeats of the
//! registered process tell both apart, so the rule ends with them.

use std::collections::{BTreeMap, BTreeSet};

use super::SafeguardPolicy;
use crate::controller::View;
use crate::controller::brokers::sessions::Sessions;
use crate::image::Broker;
use crate::types::ids::is_reserved;
use crate::types::{BrokerEpoch, Instant, NodeId, Uuid};

/// A refused process counts for so long, or for a longer session. It tries again within half a
/// session, and exits after a minute; a supervisor may then start it again.
const CLAIM_MS: u64 = 30_000;
/// For each broker, which chooses the ids.
const FAILED_MAX: usize = 1_000;

/// A refused registration.
struct Claim {
    at: Instant,
    /// The first advertised listener.
    address: Option<String>,
}

/// What the controller has seen during one broker epoch.
#[derive(Default)]
struct Seen {
    failed: BTreeSet<Uuid>,
    /// The last claim since the last heartbeat. The registered process may have crashed.
    open: Option<Claim>,
    /// The last claim that a heartbeat has followed: two processes have run at once.
    confirmed: Option<Claim>,
}

/// Has at most one entry for each registered broker.
#[derive(Default)]
pub(super) struct SecondProcesses(BTreeMap<(NodeId, BrokerEpoch), Seen>);

impl SecondProcesses {
    fn entry(&mut self, view: &View<'_>, broker: &Broker) -> &mut Seen {
        let key = (broker.id, broker.epoch);
        if !self.0.contains_key(&key) {
            let current = |id| view.image.broker(id).map(|known| known.epoch);
            self.0.retain(|(id, epoch), _| current(*id) == Some(*epoch));
        }
        self.0.entry(key).or_default()
    }

    pub(super) fn on_refusal(&mut self, view: &View<'_>, broker: &Broker, address: Option<String>) {
        let at = view.now.instant;
        self.entry(view, broker).open = Some(Claim { at, address });
    }

    pub(super) fn on_heartbeat(&mut self, view: &View<'_>, broker: &Broker, failed: &[Uuid]) {
        if !failed.is_empty() {
            let known = &mut self.entry(view, broker).failed;
            known.extend(failed.iter().take(FAILED_MAX - known.len()));
        }
        if let Some(seen) = self.0.get_mut(&(broker.id, broker.epoch))
            && let Some(claim) = seen.open.take()
        {
            seen.confirmed = Some(claim);
        }
    }

    /// The confirmed claim, while both processes seem to run.
    fn claim(&self, view: &View<'_>, sessions: &Sessions, broker: &Broker) -> Option<&Claim> {
        let (now, session_ms) = (view.now.instant, view.settings.session_timeout_ms);
        let claim = self.0.get(&(broker.id, broker.epoch))?.confirmed.as_ref()?;
        let is_recent = now.since(claim.at) <= CLAIM_MS.max(session_ms);
        (is_recent && sessions.has_session(broker.id, broker.epoch, now, session_ms))
            .then_some(claim)
    }

    /// Whether the report of this directory must change nothing.
    pub(super) fn refuses(
        &self,
        view: &View<'_>,
        sessions: &Sessions,
        broker: &Broker,
        directory: Uuid,
    ) -> bool {
        let seen = self.0.get(&(broker.id, broker.epoch));
        let has_failed = seen.is_some_and(|seen| seen.failed.contains(&directory));
        if is_reserved(directory) || broker.has_online_dir(directory) || has_failed {
            return false;
        }
        let is_confirmed = self.claim(view, sessions, broker).is_some();
        let is_running = is_confirmed || is_on_time(view, sessions, broker);
        is_running && SafeguardPolicy::of(view).holds_replaced_disks()
    }

    /// The brokers with a second process, each with the address that this process advertises.
    pub(super) fn confirmed(
        &self,
        view: &View<'_>,
        sessions: &Sessions,
    ) -> impl Iterator<Item = (NodeId, String)> {
        view.image.brokers().values().filter_map(move |broker| {
            let address = self.claim(view, sessions, broker)?.address.clone();
            Some((broker.id, address.unwrap_or_default()))
        })
    }
}

/// Whether an unfenced broker has missed no heartbeat: for 3 s by default, which is about the
/// shortest restart. The controller's file may lack the brokers' interval. The activation of a
/// controller counts as a heartbeat.
fn is_on_time(view: &View<'_>, sessions: &Sessions, broker: &Broker) -> bool {
    let session_ms = view.settings.session_timeout_ms;
    let limit_ms = (view.settings.heartbeat_interval_ms * 3 / 2).clamp(session_ms / 3, session_ms);
    let contact = sessions.last_contact(broker.id, broker.epoch);
    !broker.fenced && contact.is_some_and(|at| view.now.instant.since(at) < limit_ms)
}

//! Brokers that find a new active controller late, or that have died with the old one.

use kraftd_core::controller::Request;
use kraftd_core::types::NodeId;

use super::World;
use super::link::{Call, Caller};
use crate::brokers::FIRST;
use crate::invariants::controller::late_brokers::{EXTENDED, FIRST_SESSION_MS_MAX};

/// From the end of a session until the fencing is committed, with a late timer and a slow message.
const FENCING_MS: u64 = 700;

impl World {
    pub(super) fn find_the_leader_late(&mut self) {
        let session_ms = self.settings.session_timeout_ms;
        // A stuck request would crash the broker between two scenarios.
        self.ailments.has_stuck_requests = false;

        // It reaches no controller for more than a session, but answers probes.
        let late_ms = session_ms + 1_000 + self.rng.brokers.below(15_000);
        self.fail_over_after(|world| world.brokers[0].cut_until = u64::MAX);
        self.stays_unfenced_for(late_ms);
        self.brokers[0].cut_until = 0;
        self.stays_unfenced_for(session_ms);

        // It only fetches, and a firewall hides its port.
        self.fail_over_after(Self::fetch_without_heartbeats);
        self.stays_unfenced_for(late_ms);
        self.end_troubles();
        self.until_counted(EXTENDED);

        // It never finds the leader.
        self.fail_over_after(|world| world.brokers[0].cut_until = u64::MAX);
        self.stays_unfenced_for(FIRST_SESSION_MS_MAX - 100);
        self.is_fenced_within(100 + FENCING_MS, "beyond the limit");

        // Its host has died too, or dies during the extension.
        self.fail_over_after(Self::silence_first_broker);
        self.is_fenced_within(session_ms + FENCING_MS, "without a sign of life");
        self.fail_over_after(|world| world.brokers[0].cut_until = u64::MAX);
        self.stays_unfenced_for(late_ms);
        self.silence_first_broker();
        self.is_fenced_within(session_ms / 4 + FENCING_MS, "after its last sign of life");

        // The fetches may be those of a new process.
        self.fail_over_after(Self::fetch_without_heartbeats);
        self.register_another_incarnation();
        self.is_fenced_within(session_ms + FENCING_MS, "beside another incarnation");

        // The finding about that process stays for half a minute, and an operator who follows after
        // this script could do nothing about it.
        self.wait(35_000);
    }

    fn fetch_without_heartbeats(&mut self) {
        let troubles = &mut self.brokers[0].troubles;
        (troubles.recovers_until, troubles.recovers_silently) = (u64::MAX, true);
        self.brokers[0].apart_until = u64::MAX;
    }

    fn silence_first_broker(&mut self) {
        let broker = &mut self.brokers[0];
        (broker.cut_until, broker.apart_until) = (u64::MAX, u64::MAX);
    }

    fn end_troubles(&mut self) {
        let broker = &mut self.brokers[0];
        (broker.cut_until, broker.apart_until) = (0, 0);
        broker.troubles.recovers_until = 0;
        self.until_cluster("unfenced brokers", Self::are_brokers_unfenced);
        self.until_in_sync();
    }

    /// Returns when the next controller has become active.
    fn fail_over_after(&mut self, trouble: impl FnOnce(&mut Self)) {
        let old_leader = self.leader_now();
        trouble(self);
        self.keep_down(old_leader);
        self.reach("a new active controller", |world| {
            world.leaders().any(|at| world.hosts[at].is_active())
        });
        self.start_again(old_leader);
    }

    fn register_another_incarnation(&mut self) {
        let mut request = self.brokers[0].registration(&self.settings);
        if let Request::BrokerRegistration(registration) = &mut request {
            registration.incarnation_id = self.rng.brokers.uuid();
        }
        self.call(Call::new(Caller::Absent, self.leader_now(), 4, request));
    }

    fn is_first_broker_fenced(&self) -> bool {
        let broker = self.invariants.images.newest().broker(NodeId(FIRST));
        broker.is_some_and(|broker| broker.fenced)
    }

    fn stays_unfenced_for(&mut self, ms: u64) {
        let is_fenced = self.run_until(self.now + ms, Self::is_first_broker_fenced);
        invariant!(!is_fenced, "a broker that shows signs of life is fenced");
    }

    fn is_fenced_within(&mut self, ms: u64, when: &str) {
        let is_fenced = self.run_until(self.now + ms, Self::is_first_broker_fenced);
        invariant!(is_fenced, "a first session is extended {when}");
        self.end_troubles();
    }
}

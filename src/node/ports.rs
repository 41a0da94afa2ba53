//! Connects to the listeners of brokers while this node is a standby controller.

use super::core::Node;
use super::interface::Effect;
use super::state::Leading;
use crate::controller::brokers::ports::Ports;
use crate::controller::{SoftState, View};
use crate::raft::Request;
use crate::types::Now;

impl Node {
    /// Old metadata would name addresses that no longer belong to a broker.
    pub(super) fn stands_by(&self) -> bool {
        let is_active = matches!(self.leading, Leading::Active { .. });
        self.published.is_current && !is_active && !self.only_observes()
    }

    pub(super) fn watch_ports(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.ports.has_standby_work(now.instant) && self.stands_by() {
            self.with_ports(now, Ports::stand_by);
            effects.extend(
                self.ports
                    .knocks
                    .drain(..)
                    .map(|it| Effect::Knock(Box::new(it))),
            );
        }
    }

    /// Gives the evidence to the soft state of a new active controller.
    pub(super) fn hand_over_ports(&mut self, now: Now, soft: &mut SoftState) {
        soft.crashes
            .take_over(std::mem::take(&mut self.ports), now.instant);
        let (voters, observers) = self.raft.replicas(now).unwrap_or_default();
        for replica in voters
            .iter()
            .chain(&observers)
            .filter(|it| it.last_fetch >= 0)
        {
            soft.crashes.fetched(replica.key.id);
        }
    }

    /// After a failover, a broker fetches up to a heartbeat interval before its first heartbeat.
    pub(super) fn note_fetch(&mut self, request: &Request) {
        if let (Request::Fetch(fetch), Leading::Active { soft, .. }) = (request, &mut self.leading)
        {
            soft.crashes.fetched(fetch.replica.id);
        }
    }

    pub(super) fn with_ports(&mut self, now: Now, work: impl FnOnce(&mut Ports, &View<'_>)) {
        let mut ports = std::mem::take(&mut self.ports);
        work(&mut ports, &self.view(now, &[]));
        self.ports = ports;
    }
}

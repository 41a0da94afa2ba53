//! Every request gets exactly one response, unless its process ends.

use std::collections::BTreeMap;

use kraftd_core::types::Ticket;

/// The open requests with their nodes.
#[derive(Debug, Default)]
pub(crate) struct Invariant {
    open: BTreeMap<Ticket, usize>,
}

impl Invariant {
    pub(crate) fn received(&mut self, ticket: Ticket, node: usize) {
        self.open.insert(ticket, node);
    }

    pub(crate) fn answered(&mut self, ticket: Ticket, node: usize) {
        invariant!(
            self.open.remove(&ticket) == Some(node),
            "t{} is not open at {node}, or has two responses",
            ticket.0
        );
    }

    pub(crate) fn process_died(&mut self, node: usize) {
        self.open.retain(|_, received| *received != node);
    }

    /// Whether all requests before `oldest` have their response.
    pub(crate) fn is_done_before(&self, oldest: Ticket) -> bool {
        self.open.range(..oldest).next().is_none()
    }

    pub(crate) fn at_rest(&self, oldest: Ticket) {
        let stuck = self.open.first_key_value();
        invariant!(self.is_done_before(oldest), "{stuck:?} got no response");
    }
}

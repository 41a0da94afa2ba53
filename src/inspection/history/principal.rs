//! Selects the changes of one principal, and counts those that name none.
//!
//! A change has no principal if audit records were off, or if a Java controller wrote it. Anyone
//! may have made such a change, so a list without it is no proof that a principal changed nothing.

use std::collections::BTreeSet;

use kraftd_core::keys::SICK_BROKERS;
use kraftd_core::raft::VoterNode;
use kraftd_core::types::features::METADATA_VERSION;
use kraftd_core::types::format::{clock, count, form};
use kraftd_core::types::{NodeId, OneLine, Timestamp, Uuid};

use super::causes::{NO_REQUESTER, is_noise};
use super::change::Change;
use super::effects::Effect;
use super::feed::Event;
use super::filter::Filter;

/// Narrows the events of a [`Filter`] to those of one principal, batch by batch.
#[derive(Debug)]
pub struct PrincipalSearch<'a> {
    principal: String,
    filter: &'a Filter,
    has_match: bool,
    unattributed: Option<Unattributed>,
    /// The members of the newest voter set so far.
    voters: Option<BTreeSet<(NodeId, Uuid)>>,
}

/// The changes that a client may have requested, but that have no audit record.
#[derive(Debug)]
struct Unattributed {
    count: usize,
    first: Timestamp,
    last: Timestamp,
}

impl<'a> PrincipalSearch<'a> {
    /// `principal` has its type, as in `User:shop`.
    pub const fn new(principal: String, filter: &'a Filter) -> Self {
        Self {
            principal,
            filter,
            has_match: false,
            unattributed: None,
            voters: None,
        }
    }

    /// Keeps the events of the next batch that the principal has caused, and those that stand for
    /// missing or unreadable records.
    pub fn narrow(&mut self, batch: &mut Vec<Event>) {
        // These batches hold what `format` has stored, which no client has requested.
        let is_bootstrap = batch.iter().any(|event| match &event.change {
            Change::Feature(name, levels) => name == METADATA_VERSION && levels.before.is_none(),
            Change::Leader(..) => true,
            _ => false,
        });

        for event in &*batch {
            let may_be_requested = match &event.change {
                Change::Voters(voters) => self.update_voters(voters),
                change => may_be_requested(change),
            };
            if self.filter.accepts(&event.change) {
                self.has_match |= self.is_cause_of(event);
                if event.by.is_none() && may_be_requested && !is_bootstrap {
                    self.count_unattributed(event.time);
                }
            }
        }

        batch.retain(|event| self.is_cause_of(event) || event.change.is_unknown());
    }

    fn is_cause_of(&self, event: &Event) -> bool {
        (event.by.as_ref()).is_some_and(|by| by.principal == self.principal)
    }

    /// Remembers a voter set, and returns whether its members may differ from the previous one. A
    /// voter that reports its address causes a new set too.
    fn update_voters(&mut self, voters: &[VoterNode]) -> bool {
        let members = voters
            .iter()
            .map(|voter| (voter.key.id, voter.key.directory));
        let previous = self.voters.replace(members.collect());
        previous != self.voters
    }

    fn count_unattributed(&mut self, time: Timestamp) {
        let unattributed = self.unattributed.get_or_insert(Unattributed {
            count: 0,
            first: time,
            last: time,
        });
        unattributed.count += 1;
        unattributed.last = time;
    }

    /// Whether no change names the principal, although it may have made some.
    pub const fn is_inconclusive(&self) -> bool {
        !self.has_match && self.unattributed.is_some()
    }

    /// The warning that the list may lack changes of the principal.
    pub fn warning(&self, now: Timestamp) -> Option<String> {
        let unattributed = self.unattributed.as_ref()?;
        let [first, last] = [unattributed.first, unattributed.last].map(|time| clock(time, now));
        let when = if first == last {
            format!("at {first}")
        } else {
            format!("from {first} to {last}")
        };

        let them = form(unattributed.count, "it", "them");
        Some(format!(
            "{} {when} {} no recorded principal, so {} may have made {them}. Omit --principal to \
             list {them}. {NO_REQUESTER}",
            count(unattributed.count, "change"),
            form(unattributed.count, "has", "have"),
            OneLine(&self.principal)
        ))
    }
}

/// Whether an administrative request may have caused this change.
fn may_be_requested(change: &Change) -> bool {
    match change {
        Change::Config(config) => config.key != SICK_BROKERS && !is_noise(change),
        // Nodes register, and brokers are fenced, without an administrator.
        Change::Broker(_, states) => states.after.is_none(),
        Change::Controller(_, states) => states.after.is_none(),
        // Other elections do not count, because the controller makes them after each restart of a
        // broker. The warning would then appear although the audit was always on.
        Change::Partition(partition) => {
            partition.is_plainly_unclean() || Effect::of(partition).changes_assignment()
        }
        Change::ProducerIds(_) | Change::Leader(..) | Change::Migration(_) => false,
        _ => true,
    }
}

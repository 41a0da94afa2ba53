//! What must be true for an action to help. kraftd never advises an action whose premise its own
//! observations contradict.

use kraftd_common::reason::PortSymptom;
use kraftd_core::types::format::age_ms;
use kraftd_core::types::silence::STOP_EVIDENCE_MS;
use kraftd_core::types::{NodeId, NoteKind};

use super::Action;
use crate::facts::subject::Subject;

/// A fact about the broker with this id, on which an action relies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Premise {
    /// No process of the broker runs.
    IsDown(i32),
    /// The broker's lagging replicas are catching up.
    Advances(i32),
    /// The broker has a log directory that has failed.
    HasFailedDisk(i32),
}

impl Action {
    /// The premise of the action, or `None` if the metadata alone shows whether it helps.
    pub const fn premise(&self) -> Option<Premise> {
        match *self {
            Self::StartBroker(id) | Self::UnregisterBroker(id) => Some(Premise::IsDown(id)),
            Self::WaitFor(id) => Some(Premise::Advances(id)),
            Self::RepairDirectory(id) => Some(Premise::HasFailedDisk(id)),
            _ => None,
        }
    }
}

impl Subject<'_> {
    /// Whether an observation contradicts the premise. A lack of observations refutes nothing.
    pub(crate) fn refutes(&self, premise: Premise) -> bool {
        let facts = self.facts;
        let image = self.image();
        match premise {
            Premise::IsDown(id) => {
                let is_frozen = facts.port_symptom(id) == Some(PortSymptom::Silent);
                is_frozen
                    || facts.controller_list_if_cut_off(image, id).is_some()
                    || self.has_process(id)
            }
            Premise::Advances(id) => {
                // This is the progress of its lagging replicas, and of those that reassignments
                // add.
                let reports =
                    [false, true].map(|is_reassignment| facts.progress(image, id, is_reassignment));
                reports != [None; 2] && reports.iter().flatten().all(|progress| progress.is_stuck)
            }
            Premise::HasFailedDisk(id) => {
                // The broker must describe as many directories as it has in the metadata. An answer
                // from before the failure would have one more.
                let registered = image
                    .broker(NodeId(id))
                    .map(|broker| broker.directories.len());
                let described = facts
                    .brokers
                    .get(&id)
                    .and_then(|broker| broker.directory_count);

                // For a replaced disk, the action is to bring the old one back.
                described.is_some()
                    && described == registered
                    && !self.quorum().has_note(NodeId(id), NoteKind::NewDisk)
            }
        }
    }

    /// Returns the action, or the advice to inspect the broker if the action's premise is refuted.
    pub(crate) fn action_or_inspection(&self, action: Action) -> Action {
        match action.premise().filter(|premise| self.refutes(*premise)) {
            Some(Premise::IsDown(id) | Premise::Advances(id) | Premise::HasFailedDisk(id)) => {
                Action::Inspect(id)
            }
            None => action,
        }
    }

    /// Whether a process with this broker id keeps calling the controllers: it fetches metadata, or
    /// its registration is being refused.
    pub(crate) fn has_process(&self, id: i32) -> bool {
        // A broker that has just ended can still have a fresh fetch time, because the leader
        // updates it when the waiting fetch ends. So a fetch counts only well after the last event.
        let last_event = self.timeline.broker_state(id);
        let is_settled =
            last_event.is_some_and(|(time, _)| age_ms(time, self.now) > 3 * STOP_EVIDENCE_MS);
        let fetch_age_ms = self.quorum().fetch_ages_ms.get(&NodeId(id));
        if is_settled && fetch_age_ms.is_some_and(|age_ms| *age_ms <= STOP_EVIDENCE_MS) {
            return true;
        }

        let mut refusals = self.facts.refusals();
        refusals.any(|refusal| refusal.goes_on && refusal.excluded_node() == Some(NodeId(id)))
    }
}

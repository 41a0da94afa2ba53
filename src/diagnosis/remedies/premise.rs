//! What must be true for an action to help. kraftd advises no action against its own observations.

use kraftd_common::reason::PortSymptom;
use kraftd_core::types::format::age_ms;
use kraftd_core::types::silence::STOP_EVIDENCE_MS;
use kraftd_core::types::{NodeId, NoteKind};

use super::Action;
use crate::facts::subject::Subject;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Premise {
    /// No process of the broker runs.
    IsDown(i32),
    /// The replicas of the broker advance.
    Advances(i32),
    /// The broker has a log directory that has failed.
    HasFailedDisk(i32),
}

impl Action {
    /// `None` if the metadata alone shows whether the action helps.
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
    pub(crate) fn refutes(&self, premise: Premise) -> bool {
        let (facts, image) = (self.facts, self.image());
        match premise {
            Premise::IsDown(id) => {
                let is_frozen = facts.port(id) == Some(PortSymptom::Silent);
                is_frozen || facts.cut_off(image, id).is_some() || self.has_process(id)
            }
            Premise::Advances(id) => {
                let both = [false, true].map(|is_move| facts.progress(image, id, is_move));
                both != [None; 2] && both.iter().flatten().all(|progress| progress.is_stuck)
            }
            Premise::HasFailedDisk(id) => {
                // An answer from before the failure has one directory more than the metadata.
                let registered = image
                    .broker(NodeId(id))
                    .map(|broker| broker.directories.len());
                let described = facts.brokers.get(&id).and_then(|broker| broker.directories);
                // For a replaced disk, the action is to bring the old one back.
                described.is_some()
                    && described == registered
                    && !self.quorum().has_note(NodeId(id), NoteKind::NewDisk)
            }
        }
    }

    /// The action, or else a look at the broker that contradicts its premise.
    pub(crate) fn checked(&self, action: Action) -> Action {
        match action.premise().filter(|premise| self.refutes(*premise)) {
            Some(Premise::IsDown(id) | Premise::Advances(id) | Premise::HasFailedDisk(id)) => {
                Action::Inspect(id)
            }
            None => action,
        }
    }

    /// Whether a process with this id keeps calling the controllers.
    pub(crate) fn has_process(&self, id: i32) -> bool {
        let mut refusals = self.facts.refusals();
        // The leader stamps the waiting fetch of a broker that has just ended.
        let last_event = self.timeline.broker_state(id);
        let is_settled =
            last_event.is_some_and(|(time, _)| age_ms(time, self.now) > 3 * STOP_EVIDENCE_MS);
        let fetch_age_ms = self.quorum().fetch_ages_ms.get(&NodeId(id));
        (is_settled && fetch_age_ms.is_some_and(|ms| *ms <= STOP_EVIDENCE_MS))
            || refusals
                .any(|refusal| refusal.goes_on && refusal.excluded_node() == Some(NodeId(id)))
    }
}

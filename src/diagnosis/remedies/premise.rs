//! The premise of an action: what must be true for the action to help. For example, starting a
//! broker helps only if it is down. kraftd never advises an action whose premise contradicts what
//! kraftd has observed.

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
    IsDown(NodeId),
    /// The broker's lagging replicas are catching up.
    IsCatchingUp(NodeId),
    /// The broker has a log directory that has failed.
    HasFailedDisk(NodeId),
}

impl Action {
    /// The premise of the action, or `None` if the metadata alone shows whether it helps.
    pub const fn premise(&self) -> Option<Premise> {
        match *self {
            Self::StartBroker(id) | Self::UnregisterBroker(id) => Some(Premise::IsDown(id)),
            Self::WaitFor(id) => Some(Premise::IsCatchingUp(id)),
            Self::RepairDirectory(id) => Some(Premise::HasFailedDisk(id)),
            _ => None,
        }
    }
}

impl Subject<'_> {
    /// Whether something that kraftd has observed contradicts the premise. Without a relevant
    /// observation, the result is false.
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
            Premise::IsCatchingUp(id) => {
                // Get the progress of the broker's lagging replicas, and separately of the replicas
                // that reassignments add to it.
                let progress_reports =
                    [false, true].map(|is_reassignment| facts.progress(image, id, is_reassignment));
                progress_reports != [None; 2]
                    && progress_reports
                        .iter()
                        .flatten()
                        .all(|progress| progress.is_stuck)
            }
            Premise::HasFailedDisk(id) => {
                // No directory has failed if the broker describes exactly as many log directories
                // as the metadata lists. A description from before a failure would have one
                // directory more than the metadata.
                let registered_dir_count = image.broker(id).map(|broker| broker.directories.len());
                let described_dir_count = facts
                    .brokers
                    .get(&id)
                    .and_then(|broker| broker.directory_count);

                // A replaced disk refutes nothing, because the repair is then to bring the old disk
                // back.
                described_dir_count.is_some()
                    && described_dir_count == registered_dir_count
                    && !self.quorum().has_note(id, NoteKind::NewDisk)
            }
        }
    }

    /// Returns `action`, unless an observation contradicts its premise. In that case it returns
    /// [`Action::Inspect`] for the same broker.
    pub(crate) fn action_or_inspection(&self, action: Action) -> Action {
        match action.premise().filter(|premise| self.refutes(*premise)) {
            Some(Premise::IsDown(id) | Premise::IsCatchingUp(id) | Premise::HasFailedDisk(id)) => {
                Action::Inspect(id)
            }
            None => action,
        }
    }

    /// Whether a process with this broker id is still sending requests to the controllers: it
    /// fetches metadata, or its registration is being refused.
    pub(crate) fn has_process(&self, id: NodeId) -> bool {
        // A broker that has just exited can still have a recent fetch time, because the leader
        // updates that time when it answers the broker's last waiting fetch. So trust the fetch
        // time only if the broker's last change of state was well before now.
        let last_event = self.timeline.last_state_event(id);
        let is_last_event_old =
            last_event.is_some_and(|(time, _)| age_ms(time, self.now) > 3 * STOP_EVIDENCE_MS);
        let fetch_age_ms = self.quorum().fetch_ages_ms.get(&id);
        if is_last_event_old && fetch_age_ms.is_some_and(|age_ms| *age_ms <= STOP_EVIDENCE_MS) {
            return true;
        }

        let mut refusals = self.facts.refusals();
        refusals.any(|refusal| refusal.goes_on && refusal.excluded_node() == Some(id))
    }
}

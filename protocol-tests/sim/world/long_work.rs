//! Counts the events that interrupt long work of a node, so that `events.txt` can require each
//! combination. The scripts in `interruptions.rs` reach all of them.

use kraftd_core::controller::Request;
use kraftd_core::node;
use kraftd_core::types::{Epoch, Instant};
use kraftd_storage::store::JobKind;

use super::World;
use crate::process::Process;

/// Work that continues while its node handles other events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Work {
    SnapshotWrite,
    SnapshotDownload,
    SnapshotLoad,
    /// From the first commit of a leader until it is the active controller.
    Activation,
    /// The active controller changes partitions in slices, and further slices are due.
    BulkChange,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Interruption {
    Crash,
    LostLeadership,
    NewEpoch,
    Truncation,
    /// A snapshot of the leader replaces the log.
    ReplacedLog,
    VoterChange,
    TopicDeletion,
    BrokerRegistration,
}

impl Work {
    const ALL: [Self; 5] = [
        Self::SnapshotWrite,
        Self::SnapshotDownload,
        Self::SnapshotLoad,
        Self::Activation,
        Self::BulkChange,
    ];

    fn is_running_in(self, process: &Process) -> bool {
        let raft = process.node.raft();
        let is_active = process.node.published().is_active;
        match self {
            Self::SnapshotWrite => {
                let mut jobs = process.jobs.iter();
                jobs.any(|job| job.kind() == JobKind::WriteSnapshot)
            }
            Self::SnapshotDownload => raft.download_progress().is_some() && !process.is_loading,
            Self::SnapshotLoad => process.is_loading,
            Self::Activation => raft.active_epoch().is_some() && !is_active,
            // The clock of a process starts after 0, so only pending work asks for that time.
            Self::BulkChange => is_active && process.wake.is_some_and(|(at, _)| at == Instant(0)),
        }
    }

    /// The name in `events.txt`; `None` if the interruption cannot affect this work.
    pub(super) fn event(self, interruption: Interruption) -> Option<&'static str> {
        use Interruption as By;
        Some(match (self, interruption) {
            (Self::SnapshotWrite, By::Crash) => "crash during a snapshot write",
            (Self::SnapshotWrite, By::LostLeadership) => "leadership lost during a snapshot write",
            (Self::SnapshotWrite, By::Truncation) => "truncation during a snapshot write",
            (Self::SnapshotWrite, By::ReplacedLog) => "log replaced during a snapshot write",
            (Self::SnapshotWrite, By::VoterChange) => "voter change during a snapshot write",
            (Self::SnapshotDownload, By::Crash) => "crash during a snapshot download",
            (Self::SnapshotDownload, By::NewEpoch) => "new epoch during a snapshot download",
            (Self::SnapshotLoad, By::Crash) => "crash during a snapshot load",
            (Self::SnapshotLoad, By::NewEpoch) => "new epoch during a snapshot load",
            (Self::Activation, By::Crash) => "crash during an activation",
            (Self::Activation, By::LostLeadership) => "leadership lost during an activation",
            (Self::Activation, By::VoterChange) => "voter change during an activation",
            (Self::BulkChange, By::Crash) => "crash during a bulk change",
            (Self::BulkChange, By::LostLeadership) => "leadership lost during a bulk change",
            (Self::BulkChange, By::VoterChange) => "voter change during a bulk change",
            (Self::BulkChange, By::TopicDeletion) => "topic deletion during a bulk change",
            (Self::BulkChange, By::BrokerRegistration) => "registration during a bulk change",
            _ => return None,
        })
    }
}

/// What a node does before a call, and the state in which the call may interrupt that.
pub(super) struct Activity {
    works: [Option<Work>; Work::ALL.len()],
    epoch: Epoch,
    is_leader: bool,
    voter_count: usize,
}

impl Activity {
    pub(super) fn of(process: &Process) -> Self {
        let raft = process.node.raft();
        Self {
            works: Work::ALL.map(|work| work.is_running_in(process).then_some(work)),
            epoch: raft.epoch(),
            is_leader: raft.is_leader(),
            voter_count: raft.voters().len(),
        }
    }
}

impl World {
    pub(super) fn is_doing(&self, at: usize, work: Work) -> bool {
        let process = self.hosts[at].process.as_deref();
        process.is_some_and(|process| work.is_running_in(process))
    }

    /// Counts an interruption of the work that this node is doing now.
    pub(super) fn count_interruption(&mut self, at: usize, interruption: Interruption) {
        if let Some(activity) = self.hosts[at].process.as_deref().map(Activity::of) {
            self.count_interruption_of(&activity, interruption);
        }
    }

    /// Counts a request that changes what the remaining steps of long work will find.
    pub(super) fn count_interrupting_request(&mut self, at: usize, request: &node::Request) {
        let node::Request::Controller { request, .. } = request else {
            return;
        };
        let interruption = match request {
            Request::DeleteTopics(_) => Interruption::TopicDeletion,
            Request::BrokerRegistration(_) => Interruption::BrokerRegistration,
            _ => return,
        };
        self.count_interruption(at, interruption);
    }

    /// Counts the changes of the quorum that a call has made during the work from `before` it.
    pub(super) fn count_quorum_interruptions(&mut self, at: usize, before: &Activity) {
        let Some(raft) = self.hosts[at].raft() else {
            return;
        };
        let has_new_epoch = raft.epoch() > before.epoch;
        let has_lost_leadership = before.is_leader && !raft.is_leader();
        let has_other_voters = raft.voters().len() != before.voter_count;

        for (interruption, has_occurred) in [
            (Interruption::NewEpoch, has_new_epoch),
            (Interruption::LostLeadership, has_lost_leadership),
            (Interruption::VoterChange, has_other_voters),
        ] {
            if has_occurred {
                self.count_interruption_of(before, interruption);
            }
        }
    }

    fn count_interruption_of(&mut self, activity: &Activity, interruption: Interruption) {
        for work in activity.works.into_iter().flatten() {
            if let Some(event) = work.event(interruption) {
                self.count(event);
            }
        }
    }
}

//! Whether a broker has registered without one of its log directories.
//!
//! A change of a replica's directory id is no evidence of a new disk. The old id, which the record
//! lacks, can be a placeholder: MIGRATING from before `metadata.version` 3.7-IV2, or UNASSIGNED on
//! a broker with several directories. Only the registrations show that a directory is gone.

use kraftd_core::types::{Offset, Timestamp, Uuid};

use super::baseline::Baseline;

/// The longest time that a broker's start is assumed to take. A starting broker can report the
/// directory of a replica before it registers.
const BROKER_START_MS_MAX: i64 = 3_600_000;
/// By how long a registration can precede the records that take the broker's partitions offline.
const FENCING_DELAY_MS_MAX: i64 = 30_000;

/// The only replica of an offline partition has got another directory id.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DirectoryChange {
    pub partition: i32,
    pub offline_since: Timestamp,
    pub time: Timestamp,
}

impl DirectoryChange {
    /// Whether a registration at this time belongs to the outage that the change has ended.
    fn is_in_outage(self, registered_at: Timestamp) -> bool {
        let earliest = self.offline_since.0.saturating_sub(FENCING_DELAY_MS_MAX);
        let latest = self.time.0.saturating_add(BROKER_START_MS_MAX);
        (earliest..latest).contains(&registered_at.0)
    }
}

/// The evidence that a broker has lost a log directory, the strongest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DirectoryLoss {
    /// A registration lacks a directory of the previous one, or follows a failed directory.
    Observed,
    /// Neither the log nor a snapshot has the previous registration.
    Possible,
}

/// A registration whose predecessor is older than the history.
#[derive(Clone, Debug)]
struct FirstRegistration {
    offset: Offset,
    time: Timestamp,
    directories: Vec<Uuid>,
    /// Whether the history has an earlier unregistration of the broker.
    follows_removal: bool,
}

/// What the history shows of the log directories of one broker.
#[derive(Clone, Debug, Default)]
pub(super) struct DirectoryHistory {
    /// The directories of the last registration, if the history has one.
    registered: Option<Vec<Uuid>>,
    first_registration: Option<Box<FirstRegistration>>,
    has_failed_directory: bool,
    was_unregistered: bool,
    /// The time of the last registration that lacked a directory.
    lost_at: Option<Timestamp>,
}

/// Whether `registered` lacks one of the `previous` directories. A registration without any
/// directory says nothing about them.
fn lacks_one_of(previous: &[Uuid], registered: &[Uuid]) -> bool {
    !registered.is_empty() && previous.iter().any(|id| !registered.contains(id))
}

impl DirectoryHistory {
    /// Notes that the history starts at offset 0, before which the broker had no directory.
    pub(super) fn begin_at_log_start(&mut self) {
        self.registered.get_or_insert_default();
    }

    pub(super) fn note_failed_directory(&mut self) {
        self.has_failed_directory = true;
    }

    pub(super) fn note_unregistration(&mut self) {
        self.was_unregistered = true;
    }

    pub(super) fn register(&mut self, directories: &[Uuid], offset: Offset, time: Timestamp) {
        match self.registered.replace(directories.to_vec()) {
            Some(previous) if lacks_one_of(&previous, directories) => self.lost_at = Some(time),
            Some(_) => {}
            None if directories.is_empty() => {}
            // A snapshot from after the failure no longer lists the failed directory.
            None if self.has_failed_directory => self.lost_at = Some(time),
            None => {
                self.first_registration = Some(Box::new(FirstRegistration {
                    offset,
                    time,
                    directories: directories.to_vec(),
                    follows_removal: self.was_unregistered,
                }));
            }
        }
    }

    /// The evidence that `broker` has lost a log directory in the outage that `change` has ended.
    pub(super) fn loss_in_outage(
        &self,
        broker: i32,
        change: DirectoryChange,
        baseline: Option<&Baseline>,
    ) -> Option<DirectoryLoss> {
        if self.lost_at.is_some_and(|time| change.is_in_outage(time)) {
            return Some(DirectoryLoss::Observed);
        }

        let first = self.first_registration.as_ref()?;
        if !change.is_in_outage(first.time) {
            return None;
        }

        let Some(baseline) = baseline.filter(|baseline| baseline.precedes(first.offset)) else {
            return Some(DirectoryLoss::Possible);
        };
        let Some(previous) = baseline.directories(broker) else {
            // Unless it was unregistered, a broker that the snapshot lacks is new.
            return first.follows_removal.then_some(DirectoryLoss::Possible);
        };
        lacks_one_of(previous, &first.directories).then_some(DirectoryLoss::Observed)
    }
}

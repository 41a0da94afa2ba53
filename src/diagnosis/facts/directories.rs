//! Whether a broker has registered without one of its log directories.
//!
//! A new directory id of a replica does not prove that its disk was replaced. The record does not
//! have the old id, which may have been a placeholder: MIGRATING before `metadata.version` 3.7-IV2,
//! or UNASSIGNED on a broker with several directories. Only a comparison of the broker's
//! registrations shows that a directory is gone.

use kraftd_core::types::{NodeId, Offset, Timestamp, Uuid};

use super::baseline::Baseline;

/// The longest time that a broker's start is assumed to take. A starting broker can report the
/// directory of a replica before it registers.
const BROKER_START_MS_MAX: i64 = 3_600_000;
/// The longest assumed delay between a broker's new registration and the records that take its
/// partitions offline.
const FENCING_DELAY_MS_MAX: i64 = 30_000;

/// A change of the directory id of an offline partition's only replica.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DirectoryChange {
    pub partition: i32,
    pub offline_since: Timestamp,
    pub time: Timestamp,
}

impl DirectoryChange {
    /// Whether a broker registration at `registered_at` belongs to the outage during which the
    /// replica's directory id changed.
    fn is_in_outage(self, registered_at: Timestamp) -> bool {
        let earliest_ms = self.offline_since.0.saturating_sub(FENCING_DELAY_MS_MAX);
        let latest_ms = self.time.0.saturating_add(BROKER_START_MS_MAX);
        (earliest_ms..latest_ms).contains(&registered_at.0)
    }
}

/// How certain it is that a broker has lost a log directory. The more certain variant sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DirectoryLoss {
    /// The broker has registered without a directory of its previous registration, or has
    /// registered after one of its directories failed.
    Observed,
    /// The broker's previous registration is in neither the log nor a snapshot, so the directories
    /// cannot be compared.
    Possible,
}

/// A broker's first registration in the records that were read. An earlier registration may exist
/// before those records.
#[derive(Clone, Debug)]
struct FirstRegistration {
    offset: Offset,
    time: Timestamp,
    directories: Vec<Uuid>,
    /// Whether the records that were read have an earlier unregistration of the broker.
    follows_unregistration: bool,
}

/// What the metadata records show about the log directories of one broker.
#[derive(Clone, Debug, Default)]
pub(super) struct DirectoryHistory {
    /// The directory ids in the broker's latest registration. `None` if they are unknown.
    registered_directories: Option<Vec<Uuid>>,
    first_registration: Option<Box<FirstRegistration>>,
    has_failed_directory: bool,
    was_unregistered: bool,
    /// When the broker last registered without one of its earlier directories.
    directory_lost_at: Option<Timestamp>,
}

/// Whether one of `previous_directories` is missing from `new_directories`. An empty new list means
/// that the registration reports no directories, so it does not count as a loss.
fn has_lost_directory(previous_directories: &[Uuid], new_directories: &[Uuid]) -> bool {
    !new_directories.is_empty()
        && previous_directories
            .iter()
            .any(|id| !new_directories.contains(id))
}

impl DirectoryHistory {
    /// Notes that the records were read from offset 0, so the broker had no directories before its
    /// first registration.
    pub(super) fn begin_at_log_start(&mut self) {
        self.registered_directories.get_or_insert_default();
    }

    pub(super) fn note_failed_directory(&mut self) {
        self.has_failed_directory = true;
    }

    pub(super) fn note_unregistration(&mut self) {
        self.was_unregistered = true;
    }

    pub(super) fn register(&mut self, directories: &[Uuid], offset: Offset, time: Timestamp) {
        match self.registered_directories.replace(directories.to_vec()) {
            Some(previous) if has_lost_directory(&previous, directories) => {
                self.directory_lost_at = Some(time)
            }
            Some(_) => {}
            None if directories.is_empty() => {}
            // A failed directory counts as lost right away. A comparison with a snapshot could miss
            // it, because a snapshot taken after the failure no longer lists the directory.
            None if self.has_failed_directory => self.directory_lost_at = Some(time),
            None => {
                self.first_registration = Some(Box::new(FirstRegistration {
                    offset,
                    time,
                    directories: directories.to_vec(),
                    follows_unregistration: self.was_unregistered,
                }));
            }
        }
    }

    /// How certain it is that `broker` lost a log directory in the outage during which `change`
    /// happened. `None` if nothing suggests a loss.
    pub(super) fn loss_in_outage(
        &self,
        broker: i32,
        change: DirectoryChange,
        baseline: Option<&Baseline>,
    ) -> Option<DirectoryLoss> {
        if self
            .directory_lost_at
            .is_some_and(|time| change.is_in_outage(time))
        {
            return Some(DirectoryLoss::Observed);
        }

        let first_registration = self.first_registration.as_ref()?;
        if !change.is_in_outage(first_registration.time) {
            return None;
        }

        let Some(baseline) =
            baseline.filter(|baseline| baseline.precedes(first_registration.offset))
        else {
            return Some(DirectoryLoss::Possible);
        };
        let Some(previous_directories) = baseline.directories(NodeId(broker)) else {
            // A broker that is not in the snapshot is new and has lost nothing, unless an
            // unregistration explains its absence.
            return first_registration
                .follows_unregistration
                .then_some(DirectoryLoss::Possible);
        };
        has_lost_directory(previous_directories, &first_registration.directories)
            .then_some(DirectoryLoss::Observed)
    }
}

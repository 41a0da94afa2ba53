//! The hold on a replaced disk.
//!
//! A broker creates the replicas of a lost directory anew, and reports them. Kafka then elects the
//! empty replica, and the others truncate their logs. So while a partition has no leader, kraftd
//! refuses that report if another replica has kept its directory since the last leader. A topic
//! with unclean elections has chosen availability, and gets Kafka's choice.
//!
//! A new process that waits for the end of the old one's session reports its directories already,
//! with the old broker epoch from the metadata. Its registration would then put the replicas online
//! without a check, so such a report waits for the registration. As in Kafka, its replicas leave
//! their in-sync sets at once. A report also waits while the leader seems dead: the empty replica
//! would count as one that this leader has filled.
//!
//! A broker repeats a refused report only after up to 10 s. So the controller remembers the report,
//! writes it when the hold ends, and then elects.

use std::collections::{BTreeMap, BTreeSet};

use super::log_comparison::doubts::DeferredElection;
use super::{BrokerList, DecisionDraft, SafeguardPolicy};
use crate::controller::View;
use crate::controller::brokers::sessions::Sessions;
use crate::controller::partitions::leaders::ElectionConfigs;
use crate::controller::partitions::partition_change::Change;
use crate::controller::partitions::rules::Rules;
use crate::image::{Broker, FoundPartition, Image, Partition, PartitionKey, ScanPosition};
use crate::records::VersionedRecord;
use crate::types::ids::{DIR_MIGRATING, DIR_UNASSIGNED, is_reserved};
use crate::types::{BrokerEpoch, Instant, NodeId, Uuid};

/// The time between two checks of the remembered reports.
const PERIOD_MS: u64 = 100;

/// The rule, on one image.
pub(in crate::controller) struct ReplacedDiskRule<'a> {
    rules: Rules<'a>,
    configs: ElectionConfigs<'a>,
    /// Nothing shows that the registered processes of these brokers still run.
    absent: BTreeSet<i32>,
    /// The operator has copied the files of these brokers to their new directories.
    trusted: BrokerList<'a>,
}

impl<'a> ReplacedDiskRule<'a> {
    pub(in crate::controller) fn new(view: &View<'a>, sessions: &Sessions) -> Self {
        let brokers = view.image.brokers().values();
        Self {
            absent: brokers
                .filter(|it| sessions.is_absent(view, it))
                .map(|it| it.id.0)
                .collect(),
            rules: Rules::new(SafeguardPolicy::of(view)),
            configs: ElectionConfigs::new(view),
            trusted: SafeguardPolicy::of(view).trusted_disks(),
        }
    }

    fn concerns(&self, found: FoundPartition<'_>, broker: NodeId) -> bool {
        let (topic, it) = (found.topic, found.state);
        it.replicas().len() > 1
            && !self.trusted.contains(broker.0)
            && !self.configs.allows_unclean(topic)
    }

    /// Why the report of this directory must wait.
    fn refusal(
        &self,
        found: FoundPartition<'_>,
        broker: &Broker,
        directory: Uuid,
    ) -> Option<DirectoryRefusal> {
        let is_protected = |id: &i32| {
            let is_online = self.rules.image.has_online_replica(found.state, *id);
            (is_online && !self.rules.image.is_blank(found, *id)) || self.trusted.contains(*id)
        };
        let (leader, is_new) = (
            found.state.leader(),
            self.comes_online(found.state, broker, directory),
        );
        let is_unknown = !is_reserved(directory) && !broker.has_online_dir(directory);
        // A process that lacks one of several disks creates its replicas on the remaining ones.
        let is_left = |old| old != directory && broker.directories.contains(&old);
        let is_move =
            !is_reserved(directory) && found.state.directory_of(broker.id.0).is_some_and(is_left);
        let is_early = ((is_unknown || is_move) && self.absent.contains(&broker.id.0))
            || (is_new && self.absent.contains(&leader));
        let why = match is_new && leader < 0 && found.state.replicas().iter().any(is_protected) {
            true => Some(DirectoryRefusal::CouldErase),
            false => is_early.then_some(DirectoryRefusal::Early),
        };
        why.filter(|_| self.concerns(found, broker.id))
    }

    /// For a broker that registers none of its previous directories: the changes that put its
    /// replicas without a directory id into a previous one. They would count as online otherwise.
    pub(in crate::controller) fn pin_replicas(
        &self,
        old: &'a Broker,
        new: &[Uuid],
    ) -> impl Iterator<Item = VersionedRecord> {
        let is_replaced = !new.iter().any(|it| old.directories.contains(it));
        let previous = old.directories.first().filter(|_| is_replaced);
        previous.into_iter().flat_map(move |previous| {
            let (image, start) = (self.rules.image, ScanPosition::default());
            let without_id = image.partitions_in_directories_from(
                old.id,
                &[DIR_MIGRATING, DIR_UNASSIGNED],
                start,
            );
            let wanted = without_id.filter(|it| self.concerns(it.1, old.id));
            wanted.filter_map(|it| {
                self.change(it.1)
                    .directory(old.id.0, *previous)
                    .assignment_record()
            })
        })
    }

    /// Starts a comparison if Java would elect this replica: it may be a complete copy.
    fn compare(&self, found: FoundPartition<'a>, broker: &Broker, records: &mut DecisionDraft<'_>) {
        let may_lead = |id| id == broker.id.0 && broker.is_active();
        let choice = self.change(found).may_lead(&may_lead).choice();
        if records
            .gate
            .as_ref()
            .is_some_and(|gate| gate.can_compare(found))
        {
            records
                .deferred
                .extend(choice.map(|choice| DeferredElection::new(found, choice)));
        }
    }

    fn change(&self, found: FoundPartition<'a>) -> Change<'a> {
        Change::new(
            self.rules,
            found,
            self.configs.of_topic(found.topic).min_isr,
        )
    }

    fn comes_online(&self, partition: Partition<'_>, broker: &Broker, directory: Uuid) -> bool {
        partition.replicas().contains(&broker.id.0)
            && !self.rules.image.has_online_replica(partition, broker.id.0)
            && broker.directories.contains(&directory)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::controller) enum DirectoryRefusal {
    CouldErase,
    /// The process may not be registered yet, or the leader seems dead.
    Early,
    /// See `second_process.rs`.
    Foreign,
}

type Key = (PartitionKey, NodeId);

#[derive(Debug)]
struct Report {
    epoch: BrokerEpoch,
    directory: Uuid,
    /// The broker has been unfenced with this directory.
    has_run: bool,
}

impl Report {
    /// Whether the reporting process has ended. The next one may have the old disk again.
    fn check_outdated(&mut self, broker: &Broker) -> bool {
        self.has_run |= !broker.fenced && broker.directories.contains(&self.directory);
        self.has_run && broker.fenced
    }
}

/// The reports of new directories that wait for the end of a hold, or for their election.
#[derive(Debug, Default)]
pub(in crate::controller) struct NewDisks {
    reports: BTreeMap<Key, Report>,
    /// When a report of each broker was last refused.
    pub(in crate::controller) refusals: BTreeMap<NodeId, Instant>,
    /// When the next step begins, and with which report.
    next: (Instant, Option<Key>),
    /// So many reports were checked since the last change.
    unchanged: usize,
}

impl NewDisks {
    pub(in crate::controller) fn due(&self) -> Instant {
        if self.reports.is_empty() {
            Instant::NEVER
        } else {
            self.next.0
        }
    }

    /// Notes the reported directory of a replica. Returns why the report must be refused.
    pub(super) fn refusal(
        &mut self,
        hold: &ReplacedDiskRule<'_>,
        found: FoundPartition<'_>,
        broker: &Broker,
        directory: Uuid,
    ) -> Option<DirectoryRefusal> {
        let key = (found.key(), broker.id);
        let is_new = found.state.leader() < 0 && hold.comes_online(found.state, broker, directory);
        let refusal = hold.refusal(found, broker, directory);
        // With `*`, the replica waits for the next unfencing or periodic election, as in Kafka.
        let is_wanted = is_new && (hold.trusted.0 != Some("*") || self.reports.contains_key(&key));
        if is_wanted || refusal.is_some() {
            let has_run = !broker.fenced && broker.directories.contains(&directory);
            self.reports.insert(
                key,
                Report {
                    epoch: broker.epoch,
                    directory,
                    has_run,
                },
            );
        } else if found.state.directory_of(broker.id.0) != Some(directory) {
            self.reports.remove(&key);
        }
        refusal
    }

    /// A partition with a refused report, whose leader is missing or seems dead.
    pub(super) fn first_on_hold<'a>(
        &self,
        hold: &ReplacedDiskRule<'a>,
    ) -> Option<FoundPartition<'a>> {
        self.reports.iter().find_map(|(key, report)| {
            let (found, broker) = find(hold.rules.image, *key)?;
            hold.refusal(found, broker, report.directory)?;
            let leader = found.state.leader();
            (leader < 0 || hold.absent.contains(&leader)).then_some(found)
        })
    }

    /// The registered directory that the broker has reported for this replica.
    pub(in crate::controller) fn reported(
        &self,
        image: &Image,
        found: FoundPartition<'_>,
        id: NodeId,
    ) -> Option<Uuid> {
        let directory = self.reports.get(&(found.key(), id))?.directory;
        image
            .broker(id)?
            .directories
            .contains(&directory)
            .then_some(directory)
    }

    /// A registration can end a hold, and the unfencing that follows must find the replicas online.
    pub(in crate::controller) fn check_now(&mut self) {
        (self.next, self.unchanged) = Default::default();
    }

    pub(super) fn note_refusal(&mut self, view: &View<'_>, id: NodeId) {
        self.refusals
            .retain(|id, _| view.image.broker(*id).is_some());
        if self.refusals.insert(id, view.now.instant).is_none() {
            tracing::warn!(
                "Broker {id} has a new log directory for partitions without a leader. These \
                 replicas do not lead while another one has its data; see `kraftd status`"
            );
        }
    }

    /// Checks a slice of the reports. It writes those that may pass, and elects a round later.
    pub(in crate::controller) fn step(
        &mut self,
        view: &View<'_>,
        sessions: &Sessions,
        records: &mut DecisionDraft<'_>,
    ) {
        let (hold, now) = (ReplacedDiskRule::new(view, sessions), view.now.instant);
        let (mut done, mut changed) = (Vec::new(), None);
        let mut waiting = BTreeSet::new();
        let mut reports = match self.next.1 {
            Some(from) => self.reports.range_mut(from..),
            None => self.reports.range_mut(..),
        };
        for (&key @ (partition, _), report) in reports.by_ref().take(view.settings.slice) {
            self.unchanged += 1;
            let (epoch, directory) = (report.epoch, report.directory);
            let count = records.len();
            match find(view.image, key).filter(|it| !report.check_outdated(it.1)) {
                // Each record starts from the state before this step.
                _ if changed == Some(partition) => {}
                Some((found, broker)) if hold.comes_online(found.state, broker, directory) => {
                    let write = || {
                        hold.change(found)
                            .directory(broker.id.0, directory)
                            .assignment_record()
                    };
                    let refusal = hold.refusal(found, broker, directory);
                    if refusal == Some(DirectoryRefusal::CouldErase) {
                        waiting.insert(broker.id);
                        hold.compare(found, broker, records);
                    }
                    // A dead broker would be elected, and then count as a replica with data.
                    let seems_dead = !broker.fenced && hold.absent.contains(&broker.id.0);
                    records.extend((refusal.is_none() && !seems_dead).then(write).flatten());
                }
                // An early report waits for the next registration.
                Some((found, broker))
                    if broker.epoch == epoch
                        && found
                            .state
                            .directory_of(broker.id.0)
                            .is_some_and(|it| it != directory) => {}
                other => {
                    done.push(key);
                    let leaderless = other.map(|it| it.0).filter(|it| it.state.leader() < 0);
                    if let Some(found) = leaderless {
                        records.add_election(hold.change(found));
                    }
                }
            }
            if records.len() > count {
                changed = Some(partition);
            }
        }
        let rest = reports.next().map(|it| *it.0);
        if !records.is_empty() || !done.is_empty() {
            self.unchanged = 0;
        }
        let is_settled = self.unchanged >= self.reports.len();
        let pause_ms = if is_settled { PERIOD_MS } else { 0 };
        self.next = (now.plus_ms(pause_ms), rest);
        // An early report becomes a hold without another request, and `status` must know at once.
        waiting
            .into_iter()
            .for_each(|id| self.note_refusal(view, id));
        for key in done {
            self.reports.remove(&key);
        }
    }
}

/// `None` if the partition or the broker no longer exists.
fn find(image: &Image, (partition, id): Key) -> Option<(FoundPartition<'_>, &Broker)> {
    image.find(partition).zip(image.broker(id))
}

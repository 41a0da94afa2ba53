//! What a rehearsal has found.

use std::collections::{BTreeMap, BTreeSet};

use super::causes::{Cause, RANDOM, UNKNOWN};
use super::logged::{Key, change_of, key_of, partition_of};
use crate::controller::levels::metadata_version;
use crate::image::Image;
use crate::records::{PartitionChangeRecord, Record, VersionedRecord};
use crate::types::{ErrorCode, NodeId, Offset, PartitionId, Timestamp};

/// So many differences of each kind keep their records.
const KEPT_MAX: u64 = 100;

/// The newest metadata.version of Kafka 4.0, and of 4.2.
const LEVEL_OF_4_0: i16 = 25;
const LEVEL_OF_4_2: i16 = 29;

const REASSIGNMENT_END: &str = "Kafka up to 4.2 ends a reassignment when all target replicas are \
    in sync (KAFKA-19975)";
const OLD_ELR: &str = "Kafka 4.0 elects a last known leader that is fenced, and clears the ELR \
    when a replica is assigned to a directory";
const NEW_DISK: &str = "kraftd does not elect a replica on a new disk while another replica has \
    the data";
const BEST_COPY: &str = "after an unclean shutdown, kraftd compares the replicas first, so the \
    election comes later. It elects a different replica than Kafka if that replica is proven more \
    complete. If Java controllers wrote the log, check unclean.leader.election.enable in their \
    server.properties instead";

/// The kinds of decisions that a rehearsal can compare.
const KINDS: [&str; 13] = [
    "broker fencing",
    "broker unfencing",
    "controlled shutdown",
    "broker registration",
    "broker removal",
    "disk failure",
    "directory assignment",
    "ISR change",
    "reassignment",
    "leader election",
    "topic creation",
    "topic deletion",
    "configuration change",
];

/// The position in [`KINDS`].
const fn kind(cause: Cause) -> usize {
    match cause {
        Cause::Fence(_) => 0,
        Cause::Unfence(_) => 1,
        Cause::ShutDown(_) => 2,
        Cause::Register(_) => 3,
        Cause::Unregister(_) => 4,
        Cause::LoseDirectories(_) => 5,
        Cause::AssignDirectory(..) => 6,
        Cause::AlterIsr => 7,
        Cause::Reassign => 8,
        Cause::Elect => 9,
        Cause::CreateTopic => 10,
        Cause::DeleteTopic => 11,
        Cause::Configure => 12,
    }
}

/// Records, unless the name says decisions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub equal: u64,
    pub different: u64,
    /// The part of `different` with a known reason.
    pub known: u64,
    pub decisions: u64,
    pub decisions_not_compared: u64,
    /// The part of `decisions_not_compared` that are changes of partitions without a known cause.
    pub unexplained: u64,
    /// The changes of partitions in the log that were compared.
    pub changes: u64,
    /// The part of `changes` that are unclean elections among several replicas. The log does not
    /// show which replica was the best.
    pub unclean: u64,
}

/// A record that only one of the controllers wrote, or that they wrote differently.
#[derive(Clone, Debug)]
pub struct Difference {
    /// Of the record; of its decision, if the log lacks it.
    pub offset: Offset,
    /// Such as `the fencing of broker 2`.
    pub cause: String,
    /// The name of the partition, if the record is about one.
    pub partition: Option<String>,
    pub log: Option<VersionedRecord>,
    /// The error is why kraftd refuses the request.
    pub own: Result<Option<VersionedRecord>, String>,
    pub known: Option<&'static str>,
}

#[derive(Clone, Debug, Default)]
pub struct Report {
    pub counts: Counts,
    /// The first ones.
    pub differences: Vec<Difference>,
    /// The first ones of [`Counts::unexplained`].
    pub unexplained: Vec<Offset>,
    /// The number of differences for each known reason.
    pub known: BTreeMap<&'static str, u64>,
    /// The number of decisions for each reason.
    pub not_compared: BTreeMap<&'static str, u64>,
    /// The times of the first and the last batch.
    pub times: Option<(Timestamp, Timestamp)>,
    by_kind: [u64; KINDS.len()],
    /// The brokers whose stop has changed partitions, and whether one of them has returned.
    stopped: BTreeSet<i32>,
    has_restart: bool,
    /// The partitions of this batch with [`OLD_ELR`]. Their next record has the same fault.
    with_old_elr: BTreeSet<Key>,
    /// The offsets of the elections whose rescue records prove nothing.
    pub(super) unproven: BTreeSet<Offset>,
}

pub(super) fn refusal(code: i16, message: Option<String>) -> String {
    let name = ErrorCode::of(code).name();
    message.map_or_else(|| name.to_owned(), |it| format!("{name}: {it}"))
}

fn words(cause: Cause) -> String {
    let of = |what, id: i32| format!("the {what} of broker {id}");
    match cause {
        Cause::Fence(id) => of("fencing", id),
        Cause::Unfence(id) => of("unfencing", id),
        Cause::ShutDown(id) => of("shutdown", id),
        Cause::Register(id) => of("registration", id),
        Cause::Unregister(id) => of("removal", id),
        Cause::LoseDirectories(id) => of("failed directory", id),
        Cause::AssignDirectory(id, _) => of("new directory", id),
        Cause::AlterIsr => "a change of the ISR".to_owned(),
        Cause::Reassign => "a reassignment".to_owned(),
        Cause::Elect => "an election".to_owned(),
        Cause::CreateTopic => "a new topic".to_owned(),
        Cause::DeleteTopic => "the deletion of a topic".to_owned(),
        Cause::Configure => "a config change".to_owned(),
    }
}

/// Whether kraftd has ended a reassignment that the log continues, with a replica out of sync.
fn ends_earlier(
    image: &Image,
    log: Option<&PartitionChangeRecord>,
    own: &PartitionChangeRecord,
) -> bool {
    let Some(old) = partition_of(image, key_of(own)) else {
        return false;
    };
    let is_running = |it: &PartitionChangeRecord| {
        !it.adding_replicas
            .as_deref()
            .unwrap_or_else(|| old.adding())
            .is_empty()
            || !it
                .removing_replicas
                .as_deref()
                .unwrap_or_else(|| old.removing())
                .is_empty()
    };
    let isr = own.isr.as_deref().unwrap_or_else(|| old.isr());
    let mut replicas = own
        .replicas
        .as_deref()
        .unwrap_or_else(|| old.replicas())
        .iter();
    log.map_or_else(|| old.reassigning(), is_running)
        && !is_running(own)
        && replicas.any(|id| !isr.contains(id))
}

/// Whether the log ends a reassignment that has replaced another one, without a replica that the
/// first one was adding. The newer rule waits for that replica.
fn ends_replacement(image: &Image, log: &PartitionChangeRecord) -> bool {
    let (Some(old), Some(replicas)) = (partition_of(image, key_of(log)), &log.replicas) else {
        return false;
    };
    let isr = log.isr.as_deref().unwrap_or_else(|| old.isr());
    let cancelled = old
        .replicas()
        .iter()
        .filter(|id| !old.adding().contains(id));
    metadata_version(image).level() <= LEVEL_OF_4_2
        && old.adding().iter().any(|id| !replicas.contains(id))
        && (cancelled.ne(replicas) || isr.iter().any(|id| !old.isr().contains(id)))
        && replicas.iter().all(|id| isr.contains(id))
        && replicas.contains(&if log.leader < 0 {
            old.leader()
        } else {
            log.leader
        })
}

/// Whether the log has one of the faults of the first release with eligible leader replicas.
fn has_old_elr(
    image: &Image,
    log: &PartitionChangeRecord,
    own: Option<&PartitionChangeRecord>,
) -> bool {
    let Some(old) = partition_of(image, key_of(log)) else {
        return false;
    };
    let version = metadata_version(image);
    let is_alone = log.isr.as_deref() == Some(&[log.leader]);
    let is_fenced = image.broker(NodeId(log.leader)).is_some_and(|it| it.fenced);
    let with_elr = PartitionChangeRecord {
        eligible_leader_replicas: None,
        ..log.clone()
    };
    let elects = is_fenced && is_alone && old.leader() < 0 && old.last_known_elr() == [log.leader];
    let is_emptied = log
        .eligible_leader_replicas
        .as_ref()
        .is_some_and(Vec::is_empty);
    let forgets = log.directories.is_some() && is_emptied && own == Some(&with_elr);
    version.level() <= LEVEL_OF_4_0 && (elects || forgets)
}

fn is_unclean(image: &Image, it: &PartitionChangeRecord) -> bool {
    let old = partition_of(image, key_of(it)).filter(|old| old.replicas().len() > 1);
    old.is_some_and(|old| {
        old.is_unclean_election(it.leader, old.recovering() || it.leader_recovery_state == 1)
    })
}

/// Whether the log waits where the rehearsal elects a replica that may lack messages.
fn waits(image: &Image, log: Option<&PartitionChangeRecord>, own: &PartitionChangeRecord) -> bool {
    let found = image.partition(own.topic_id, PartitionId(own.partition_id));
    let offline = found.filter(|it| it.state.leader() < 0 && it.state.replicas().len() > 1);
    let returns =
        offline.is_some_and(|it| it.state.isr() == [own.leader] || image.is_blank(it, own.leader));
    log.is_none_or(|it| it.leader < 0) && (returns || is_unclean(image, own))
}

/// Whether the log has a valid unclean election of another replica than such a one.
fn overrules(image: &Image, log: &PartitionChangeRecord, own: &PartitionChangeRecord) -> bool {
    let old = partition_of(image, key_of(log));
    old.is_some_and(|old| image.may_lead(old, log.leader))
        && log.leader != own.leader
        && log.isr.as_deref() == Some(&[log.leader])
        && is_unclean(image, log)
        && waits(image, None, own)
}

/// The value of a configuration may be a password.
fn without_secrets(record: &VersionedRecord) -> VersionedRecord {
    let mut record = record.clone();
    if let Record::Config(config) = &mut record.record {
        config
            .value
            .iter_mut()
            .for_each(|it| "[redacted]".clone_into(it));
    }
    record
}

impl Report {
    /// Each kind of decision, and how many of them were compared.
    pub fn kinds(&self) -> impl Iterator<Item = (&'static str, u64)> {
        KINDS.into_iter().zip(self.by_kind)
    }

    /// Whether the log lacks what matters most: the restart of a broker with partitions.
    pub const fn is_partial(&self) -> bool {
        !self.has_restart
    }

    pub(super) fn saw(&mut self, time: Timestamp) {
        self.with_old_elr.clear();
        self.times.get_or_insert((time, time)).1 = time;
    }

    pub(super) fn skip(&mut self, why: &'static str) {
        self.counts.decisions_not_compared += 1;
        *self.not_compared.entry(why).or_default() += 1;
    }

    pub(super) fn skip_unexplained(&mut self, offset: Offset) {
        self.skip(UNKNOWN);
        self.counts.unexplained += 1;
        self.unexplained
            .extend((self.counts.unexplained <= KEPT_MAX).then_some(offset));
    }

    pub(super) fn decided(&mut self, cause: &Cause) {
        self.counts.decisions += 1;
        self.by_kind[kind(*cause)] += 1;
        self.has_restart |= matches!(cause, Cause::Unfence(id) if self.stopped.contains(id));
        if *cause == Cause::CreateTopic {
            self.skip(RANDOM);
        }
    }

    /// `image` is the state before the record.
    pub(super) fn compare(
        &mut self,
        image: &Image,
        cause: &Cause,
        offset: Offset,
        log: Option<&VersionedRecord>,
        own: Result<Option<&VersionedRecord>, &String>,
    ) {
        let (written, counts) = (log.and_then(change_of), &mut self.counts);
        if let (Cause::Fence(id) | Cause::ShutDown(id), Some(_)) = (cause, written) {
            self.stopped.insert(*id);
        }
        counts.changes += u64::from(written.is_some());
        counts.unclean += u64::from(written.is_some_and(|it| is_unclean(image, it)));
        if own == Ok(log) {
            counts.equal += 1;
            return;
        }
        let decided = own.ok().flatten().and_then(change_of);
        let faulty = written.filter(|it| has_old_elr(image, it, decided));
        self.with_old_elr.extend(faulty.map(key_of));
        let known = match (cause, own) {
            _ if self.unproven.remove(&offset) => None,
            (Cause::AssignDirectory(..), Err(why))
                if why == ErrorCode::LeaderNotAvailable.name() =>
            {
                Some(NEW_DISK)
            }
            (Cause::Register(_), _)
                if log.is_none()
                    && decided
                        .is_some_and(|it| it.directories.is_some() && it.replicas.is_none()) =>
            {
                Some(NEW_DISK)
            }
            _ if written.is_some_and(|it| self.with_old_elr.contains(&key_of(it))) => Some(OLD_ELR),
            _ if written.is_some_and(|it| ends_replacement(image, it)) => Some(REASSIGNMENT_END),
            (Cause::Elect, _)
                if written
                    .zip(decided)
                    .is_some_and(|it| overrules(image, it.0, it.1)) =>
            {
                Some(BEST_COPY)
            }
            _ if decided.is_some_and(|it| waits(image, written, it)) => Some(BEST_COPY),
            _ => decided
                .filter(|it| ends_earlier(image, written, it))
                .map(|_| REASSIGNMENT_END),
        };
        counts.different += 1;
        let mut number = counts.different - counts.known;
        if let Some(why) = known {
            counts.known += 1;
            number = *self.known.entry(why).and_modify(|it| *it += 1).or_insert(1);
        }
        let name = |it: &PartitionChangeRecord| {
            Some(format!(
                "{}-{}",
                image.topic_by_id(it.topic_id)?.name(),
                it.partition_id
            ))
        };
        if number <= KEPT_MAX {
            self.differences.push(Difference {
                offset,
                cause: words(*cause),
                partition: written.or(decided).and_then(name),
                log: log.map(without_secrets),
                own: own.map(|it| it.map(without_secrets)).map_err(String::clone),
                known,
            });
        }
    }
}

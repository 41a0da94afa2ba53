//! Every member of the committed ISR or ELR has all acknowledged messages of its partition. A
//! message counts as acknowledged once it is below the high watermark of a leader.
//!
//! Kafka's rules set these limits; `compat/differential/scripts.rs` confirms most with Java:
//! * A replica that lost its tail or its directory stays a member until its broker registers again.
//! * Without eligible leader replicas, the last member of the ISR stays even then.
//! * A replica that a reassignment removes can stay in the ELR. Its broker deletes the messages,
//!   but it is eligible again if a later reassignment adds it.
//! * A leader that has not seen a higher `min.insync.replicas` yet acknowledges messages without
//!   the replicas that the controller has put into the ELR because of it. Only the model of the
//!   broker shows this.
//! * An unclean election loses messages. It needs the topic's configuration or a request, or it
//!   elects the last known leader after all members have left. That in turn needs as many unclean
//!   stops as `min.insync.replicas`, a change of this setting or of the replicas, or an earlier
//!   unclean election, which empties the ELR until the ISR has its minimum again.
//! * A replica that has answered a query can take the place of such a leader, also on a new disk.
//!   `overrulings_proven.rs` judges that election.
//!
//! The invariant counts such stops over the whole run, and such a change until the ISR has its
//! minimum again. A request counts for its partitions, in the epoch of its controller. The
//! invariant starts anew after a loss of committed metadata.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::ElectLeadersRequest;
use kraftd_core::controller::levels::elr_enabled;
use kraftd_core::image::{ConfigResource, Image, Partition};
use kraftd_core::records::Record;
use kraftd_core::types::log_end::LogAnswer;
use kraftd_core::types::{Epoch, NodeId, PartitionId, Uuid};

use crate::brokers::replica::{Key, Message, is_unclean_allowed, life_of, min_isr};

pub(crate) const EXCUSED: &str = "excused lost messages soon after an unclean election";
const EXCUSED_BY_CHANGE: &str = "excused lost messages soon after a reconfiguration";
const EXCUSED_BY_REQUEST: &str = "excused lost messages of a requested partition";
const EXCUSED_BY_DISTRUST: &str = "excused a new disk beside a copy that is no longer trusted";

/// The log of a broker for a partition.
pub(crate) type Logs<'a> = &'a dyn Fn(i32, Key) -> &'a [Message];

#[derive(Default)]
struct Truth {
    acknowledged: Vec<Message>,
    /// The number of acknowledged messages that were given up, and whether those were once all.
    given_up: (usize, bool),
    /// What leaders of earlier epochs acknowledge is given up.
    first_epoch: i32,
    /// Brokers that lost messages, with the life in which they did.
    lost: BTreeMap<i32, u64>,
    /// Members of the ELR that Kafka's rules allow to lack messages.
    doubtful: BTreeSet<i32>,
    blank: BTreeSet<i32>,
    /// All replicas that got a new directory since the last leader, with their previous one.
    renewed: BTreeMap<i32, Option<Uuid>>,
    /// Replicas that got a new directory since the last leader while the operator trusted them.
    copies: BTreeSet<i32>,
    /// Brokers whose whole log was an unflushed tail when they crashed.
    unflushed: BTreeSet<i32>,
    /// The ELR may lack replicas that have all messages.
    is_reconfigured: bool,
    /// The ISR has been below its minimum since an allowed unclean election.
    lacks_elr: bool,
    /// A ClearElrRecord removes this from the metadata, even while its election waits.
    last_known: Vec<i32>,
    /// The leader epochs and brokers of the answers to queries.
    answers: BTreeSet<(i32, i32)>,
}

#[derive(Default)]
pub(crate) struct Invariant {
    partitions: BTreeMap<Key, Truth>,
    /// The epochs of the controllers that got a request for an unclean election, each with the
    /// topic and index of a requested partition. `None` stands for all.
    unclean_requests: BTreeSet<(Epoch, Option<(String, i32)>)>,
    /// Brokers that stopped without a controlled shutdown, or were unregistered.
    unclean_stops: BTreeSet<i32>,
}

impl Invariant {
    /// The leader of `epoch` raises its high watermark to the end of `log`.
    pub(crate) fn acknowledge(&mut self, key: Key, epoch: i32, log: &[Message]) {
        let truth = self.partitions.entry(key).or_default();
        if epoch < truth.first_epoch {
            return;
        }
        let known = &mut truth.acknowledged;
        let shared = known.len().min(log.len());
        invariant!(
            known[..shared] == log[..shared],
            "the leader of {key:?} in epoch {epoch} acknowledges {log:?} instead of {known:?}"
        );
        known.extend_from_slice(&log[shared..]);
    }

    /// A leader acknowledges messages with this `min.insync.replicas`. `image` is the newest
    /// committed one.
    pub(crate) fn uses_min_isr(&mut self, image: &Image, key: Key, used: usize) {
        if let (Some(topic), Some(partition)) = (image.topic_by_id(key.0), find(image, key))
            && used < min_isr(image, topic.name(), partition)
        {
            let truth = self.partitions.entry(key).or_default();
            truth.doubtful.extend(partition.elr());
        }
    }

    pub(crate) fn replica_lost(&mut self, key: Key, broker: i32, life: u64) {
        let truth = self.partitions.entry(key).or_default();
        truth.lost.insert(broker, life);
        truth.unflushed.remove(&broker);
    }

    /// A crash of the machine has left only `kept`.
    pub(crate) fn tail_lost(&mut self, key: Key, broker: i32, life: u64, kept: &[Message]) {
        self.replica_lost(key, broker, life);
        let truth = self.partitions.entry(key).or_default();
        truth.unflushed.extend(kept.is_empty().then_some(broker));
    }

    pub(crate) fn answered(&mut self, LogAnswer { query, ends }: &LogAnswer) {
        let results = query.partitions.iter().zip(ends.iter().flatten());
        for (it, _) in results.filter(|it| it.1.is_ok()) {
            let truth = self
                .partitions
                .entry((it.topic_id, it.index.0))
                .or_default();
            truth.answers.insert((it.leader_epoch, query.broker.0));
        }
    }

    pub(crate) fn has_answered(&self, key: Key, leader_epoch: i32, broker: i32) -> bool {
        self.partitions[&key]
            .answers
            .contains(&(leader_epoch, broker))
    }

    pub(crate) fn stopped_uncleanly(&mut self, broker: i32) {
        self.unclean_stops.insert(broker);
    }

    pub(crate) fn unclean_election_requested(
        &mut self,
        epoch: Epoch,
        request: &ElectLeadersRequest,
    ) {
        let Some(topics) = &request.topic_partitions else {
            self.unclean_requests.insert((epoch, None));
            return;
        };
        for topic in topics {
            let named = |index: &i32| (epoch, Some((topic.topic.to_string(), *index)));
            self.unclean_requests
                .extend(topic.partitions.iter().map(named));
        }
    }

    /// A committed record of `epoch` with the images before and after it. Returns an event to
    /// count.
    pub(crate) fn record(
        &mut self,
        (before, record, after): (&Image, &Record, &Image),
        epoch: Epoch,
        logs: Logs<'_>,
    ) -> Option<&'static str> {
        match record {
            Record::ClearElr(_) | Record::FeatureLevel(_) => {
                let all = self.partitions.values_mut();
                all.for_each(|truth| truth.is_reconfigured = true);
            }
            Record::UnregisterBroker(it) => self.stopped_uncleanly(it.broker_id),
            Record::RegisterBroker(it) => {
                return self.registered(after, it.broker_id, it.incarnation_id, logs);
            }
            Record::Partition(it) => {
                let key = (it.topic_id, it.partition_id);
                self.partitions.entry(key).or_default();
            }
            Record::PartitionChange(it) => {
                return self.changed((it.topic_id, it.partition_id), [before, after], epoch, logs);
            }
            _ => {}
        }
        None
    }

    fn registered(
        &mut self,
        image: &Image,
        broker: i32,
        incarnation: Uuid,
        logs: Logs<'_>,
    ) -> Option<&'static str> {
        let mut event = None;
        for (key, truth) in &mut self.partitions {
            let life = truth.lost.get(&broker);
            if life.is_none_or(|life| *life >= life_of(incarnation)) {
                continue;
            }
            truth.lost.remove(&broker);
            let Some(partition) = find(image, *key) else {
                continue;
            };
            if !elr_enabled(image) && partition.isr() == [broker] {
                truth.give_up(broker, logs(broker, *key), partition.leader_epoch());
                event = Some("last replica in sync lost messages");
            }
        }
        event
    }

    fn changed(
        &mut self,
        key: Key,
        [before, after]: [&Image; 2],
        epoch: Epoch,
        logs: Logs<'_>,
    ) -> Option<&'static str> {
        let (old, new) = (find(before, key)?, find(after, key)?);
        let name = after.topic_by_id(key.0)?.name();
        let truth = self.partitions.get_mut(&key)?;
        truth.is_reconfigured &= old.leader() < 0 || old.isr().len() < min_isr(before, name, old);
        truth.is_reconfigured |= old.replicas() != new.replicas();
        if !name.starts_with(kraftd_harness::random_requests::SPARED) {
            return None;
        }
        let last_known = std::mem::replace(&mut truth.last_known, new.last_known_elr().to_vec());
        truth.lacks_elr &= new.isr().len() < min_isr(after, name, new);
        let excuse = truth.check_blank_replicas(before, key, [old, new], logs);
        let mut scopes = [None, Some((name.to_owned(), key.1))].into_iter();
        let is_configured = is_unclean_allowed(before, name);
        let is_allowed =
            is_configured || scopes.any(|scope| self.unclean_requests.contains(&(epoch, scope)));
        let mut was_doubtful = std::mem::take(&mut truth.doubtful);
        was_doubtful.retain(|id| old.elr().contains(id));
        let still_eligible = was_doubtful.iter().filter(|id| new.elr().contains(id));
        truth.doubtful = still_eligible.copied().collect();
        let &[only] = new.isr() else { return excuse };
        if was_doubtful.contains(&only) {
            truth.give_up(only, logs(only, key), new.leader_epoch());
            return Some("doubtful replica elected from the ELR");
        }
        if old.elr().contains(&only) {
            return Some("leader elected from the ELR");
        }
        // The end of a reassignment can replace the whole ISR, too.
        if old.isr().contains(&only) || !(new.recovering() || is_allowed) {
            return None;
        }
        let has_lost = truth.give_up(only, logs(only, key), new.leader_epoch());
        if is_allowed {
            truth.lacks_elr = true;
            return Some(if has_lost && !is_configured {
                EXCUSED_BY_REQUEST
            } else {
                "unclean election"
            });
        }
        let stops = old.replicas().iter();
        let stops = stops.filter(|id| self.unclean_stops.contains(id)).count();
        let has_cause = !has_lost || stops >= min_isr(before, name, old);
        let is_last = old.last_known_elr() == [only] || last_known == [only];
        invariant!(
            (is_last || truth.is_compared(old, only))
                && (has_cause || truth.is_reconfigured || truth.lacks_elr),
            "{name}-{} has an unclean election after {stops} unclean stops: {old:?} to {new:?}",
            key.1
        );
        Some(match has_cause {
            true if is_last => "last known leader elected",
            true => "better replica elected with unclean elections off",
            false if truth.is_reconfigured => EXCUSED_BY_CHANGE,
            false => EXCUSED,
        })
    }

    /// `image` is the newest committed one.
    pub(crate) fn holds(&self, image: &Image, key: Key, logs: Logs<'_>) {
        let (Some(truth), Some(partition)) = (self.partitions.get(&key), find(image, key)) else {
            return;
        };
        let eligible = partition.elr().iter();
        let eligible = eligible.filter(|id| !truth.doubtful.contains(id));
        for id in partition.isr().iter().chain(eligible) {
            invariant!(
                truth.lost.contains_key(id) || logs(*id, key).starts_with(&truth.acknowledged),
                "broker {id} has {} messages of {key:?}, but not the {} acknowledged ones: \
                 {partition:?}, {:?}",
                logs(*id, key).len(),
                truth.acknowledged.len(),
                image.broker(NodeId(*id)).map(|it| it.epoch)
            );
        }
    }

    pub(crate) fn holds_for_all(&self, image: &Image, logs: Logs<'_>) {
        for key in self.partitions.keys() {
            self.holds(image, *key, logs);
        }
    }

    /// The number of acknowledged messages.
    pub(crate) fn count(&self, key: Key) -> usize {
        let truth = self.partitions.get(&key);
        truth.map_or(0, |truth| truth.acknowledged.len())
    }

    /// The messages that were given up since the last call, and whether an erased log has led.
    pub(crate) fn take_losses(&mut self, key: Key) -> (usize, bool) {
        let truth = self.partitions.entry(key).or_default();
        truth.unflushed.clear();
        std::mem::take(&mut truth.given_up)
    }

    /// The brokers start without messages.
    pub(crate) fn forfeit(&mut self) {
        for truth in self.partitions.values_mut() {
            *truth = Truth {
                doubtful: std::mem::take(&mut truth.doubtful),
                is_reconfigured: true,
                ..Truth::default()
            };
        }
    }
}

impl Truth {
    fn is_compared(&self, old: Partition<'_>, broker: i32) -> bool {
        old.leader() < 0 && self.answers.contains(&(old.leader_epoch(), broker))
    }

    /// A replica that got a new directory while the partition had no leader does not become the
    /// leader while another one has messages in a registered directory, unless the operator trusts
    /// it or the topic allowed unclean elections at that time. The messages on a copied disk count
    /// only while the operator trusts it: nothing else tells the controller that it is not empty.
    /// Returns an event to count.
    fn check_blank_replicas(
        &mut self,
        image: &Image,
        key: Key,
        [old, new]: [Partition<'_>; 2],
        logs: Logs<'_>,
    ) -> Option<&'static str> {
        let is_registered = |it: Partition<'_>, id: i32| {
            let place = image.broker(NodeId(id)).zip(it.directory_of(id));
            place.is_some_and(|(broker, directory)| broker.has_online_dir(directory))
        };
        // A new disk can be a copy, or can have fetched before its report. No hold protects it.
        let has_messages = |id: &i32| {
            let has_kept = self
                .renewed
                .get(id)
                .is_none_or(|it| *it == old.directory_of(*id));
            has_kept && is_registered(old, *id) && !logs(*id, key).is_empty()
        };
        let with_messages = Vec::from_iter(old.replicas().iter().copied().filter(has_messages));

        let defaults = image.config(&ConfigResource::all_brokers());
        let trusted = defaults
            .and_then(|it| it.get("kraftd.trusted.disk.brokers"))
            .unwrap_or_default();
        let is_trusted = |id: &i32| trusted.contains(&id.to_string());
        let is_protected = |id: &i32| !self.copies.contains(id) || is_trusted(id);
        let could_erase = with_messages.iter().any(is_protected);

        let has_new_directory = |id: &i32| !is_registered(old, *id) && is_registered(new, *id);
        let renewed = old.replicas().iter().copied().filter(has_new_directory);
        let (copies, blank): (Vec<_>, Vec<_>) = renewed.partition(is_trusted);
        self.copies.extend(copies);
        for id in &blank {
            self.renewed
                .entry(*id)
                .or_insert_with(|| old.directory_of(*id));
        }

        let topic = image.topic_by_id(key.0).expect("it has a partition");
        let mut excuse = None;
        if old.leader() >= 0 {
            (self.blank, self.renewed, self.copies) = Default::default();
        } else if !blank.is_empty() && !is_unclean_allowed(image, topic.name()) {
            if could_erase {
                self.blank.extend(blank);
            } else if !with_messages.is_empty() {
                excuse = Some(EXCUSED_BY_DISTRUST);
            }
        }

        invariant!(
            !self.blank.contains(&new.leader()) || self.is_compared(old, new.leader()),
            "a replaced disk leads {key:?}: {old:?} to {new:?}"
        );
        excuse
    }

    /// From `epoch` on only the log of `broker` counts. Returns whether messages are lost.
    fn give_up(&mut self, broker: i32, log: &[Message], epoch: i32) -> bool {
        let shared = log.iter().zip(&self.acknowledged);
        let shared = shared.take_while(|(one, other)| one == other).count();
        self.first_epoch = epoch;
        let lost = self.acknowledged.split_off(shared).len();
        self.given_up = (
            self.given_up.0 + lost,
            self.given_up.1 || (lost > 0 && log.is_empty() && !self.unflushed.contains(&broker)),
        );
        lost > 0
    }
}

fn find(image: &Image, (topic, index): Key) -> Option<Partition<'_>> {
    image.topic_by_id(topic)?.partition(PartitionId(index))
}

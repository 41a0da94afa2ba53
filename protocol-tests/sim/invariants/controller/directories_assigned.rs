//! AssignReplicasToDirs (KIP-858). A broker can move only its own replicas. Each gets its new
//! directory, and one in an offline directory then leaves the ISR and the leadership. A replica
//! on a new disk waits for a leader while another one has kept its directory, unless the topic
//! allows unclean elections. In such a partition, a report also waits if it can come from a process
//! that has not registered yet, or if it brings a replica online under a leader that seems dead. A
//! request of which all replicas wait fails as a whole.

use std::collections::BTreeMap;

use kafka_protocol::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};
use kraftd_core::controller::Request;
use kraftd_core::types::ids::{DIR_MIGRATING, DIR_UNASSIGNED, is_reserved};
use kraftd_core::types::{ErrorCode as Code, Uuid};

use super::decision::Requests;
use super::model::{self, Found, Key, State};
use super::partitions_changed::{Due, Election, Plan, Wish};
use super::second_processes::{REFUSED, must_refuse};
use super::{Decision, Soft};

const EXCUSED: &str = "excused a held report during a registration in several steps";

impl Found<'_> {
    fn is_guarded_from(&self, id: i32) -> bool {
        !self.allows_unclean() && !self.is_listed("kraftd.trusted.disk.brokers", id)
    }

    /// A controller that has loaded a snapshot may not know which replicas are blank.
    fn may_hold(&self, id: i32, directory: Uuid) -> bool {
        let broker = model::broker(self.image, id);
        let is_new =
            !self.is_online(id) && broker.is_some_and(|it| it.directories.contains(&directory));
        let could_erase = self.old.leader < 0
            && self
                .old
                .replicas
                .iter()
                .any(|it| self.is_online(*it) || !self.is_guarded_from(*it));
        is_new && could_erase && self.is_guarded_from(id)
    }

    /// `messages_never_lost` checks by itself which replicas have kept their directories.
    fn must_hold(&self, id: i32, directory: Uuid) -> bool {
        let has_kept = |it: &i32| self.is_online(*it) && !self.is_blank(*it);
        self.may_hold(id, directory) && self.old.replicas.iter().any(has_kept)
    }

    /// The directory can belong to the broker's next process, or the leader can be dead.
    fn may_be_early(&self, id: i32, directory: Uuid, is_absent: impl Fn(i32) -> bool) -> bool {
        let broker = model::broker(self.image, id);
        let is_unknown = broker.is_some_and(|it| !model::is_online(it, directory));
        let is_left = |old| old != directory && !is_reserved(old) && self.is_online(id);
        let is_moved = is_unknown || self.old.directory(id).is_some_and(is_left);
        ((is_moved && is_absent(id)) || (!self.is_online(id) && is_absent(self.old.leader)))
            && !is_reserved(directory)
            && self.is_guarded_from(id)
    }

    /// The part of [`Self::may_be_early`] that leaves a controller no choice.
    fn is_early(&self, id: i32, directory: Uuid, is_absent: impl Fn(i32) -> bool) -> bool {
        let broker = model::broker(self.image, id).expect("a registered broker");
        let is_registered = |directory| broker.directories.contains(&directory);
        let is_unknown = !model::is_online(broker, directory);
        let old_directory = self.old.directory(id);
        let is_moved = old_directory.is_some_and(|old| old != directory && is_registered(old));
        let comes_online = !self.is_online(id) && is_registered(directory);

        let may_be_unregistered = (is_unknown || is_moved) && is_absent(id);
        let has_dead_leader = comes_online && is_absent(self.old.leader);
        (may_be_unregistered || has_dead_leader)
            && !is_reserved(directory)
            && self.old.replicas.len() > 1
            && self.is_guarded_from(id)
    }

    fn with_directory(&self, id: i32, directory: Uuid) -> State {
        let mut new = self.old.clone();
        new.set_directory(id, directory);
        new
    }

    /// The state after a refused assignment of this broker, if its hold may have ended.
    pub(super) fn released(&self, soft: &Soft, id: i32) -> Option<State> {
        let &directory = soft.reported.get(&(id, self.key))?;
        let is_over = model::broker(self.image, id)?
            .directories
            .contains(&directory)
            && !self.is_online(id)
            && !self.must_hold(id, directory);
        is_over.then(|| self.with_directory(id, directory))
    }

    /// A replica without a directory id stays in an old directory, if its broker registers only
    /// new ones.
    pub(super) fn pinned(&self, id: i32, new: &[Uuid]) -> Option<State> {
        let old = &model::broker(self.image, id)?.directories;
        let is_due = [DIR_MIGRATING, DIR_UNASSIGNED].contains(&self.old.directory(id)?)
            && self.old.replicas.len() > 1
            && new.iter().all(|it| !old.contains(it))
            && self.is_guarded_from(id);
        old.first()
            .filter(|_| is_due)
            .map(|it| self.with_directory(id, *it))
    }
}

/// No heartbeat within half a session shows that the registered process runs.
fn is_absent(it: &Decision<'_>, soft: &Soft, id: i32) -> bool {
    let is_old = |at: &u64| it.now.instant.0 - at > it.settings.session_timeout_ms / 2;
    model::broker(it.before, id).is_some_and(|broker| {
        !soft.heard.contains(&id) || soft.contacts.get(&(id, broker.epoch.0)).is_none_or(is_old)
    })
}

/// The part of [`is_absent`] that the controller surely knows. It also counts the heartbeats that
/// it has refused because of its load, and a fencing resets what it knows of a broker.
fn is_surely_absent(it: &Decision<'_>, soft: &Soft, id: i32) -> bool {
    let Some(broker) = model::broker(it.before, id) else {
        return false;
    };
    let key = (id, broker.epoch.0);
    let is_old = |at: &u64| it.now.instant.0 - at > it.settings.session_timeout_ms / 2;
    let is_heard = soft
        .requests
        .get(&key)
        .is_some_and(Requests::ends_with_heartbeat);
    soft.contacts.get(&key).is_none_or(is_old) || (!broker.fenced && !is_heard)
}

/// Whether another process has begun to register with this id, and has no response yet. The
/// controller may have rejected it as a duplicate in a later step, which counts as a sign of a
/// crash. Only the response shows that rejection, and it waits for a commit.
fn is_registering(decision: &Decision<'_>, soft: &Soft, id: i32) -> bool {
    let Some(registered) = model::broker(decision.before, id) else {
        return false;
    };
    soft.works.values().any(|(_, work)| match work {
        Request::BrokerRegistration(request) => {
            request.broker_id.0 == id && request.incarnation_id != registered.incarnation
        }
        _ => false,
    })
}

fn codes_of(reply: &AssignReplicasToDirsResponse) -> Vec<i16> {
    let topics = reply.directories.iter().flat_map(|it| &it.topics);
    let partitions = topics.flat_map(|it| &it.partitions);
    partitions.map(|it| it.error_code).collect()
}

fn assignments(request: &AssignReplicasToDirsRequest) -> Vec<(Key, Uuid)> {
    let mut named = Vec::new();
    for directory in &request.directories {
        for topic in &directory.topics {
            let indexes = topic
                .partitions
                .iter()
                .map(|partition| partition.partition_index);
            named.extend(indexes.map(|index| ((topic.topic_id, index), directory.id)));
        }
    }
    named
}

/// `reply` is `None` for LEADER_NOT_AVAILABLE.
pub(super) fn holds(
    it: &mut Decision<'_>,
    soft: &mut Soft,
    request: &AssignReplicasToDirsRequest,
    reply: Option<&AssignReplicasToDirsResponse>,
) {
    let (id, image) = (request.broker_id.0, it.before);
    let broker = model::broker(image, id).expect("a registered broker");
    let named = assignments(request);
    let mut foreign = Vec::from_iter(named.iter().map(|(_, directory)| *directory));
    foreign.retain(|directory| must_refuse(it, soft, broker, *directory));
    let is_offline = |key| {
        let mut own = named.iter().filter(|it| it.0 == key);
        own.any(|(_, place)| !model::is_online(broker, *place) && !foreign.contains(place))
    };
    let refusal = Code::LeaderNotAvailable.code();
    let codes = reply.map_or_else(|| vec![refusal; named.len()], codes_of);
    let are_all_held = !codes.is_empty() && codes.iter().all(|it| *it == refusal);
    invariant!(
        codes.len() == named.len() && (are_all_held && it.records.is_empty()) == reply.is_none(),
        "{request:?} gets {reply:?}"
    );
    let (mut plan, mut offline) = (Plan::default(), BTreeMap::new());
    for (&(key, directory), code) in named.iter().zip(codes) {
        let topic = image.topic_by_id(key.0);
        let found = Found::new(image, topic, key.1);
        let absent = |id| is_absent(it, soft, id);
        let surely_absent = |id| is_surely_absent(it, soft, id);
        let due = match &found {
            None if topic.is_none() => Some((Code::UnknownTopicId, "directory of no topic")),
            None => Some((Code::UnknownTopicOrPartition, "directory of no partition")),
            Some(found) if found.old.replicas.contains(&id) && foreign.contains(&directory) => {
                let is_change = found.old.directory(id) != Some(directory);
                let due = is_change.then_some((Code::LeaderNotAvailable, REFUSED));
                it.expect(due, code, request);
                continue;
            }
            Some(found) if found.old.replicas.contains(&id) => {
                let must_wait =
                    found.must_hold(id, directory) || found.is_early(id, directory, surely_absent);
                let may_wait =
                    found.may_hold(id, directory) || found.may_be_early(id, directory, absent);
                let is_excused =
                    found.may_be_early(id, directory, |id| is_registering(it, soft, id));

                if must_wait || (code == refusal && may_wait) {
                    Some((Code::LeaderNotAvailable, "replica on a new disk held back"))
                } else {
                    (code == refusal && is_excused).then_some((Code::LeaderNotAvailable, EXCUSED))
                }
            }
            Some(_) => Some((Code::NotLeaderOrFollower, "directory of no replica")),
        };
        let is_new = |it: &Found<'_>| it.old.directory(id) != Some(directory);
        if code == refusal || (code == 0 && found.as_ref().is_some_and(is_new)) {
            soft.reported.insert((id, key), directory);
        }
        let is_accepted = it.expect(due, code, &(key, request));
        let Some(found) = found.filter(|_| is_accepted || (code == refusal && is_offline(key)))
        else {
            continue;
        };
        if is_offline(key) {
            let new = found.with_directory(id, directory);
            let written = (is_accepted && plan.add(&found, new)).then_some(directory);
            let last = offline.entry(key).or_insert((found, None));
            last.1 = written.or(last.1);
            it.count("replica assigned to an offline directory");
        } else {
            let wish = Wish {
                election: Election::Clean,
                directory: Some((id, directory)),
                ..found.wish()
            };
            plan.add(&found, found.next(wish));
        }
    }
    for (found, directory) in offline.values() {
        plan.add(found, gone_offline(found, id, *directory));
    }
    plan.holds(it, true);
}

/// The partition without the replica, which an earlier record may have given a `directory`.
fn gone_offline(found: &Found<'_>, id: i32, directory: Option<Uuid>) -> Due {
    let mut new = found.left_by(id, false);
    // Only the end of a reassignment lists the directories again.
    if let Some(directory) = directory.filter(|_| new.java.replicas != found.old.replicas) {
        new.java.set_directory(id, directory);
        new.deferred
            .iter_mut()
            .for_each(|it| it.1.set_directory(id, directory));
    }
    new
}

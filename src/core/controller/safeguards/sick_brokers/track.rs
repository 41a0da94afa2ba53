//! The replicas of one watched partition: where their logs end, and which followers stand still.

use super::times::Times;
use crate::image::{Broker, Image, Partition};
use crate::types::{BrokerEpoch, Instant, NodeId};

/// The time of an event, as far as two answers show it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Between {
    pub after: Instant,
    pub by: Instant,
}

/// A follower is behind its leader, and has not advanced.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stall {
    pub since: Instant,
    /// When the last query was sent that has shown the stall. A late answer proves nothing more.
    pub sampled_at: Option<Instant>,
    /// When the leader or the controller wanted the follower out of the ISR.
    pub dropped_at: Option<Instant>,
    pub began_in_sync: bool,
    /// The offset of a change of the partition during the stall. A broker cannot apply that change
    /// while its fetcher hangs in a write.
    pub test: Option<i64>,
}

impl Stall {
    const fn new(since: Instant, began_in_sync: bool) -> Self {
        Self {
            since,
            sampled_at: None,
            dropped_at: None,
            began_in_sync,
            test: None,
        }
    }

    /// Whether recent samples show a stall of this length.
    pub(super) fn is_sampled(&self, times: Times, ms: u64, now: Instant) -> bool {
        let shows = |at: Instant| at.since(self.since) >= ms && now.since(at) <= times.long;
        self.sampled_at.is_some_and(shows)
    }

    /// A leader also drops a follower that advances too slowly, so samples get time to show that.
    pub(super) fn counts(&self, times: Times, now: Instant) -> bool {
        let is_dropped = |at| now.since(at) >= times.short;
        self.is_sampled(times, times.session, now) || self.dropped_at.is_some_and(is_dropped)
    }

    pub(super) fn last_seen(&self) -> Instant {
        self.sampled_at.max(self.dropped_at).unwrap_or(self.since)
    }
}

#[derive(Debug)]
pub(super) struct Replica {
    pub id: NodeId,
    epoch: BrokerEpoch,
    pub is_in_sync: bool,
    /// The broker lacks the replica, or knows another leader epoch.
    pub is_unaware: bool,
    /// The end offset, and the time of its query.
    pub end: Option<(i64, Between)>,
    pub stall: Option<Stall>,
}

#[derive(Debug)]
pub(super) struct Track {
    pub leader: NodeId,
    pub leader_epoch: i32,
    /// On active brokers, with the leader.
    pub replicas: Vec<Replica>,
    /// Until this time, the partition keeps its place in the sample.
    pub kept_until: Instant,
}

impl Track {
    pub(super) const fn new(kept_until: Instant) -> Self {
        Self {
            leader: NodeId::NONE,
            leader_epoch: -1,
            replicas: Vec::new(),
            kept_until,
        }
    }

    /// Forgets what belongs to another leader or registration. A replica outside of the ISR is
    /// ignored if it is new or `is_throttled`, because it may then stand still for long.
    pub(super) fn follow(
        &mut self,
        image: &Image,
        partition: Partition<'_>,
        is_throttled: impl Fn() -> bool,
    ) {
        let (leader, epoch) = (NodeId(partition.leader()), partition.leader_epoch());
        // Below metadata.version 3.6-IV0, a smaller ISR comes with the next epoch.
        if leader != self.leader || epoch.abs_diff(self.leader_epoch) > 1 {
            self.replicas.clear();
        }
        (self.leader, self.leader_epoch) = (leader, epoch);
        self.replicas
            .retain(|it| partition.replicas().contains(&it.id.0));
        for id in partition.replicas() {
            let is_in_sync = partition.isr().contains(id);
            let counts = is_in_sync || !(partition.adding().contains(id) || is_throttled());
            let broker = image.broker(NodeId(*id));
            match broker.filter(|it| counts && it.is_active()) {
                Some(broker) => self.keep(broker, is_in_sync),
                None => self.replicas.retain(|it| it.id.0 != *id),
            }
        }
    }

    fn keep(&mut self, broker: &Broker, is_in_sync: bool) {
        self.replicas
            .retain(|it| it.id != broker.id || it.epoch == broker.epoch);
        match self.replica(broker.id) {
            Some(known) => {
                known.stall.take_if(|_| is_in_sync && !known.is_in_sync);
                known.is_unaware &= known.is_in_sync || !is_in_sync;
                known.is_in_sync = is_in_sync;
            }
            None => self.replicas.push(Replica {
                id: broker.id,
                epoch: broker.epoch,
                is_in_sync,
                is_unaware: false,
                end: None,
                stall: None,
            }),
        }
    }

    pub(super) fn replica(&mut self, id: NodeId) -> Option<&mut Replica> {
        self.replicas.iter_mut().find(|it| it.id == id)
    }

    pub(super) fn followers(&self) -> impl Iterator<Item = &Replica> + Clone {
        self.replicas.iter().filter(|it| it.id != self.leader)
    }

    pub(super) fn stalls(&self) -> impl Iterator<Item = (&Replica, &Stall)> {
        self.followers()
            .filter_map(|it| Some((it, it.stall.as_ref()?)))
    }

    /// Notes the end of a log. Returns when the log has grown, if it has.
    pub(super) fn read(&mut self, id: NodeId, end: i64, query: Between) -> Option<Between> {
        let replica = self.replica(id)?;
        if replica.end.is_some_and(|it| it.1.after >= query.after) {
            return None;
        }
        let old = replica.end.replace((end, query));
        replica.is_unaware = false;
        replica.stall.take_if(|_| old.is_some_and(|it| it.0 != end));
        let goal = self.replica(self.leader).and_then(|it| it.end);
        let is_behind = |it: &&mut Replica| it.end.zip(goal).is_some_and(|(a, b)| a.0 < b.0);
        for it in self.replicas.iter_mut().filter(is_behind) {
            let new = Stall::new(query.by, it.is_in_sync);
            let stall = it.stall.get_or_insert(new);
            if it.id == id && old.is_some() && query.after > stall.since {
                stall.sampled_at = Some(query.after);
            }
        }
        let (_, Between { after, .. }) = old.filter(|it| it.0 < end)?;
        Some(Between { after, ..query })
    }

    /// The only follower that can hold the high watermark back: all other members of the ISR were
    /// beyond it before the query.
    pub(super) fn laggard(&self, watermark: i64, query: Between) -> Option<NodeId> {
        let is_beyond = |it: &Replica| {
            let was_there = |(end, at): (i64, Between)| end > watermark && at.after <= query.after;
            it.end.is_some_and(was_there)
        };
        let members = self.replicas.iter().filter(|it| it.is_in_sync);
        let mut rest = members.filter(|it| !is_beyond(it));
        let only = rest.next().filter(|_| rest.next().is_none())?;
        Some(only.id).filter(|id| *id != self.leader)
    }

    /// The follower is to leave the ISR.
    pub(super) fn drop_follower(&mut self, times: Times, id: NodeId, now: Instant) {
        if let Some(it) = self.replica(id) {
            let since = Instant(now.0.saturating_sub(times.session));
            let stall = it.stall.get_or_insert_with(|| Stall::new(since, true));
            stall.dropped_at = Some(now);
        }
    }

    /// A refused request to shrink the ISR counts for one session: nothing would show its end.
    pub(super) fn expire(&mut self, times: Times, now: Instant) {
        for it in self.replicas.iter_mut().filter(|it| it.is_in_sync) {
            it.stall.take_if(|stall| {
                let is_old = |at: &mut Instant| now.since(*at) > times.session + times.short;
                stall.dropped_at.take_if(is_old).is_some() && stall.sampled_at.is_none()
            });
        }
    }
}

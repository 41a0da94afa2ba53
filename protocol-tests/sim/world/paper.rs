//! The counterexamples of Raft's paper and of Ongaro's thesis. Each script asserts that it reaches
//! the state in which a weaker rule would fail; the invariants do the rest.

use kraftd_core::raft::{PeerRequest, Raft, Request, RoleName};
use kraftd_core::types::{Instant, Now, OffsetAndEpoch, Timestamp};

use super::{Event, World};
use crate::studies::Study;

/// Enough for several elections.
const LIMIT_MS: u64 = 40_000;

/// Enough for a few writes and their replication.
const MOMENT_MS: u64 = 50;

impl World {
    /// The nodes are named from the leader on: first the voters, then the observers.
    pub(super) fn replay_paper(&mut self, study: Study) {
        self.until_equal();
        let (leader, voters) = (self.leader_now(), self.config.voters);
        let [a, b, c, d, e, f] = std::array::from_fn(|at| match at < voters {
            true => (leader + at) % voters,
            false => at,
        });
        match study {
            Study::OldEpochOnMajority => self.figure_8([a, b, c, d, e]),
            Study::DivergedLogs => self.figure_7([a, b, c, d, e]),
            Study::DisjointMajorities => self.add_two_voters([a, b, c, d, e]),
            Study::TwoChanges => self.change_two_voters([a, b, c, d, f]),
            Study::ChangeBeforeCommit => self.change_before_commit([a, b, c, d, e]),
            Study::RemovedLeader => self.remove_leader([a, b, c]),
            Study::RemovedLeaderNeeded => self.remove_leader_of_two([a, b]),
            Study::DisruptiveServer => self.remove_unaware_voter([a, d]),
            Study::LaggingVoter => self.add_lagging_voter([a, d]),
            Study::LeaderOfMinority => {
                let epoch = self.raft_of(a).epoch();
                self.connect_only(&[a, b, c, f]);
                self.invariants.stable.begin(epoch, a);
                self.wait(6_000);
                self.invariants.stable.end();
                self.connect_only(&[a, b, f]);
                self.reach("the leader resigns", |it| !it.raft_of(a).is_leader());
            }
            Study::Ballots | Study::Download | Study::Brokers(..) => unreachable!("a drill"),
        }
    }

    fn raft_of(&self, at: usize) -> &Raft {
        self.hosts[at].raft().expect("a running node")
    }

    fn last_of(&self, at: usize) -> OffsetAndEpoch {
        self.hosts[at].disk.view.last()
    }

    fn has(&self, at: usize, end: OffsetAndEpoch) -> bool {
        self.hosts[at].disk.durable.has(end)
    }

    /// Runs until `is_reached`. Meanwhile the requests that `is_lost` selects get lost.
    fn reach_without(
        &mut self,
        what: &str,
        is_lost: impl Fn(usize, &Request) -> bool,
        is_reached: impl Fn(&Self) -> bool,
    ) {
        let is_lost = |event: &Event| match event {
            Event::Request(sent) => {
                matches!(&sent.request, PeerRequest::Raft(it) if is_lost(sent.from, it))
            }
            _ => false,
        };
        let deadline = self.now + LIMIT_MS;
        while !is_reached(self) {
            let is_due = |it: &Self| is_reached(it) || it.events.values().any(is_lost);
            invariant!(self.run_until(deadline, is_due), "not reached: {what}");
            self.events.retain(|_, event| !is_lost(event));
        }
    }

    pub(super) fn reach(&mut self, what: &str, is_reached: impl Fn(&Self) -> bool) {
        self.reach_without(what, |_, _| false, is_reached);
    }

    fn until_equal(&mut self) {
        self.reach("equal logs", |it| {
            let end = it.last_of(it.leader_now());
            (0..it.hosts.len()).all(|at| it.has(at, end) && it.hosts[at].loss().is_none())
        });
        self.wait(5);
    }

    /// These nodes reach each other, and so do the others.
    fn connect_only(&mut self, side: &[usize]) {
        for (from, row) in self.cuts.iter_mut().enumerate() {
            for (to, is_cut) in row.iter_mut().enumerate() {
                *is_cut = side.contains(&from) != side.contains(&to);
            }
        }
    }

    /// The first of these nodes wins an election among them, and has not appended anything yet.
    fn elect(&mut self, side: &[usize]) {
        self.connect_only(side);
        side.iter().for_each(|at| self.start_again(*at));
        let is_rival = |from, it: &Request| from != side[0] && matches!(it, Request::Vote(_));
        let has_won = |it: &Self| it.hosts[side[0]].raft().is_some_and(Raft::is_leader);
        self.reach_without("an election", is_rival, has_won);
    }

    /// The leader appends records that only this side gets, and crashes. Returns its log end.
    fn crash_with_records(&mut self, side: &[usize]) -> OffsetAndEpoch {
        self.connect_only(side);
        (0..3).for_each(|_| self.write_to(side[0]));
        self.wait(MOMENT_MS);
        self.until_disks_idle();
        self.keep_down(side[0]);
        self.last_of(side[0])
    }

    /// Asks the leader to add or remove a node. Returns its number of voters a moment later.
    fn try_change(&mut self, leader: usize, at: usize) -> usize {
        self.change_voter(leader, at);
        self.wait(MOMENT_MS);
        invariant!(self.raft_of(leader).is_leader(), "{leader} no longer leads");
        self.raft_of(leader).voters().len()
    }

    /// Figure 8: a leader finds a record of an older epoch on a majority, and another one replaces
    /// this record afterwards.
    fn figure_8(&mut self, [a, b, c, d, e]: [usize; 5]) {
        let old = self.crash_with_records(&[a, b]);
        self.elect(&[e, c, d]);
        let rival = self.crash_with_records(&[e]);
        self.elect(&[a, b, c]);
        self.reach("a third copy", |it| it.hosts[c].disk.view.has(old));
        self.cuts[a][c] = true;
        self.reach("the acknowledgements of a majority", |it| {
            let (instant, wall) = (Instant(0), Timestamp(0));
            let voters = it.raft_of(a).replicas(Now { instant, wall });
            let voters = voters.into_iter().flat_map(|it| it.0);
            voters.filter(|it| it.log_end >= old.offset.0).count() == 3
        });
        invariant!(self.last_of(c) == old, "{c} has a record of the new epoch");
        self.keep_down(a);
        self.elect(&[e, c, d]);
        self.reach("the replacement", |it| it.has(c, rival) && !it.has(c, old));
    }

    /// Figure 7: followers lack records, have further ones of several epochs, or both.
    fn figure_7(&mut self, [a, b, c, d, e]: [usize; 5]) {
        self.crash_with_records(&[a]);
        self.elect(&[b, c, d]);
        self.reach("a commit", |it| it.hosts[b].is_active());
        self.wait(MOMENT_MS);
        self.crash_with_records(&[b]);
        for _ in 0..2 {
            self.elect(&[c, d, e]);
            self.crash_with_records(&[c]);
        }
        self.elect(&[d, a, e]);
        let ends = [a, b, c, e].map(|at| self.last_of(at));
        invariant!(
            ends.map(|end| self.has(d, end)) == [false, false, false, true]
                && ends[3] != self.last_of(d)
                && ends[0].epoch < ends[1].epoch
                && ends[1].epoch.next() < ends[2].epoch,
            "the logs end at {ends:?}"
        );
    }

    /// Figure 4.2 of the thesis: with both new voters, the leader would have a majority beside that
    /// of the old voters. The request comes again after the first change has timed out.
    fn add_two_voters(&mut self, [a, b, c, d, e]: [usize; 5]) {
        self.connect_only(&[a, d, e]);
        invariant!(self.try_change(a, d) == 4, "the first voter is not added");
        invariant!(self.try_change(a, e) == 4, "the second voter is added");
        self.wait(2_000);
        invariant!(self.try_change(a, e) == 4, "the second voter is added");
        self.reach("a leader of the old voters", |it| {
            it.hosts[b].is_active() || it.hosts[c].is_active()
        });
        self.clear_cuts();
        self.reach("the old voters", |it| {
            it.hosts.iter().all(|it| it.voters.len() == 3)
        });
    }

    /// Without two of five voters, the leader and one follower would be a majority.
    fn change_two_voters(&mut self, [a, b, c, d, observer]: [usize; 5]) {
        self.change_voter(a, observer);
        invariant!(
            self.try_change(a, c) == 6,
            "a removal overtakes an addition"
        );
        invariant!(self.try_change(a, observer) == 5, "no removal");
        self.connect_only(&[a, b]);
        invariant!(self.try_change(a, c) == 4, "the first voter is not removed");
        invariant!(self.try_change(a, d) == 4, "the second voter is removed");
        self.wait(2_000);
        invariant!(self.try_change(a, d) == 4, "the second voter is removed");
    }

    /// The bug of single-server changes (raft-dev, July 2015): two leaders change the same voters
    /// in different ways. The second would commit with two of three voters, and the first wins with
    /// three of five.
    fn change_before_commit(&mut self, [a, b, c, d, e]: [usize; 5]) {
        self.connect_only(&[a, e]);
        invariant!(self.try_change(a, e) == 5, "the voter is not added");
        self.until_disks_idle();
        self.keep_down(a);
        self.elect(&[b, c, d]);
        self.connect_only(&[b, c]);
        self.reach("a follower", |it| {
            it.last_of(c).epoch == it.raft_of(b).epoch()
        });
        invariant!(
            self.try_change(b, a) == 4,
            "a change before the first commit"
        );
        let rival = self.last_of(b);
        self.elect(&[a, d, e]);
        self.reach("a commit", |it| it.hosts[a].is_active());
        invariant!(!self.has(a, rival), "{a} has the records of {b}");
    }

    /// Section 4.2.2 of the thesis: the leader and one follower are no majority of the new voters.
    fn remove_leader(&mut self, [a, b, c]: [usize; 3]) {
        self.connect_only(&[a, b]);
        invariant!(self.try_change(a, a) == 2, "the leader is not removed");
        let removal = self.last_of(a);
        self.reach("a second copy", |it| it.has(b, removal));
        self.wait(MOMENT_MS);
        invariant!(
            self.raft_of(a).has_uncommitted_voter_change(),
            "the removal is committed without {c}"
        );
        self.clear_cuts();
        self.reach("a successor", |it| it.leaders().any(|at| at != a));
    }

    /// Figure 4.6 of the thesis: only the removed leader has its removal, and the other voter needs
    /// its vote.
    fn remove_leader_of_two(&mut self, [a, b]: [usize; 2]) {
        self.connect_only(&[a]);
        invariant!(self.try_change(a, a) == 1, "the leader is not removed");
        self.keep_down(a);
        self.elect(&[a, b]);
        invariant!(!self.hosts[a].is_voter(), "{a} has lost its removal");
        self.reach("a successor", |it| it.hosts[b].is_active());
    }

    /// Figure 4.7 of the thesis: a voter does not learn of its removal, and asks for votes.
    fn remove_unaware_voter(&mut self, [a, d]: [usize; 2]) {
        (self.cuts[a][d], self.cuts[d][a]) = (true, true);
        self.invariants.stable.begin(self.raft_of(a).epoch(), a);
        invariant!(self.try_change(a, d) == 3, "the voter is not removed");
        self.reach("an election", |it| {
            matches!(
                it.raft_of(d).role_name(),
                RoleName::Prospective | RoleName::ProspectiveVoted
            )
        });
        self.wait(6_000);
        invariant!(self.hosts[d].is_voter(), "{d} has learned of its removal");
        self.invariants.stable.end();
    }

    /// Section 4.2.1 of the thesis: the node answers and fetches, but has never had all records of
    /// this epoch.
    fn add_lagging_voter(&mut self, [a, d]: [usize; 2]) {
        self.keep_down(d);
        (0..20).for_each(|_| self.write_to(a));
        let (epoch, limit) = (self.raft_of(a).epoch(), self.last_of(d).offset.0);
        self.resign(a);
        self.reach("a new epoch", |it| {
            it.leaders().any(|at| it.raft_of(at).epoch() > epoch)
        });
        self.start_again(d);
        let is_late = |from, request: &Request| {
            from == d && matches!(request, Request::Fetch(it) if it.fetch_offset > limit + 3)
        };
        self.reach_without("a fetch", is_late, |it| it.last_of(d).offset.0 > limit + 3);
        let (leader, until) = (self.leader_now(), self.now + MOMENT_MS);
        self.change_voter(leader, d);
        self.reach_without("an answer", is_late, |it| it.now >= until);
        invariant!(self.raft_of(leader).voters().len() == 3, "{d} is added");
    }
}

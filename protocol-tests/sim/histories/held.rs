//! A broker has committed records that the quorum lacks. It proves that once, and then restarts, so
//! that it no longer knows its high watermark. Voters restart, and leaders change.

use std::hash::Hasher;
use std::ops::Range;

use kraftd_core::raft::{FetchRequest, FetchSnapshotRequest, ProvenLoss, Raft, Request, Response};
use kraftd_core::types::{Epoch, ErrorCode, Offset, OffsetAndEpoch, ReplicaKey};

use super::voters::Voters;
use crate::config::Config;
use crate::host::key;
use crate::invariants::copies_kept;

const HELD_ID: i32 = 100;
const BYSTANDER_ID: i32 = 101;
const STANDALONE_DIRECTORY: i32 = 102;
const NEWCOMER_ID: i32 = 103;
const FIRST_INVENTED_ID: i32 = 1_000;
const DORMANT_AFTER_MS: u64 = 30_000;
/// In this time, the lone voter commits more records than the others do in the same epoch.
const LONE_LEADERSHIP_MS: u64 = 15_000;

/// What a broker says about its metadata log in a fetch.
#[derive(Clone, Copy)]
struct Replica {
    key: ReplicaKey,
    log_end: OffsetAndEpoch,
    high_watermark: i64,
}

impl Replica {
    /// A running broker whose records are all committed.
    fn committed_up_to(id: i32, offset: Offset, epoch: Epoch) -> Self {
        Self {
            key: key(id),
            log_end: OffsetAndEpoch { offset, epoch },
            high_watermark: offset.0,
        }
    }

    const fn restarted(self) -> Self {
        Self {
            high_watermark: -1,
            ..self
        }
    }

    /// A replica never returns to an earlier epoch.
    fn current_epoch(self, leader: &Raft) -> Epoch {
        leader.epoch().max(self.log_end.epoch)
    }

    fn fetch(self, leader: &Raft) -> Request {
        Request::Fetch(FetchRequest {
            cluster_id: None,
            replica: self.key,
            current_leader_epoch: self.current_epoch(leader).0,
            fetch_offset: self.log_end.offset.0,
            last_fetched_epoch: self.log_end.epoch.0,
            high_watermark: self.high_watermark,
            max_wait_ms: 100,
            max_bytes: 1 << 20,
            declines_leadership: false,
        })
    }

    fn fetch_snapshot(self, leader: &Raft) -> Request {
        Request::FetchSnapshot(FetchSnapshotRequest {
            cluster_id: None,
            replica: self.key,
            current_leader_epoch: self.current_epoch(leader).0,
            id: leader.newest_snapshot().unwrap_or_default(),
            position: 0,
            max_bytes: 1 << 20,
        })
    }
}

/// Plays the story, and adds it to `trace`.
pub(crate) fn run(config: &Config, seed: u64, trace: &mut impl Hasher) {
    let mut config = config.clone();
    config.snapshots.bytes_between_snapshots = u64::MAX;
    config.unknown_name = false;

    let mut voters = Voters::new(config, seed);
    play(&mut voters);
    trace.write_u64(voters.trace.hash());
}

fn play(voters: &mut Voters) {
    voters.make_history(&Vec::from_iter(0..voters.hosts.len()));

    let is_static = voters.config.kraft_version == 0;
    if is_static && voters.hosts.len() >= 3 && voters.rng.below(3) == 0 {
        return voters.hold_voter_that_led_alone();
    }

    // Controllers that were formatted again repeat the epochs of the lost log.
    let at = voters.until_leader();
    let broker = match voters.rng.below(3) {
        0 => voters.prove_loss_from_later_epoch(at),
        _ => voters.prove_loss_in_same_epoch(at),
    };
    voters.prove_loss_as_standalone_voter();
    voters.invent_replicas();
    voters.until_later_commit();

    let broker = broker.restarted();
    for _ in 0..4 {
        voters.change_leader();
        voters.expect_hold(broker, Replica::fetch);
        voters.expect_hold(broker, Replica::fetch_snapshot);
        voters.fetch_uncommitted_tail();
    }

    if voters.rng.below(2) == 0 {
        voters.fall_silent_and_return(broker);
    }

    // The operator gives the copy up. The broker restarts again before it has caught up.
    let emptied = Replica::committed_up_to(HELD_ID, Offset::ZERO, Epoch(0)).restarted();
    copies_kept::serves(&voters.ask(|leader| emptied.fetch(leader)));
    voters.until_later_commit();
    voters.change_leader();

    let first_epoch = voters.raft(at).epoch_of(Offset::ZERO);
    let refilled = Replica::committed_up_to(HELD_ID, Offset(1), first_epoch).restarted();
    copies_kept::serves(&voters.ask(|leader| refilled.fetch(leader)));
}

impl Voters {
    fn raft(&self, at: usize) -> &Raft {
        self.hosts[at].raft().expect("a process")
    }

    fn leader_among(&self, nodes: Range<usize>) -> Option<usize> {
        let leaders = nodes.filter(|at| self.raft(*at).is_leader());
        leaders.max_by_key(|at| self.raft(*at).epoch())
    }

    /// Returns as soon as a node leads, even if it has not replayed its log yet.
    fn until_leader(&mut self) -> usize {
        let leader = |voters: &Self| voters.leader_among(0..voters.hosts.len());
        self.until("a leader", |voters| leader(voters).is_some());
        leader(self).expect("a leader")
    }

    /// Returns the broker that has proven the loss.
    fn prove_loss_in_same_epoch(&mut self, at: usize) -> Replica {
        let (epoch, end) = self.position(at);
        let broker = Replica::committed_up_to(HELD_ID, end.plus(20), epoch);
        self.expect_hold(broker, Replica::fetch);

        // Once the leader's log has grown past it, the broker's log looks like a prefix.
        if self.rng.below(2) == 0 {
            self.until("a longer log", |voters| {
                voters.position(at).1 > broker.log_end.offset
            });
            self.expect_hold(broker, Replica::fetch);
        }
        broker
    }

    /// Returns the broker that has proven the loss. Later leaders reach and pass its epoch.
    fn prove_loss_from_later_epoch(&mut self, at: usize) -> Replica {
        let (epoch, end) = self.position(at);
        let broker = Replica::committed_up_to(HELD_ID, end.plus(1_000), Epoch(epoch.0 + 2));
        self.expect_hold(broker, Replica::fetch);
        if self.raft(at).epoch() == epoch {
            copies_kept::doubts_later_epoch(self.raft(at));
        }

        // A change of the leader meanwhile would begin the wait for a commit anew.
        for _ in 0..3 {
            self.until_later_commit();
            self.expect_hold(broker, Replica::fetch);
        }
        broker
    }

    /// A Java voter was formatted with `--standalone`, and has committed records by itself. It must
    /// get the response at which it exits. After its restart, that response would cost it its log.
    fn prove_loss_as_standalone_voter(&mut self) {
        // The voters of a static quorum have no directory ids that tell the two nodes apart.
        let at = self.until_leader();
        let mut voter_keys = self.raft(at).voters().iter().map(|voter| voter.key);
        let Some(voter) = voter_keys.find(|voter| !voter.directory.is_nil()) else {
            return;
        };

        let (epoch, end) = self.position(at);
        let standalone = Replica {
            key: ReplicaKey {
                id: voter.id,
                ..key(STANDALONE_DIRECTORY)
            },
            ..Replica::committed_up_to(voter.id.0, end.plus(1_000), epoch)
        };
        copies_kept::ends_voter(&self.ask(|leader| standalone.fetch(leader)));
        if self.raft(at).is_leader() && self.raft(at).epoch() == epoch {
            self.expect_hold(standalone.restarted(), Replica::fetch);
        }
    }

    /// The first voter lists only itself. It proves a loss, and then leads on by itself. With the
    /// right list, it no longer knows its high watermark, but must still notice the conflict.
    fn hold_voter_that_led_alone(&mut self) {
        let count = self.hosts.len();
        let full_config = self.config.clone();
        (0..count).for_each(|at| self.kill(at));

        (self.config.voters, self.config.listed) = (1, 1);
        self.restart(0);
        self.wait(LONE_LEADERSHIP_MS);
        let (lone_epoch, _) = self.position(0);
        let committed = self.raft(0).high_watermark().expect("a commit");
        let lone_voter = Replica {
            key: self.hosts[0].key,
            ..Replica::committed_up_to(0, committed, lone_epoch)
        };
        self.until_later_commit();
        self.kill(0);

        // In the same epoch, the lone voter could win the next election.
        self.config = full_config;
        let leader = loop {
            (1..count).for_each(|at| self.restart(at));
            self.until_all_commit("a leader of the other voters");
            let leader = self.leader_among(1..count).expect("a leader");
            if self.raft(leader).epoch() > lone_epoch {
                break leader;
            }
        };

        let ticket = self.send(leader, lone_voter.fetch(self.raft(leader)));
        self.until("a response", |voters| {
            voters.responses.contains_key(&ticket)
        });
        self.until_later_commit();

        self.restart(0);
        self.until("a held voter notices the conflict", |voters| {
            voters.raft(0).conflict().is_some()
        });
    }

    /// A record that is appended from now on is committed. The leader may have an open batch.
    fn until_later_commit(&mut self) {
        for _ in 0..2 {
            self.until_all_commit("a later commit");
        }
    }

    fn change_leader(&mut self) {
        let leader = self.until_leader();
        let restarts_all = self.rng.below(2) == 0;
        for at in 0..self.hosts.len() {
            if restarts_all || at == leader {
                self.restart(at);
            }
        }
    }

    /// Sends a request to the leader, and repeats it if the leader changes meanwhile.
    fn ask(&mut self, mut request: impl FnMut(&Raft) -> Request) -> Response {
        loop {
            let leader = self.until_leader();
            let ticket = self.send(leader, request(self.raft(leader)));
            self.until("a response", |voters| {
                voters.responses.contains_key(&ticket)
            });

            let response = self.responses.remove(&ticket).expect("a response");
            if !matches!(
                copies_kept::error_of(&response),
                ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch
            ) {
                return response;
            }
        }
    }

    /// Sends the leader a request of `broker`, which has proven a loss.
    fn expect_hold(&mut self, broker: Replica, request: fn(Replica, &Raft) -> Request) {
        let mut knows_later_epoch = false;
        let mut is_voter = false;
        let response = self.ask(|leader| {
            knows_later_epoch = broker.log_end.epoch > leader.epoch();
            is_voter = leader.voter_ids().contains(&broker.key.id);
            request(broker, leader)
        });
        copies_kept::holds(&response, broker.key, is_voter, knows_later_epoch);
    }

    /// The broker has never registered, so its silence makes its proof dormant.
    fn fall_silent_and_return(&mut self, broker: Replica) {
        let expect_dormant = |voters: &mut Self, is_dormant| {
            let leader = voters.until_leader();
            let now = voters.instant();
            copies_kept::has_proof(voters.raft(leader), broker.key.id, now, is_dormant);
        };

        // The last fetch can have gone to an earlier leader.
        self.until_later_commit();
        self.expect_hold(broker, Replica::fetch);
        self.wait(DORMANT_AFTER_MS - 2_000);
        expect_dormant(self, false);
        self.wait(2_000);
        self.until_later_commit();
        expect_dormant(self, true);

        // Only a successor that has not restarted can know that.
        let leader = self.until_leader();
        if self.hosts.len() >= 3 {
            self.kill(leader);
            self.until("a successor", |voters| {
                let mut running = voters.hosts.iter().filter_map(|host| host.raft());
                running.any(Raft::is_leader)
            });
            self.restart(leader);
            expect_dormant(self, true);
        }

        self.expect_hold(broker, Replica::fetch);
        expect_dormant(self, false);

        // The invented replicas are dormant too, and yield to a new proof.
        let leader = self.until_leader();
        let (epoch, end) = self.position(leader);
        let newcomer = Replica::committed_up_to(NEWCOMER_ID, end.plus(1_000), epoch);
        self.expect_hold(newcomer, Replica::fetch);
        self.expect_hold(newcomer.restarted(), Replica::fetch);
        expect_dormant(self, false);
    }

    /// Another broker has records of a deposed leader, which were never committed.
    fn fetch_uncommitted_tail(&mut self) {
        let response = self.ask(|leader| {
            let first_epoch = leader.epoch_of(Offset::ZERO);
            let end = leader.log_end().plus(100);
            let bystander = Replica {
                high_watermark: 1,
                ..Replica::committed_up_to(BYSTANDER_ID, end, first_epoch)
            };
            bystander.fetch(leader)
        });
        copies_kept::truncates(&response);
    }

    /// In some runs, a peer claims lost records for more replicas than the quorum stores.
    fn invent_replicas(&mut self) {
        if self.rng.below(2) == 0 {
            return;
        }

        let leader = self.until_leader();
        let epoch = self.raft(leader).epoch();
        let end = self.raft(leader).log_end().plus(1_000);
        let mut tickets = Vec::new();
        for id in (FIRST_INVENTED_ID..).take(ProvenLoss::COUNT_MAX + 50) {
            let fetch = Replica::committed_up_to(id, end, epoch).fetch(self.raft(leader));
            tickets.push(self.send(leader, fetch));
        }
        self.until("responses to all claims", |voters| {
            let mut tickets = tickets.iter();
            tickets.all(|ticket| voters.responses.contains_key(ticket))
        });

        copies_kept::survives_claims(self.raft(leader), epoch);
    }
}

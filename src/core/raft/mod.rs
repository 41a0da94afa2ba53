//! The consensus core of KRaft (KIP-595, 630, 853, 996) as a state machine without IO.
//!
//! # Where each rule is
//!
//! Paths are relative to this folder.
//!
//! **KIP-595: elections**
//!
//! | rule | file | function |
//! |---|---|---|
//! | a restart restores epoch, vote and leader | `boot.rs` | `select` |
//! | they are durable before a message shows them | `machine.rs` | `emit_outputs` |
//! | voters start elections, observers do not | `election/timeouts.rs` | `is_eligible` |
//! | a fetch or election timeout starts one | `election/timeouts.rs` | `handle_timers` |
//! | the election timeout is random | `election/timeouts.rs` | `draw_election_deadline` |
//! | a candidate raises the epoch, votes for itself | `transition.rs` | `build_role` |
//! | an older epoch is fenced | `election/validation.rs` | `check_epoch_and_sender` |
//! | a newer epoch in a request is adopted | `election/voter.rs` | `decide_vote` |
//! | so is one in a response | `election/announcements.rs` | `adopt_leader_hint` |
//! | a vote needs a log that is not behind | `election/voter.rs` | `decide_vote` |
//! | one vote in an epoch | `election/vote.rs` | `is_granted` |
//! | a majority elects; a loser backs off | `election/candidate.rs` | `count_votes` |
//! | an epoch begins with LeaderChange | `leader/mod.rs` | `begin_epoch` |
//! | BeginQuorumEpoch is repeated | `leader/announce.rs` | `send_begin_quorum_epoch` |
//! | its receiver follows | `election/announcements.rs` | `handle_begin_quorum_epoch` |
//! | without a majority's fetches, resign | `leader/check_quorum.rs` | `must_resign` |
//! | a resignation ranks the successors | `leader/resign.rs` | `resign` |
//! | they wait by rank | `election/announcements.rs` | `handle_end_quorum_epoch` |
//! | a node without a leader looks for one | `fetches.rs` | `fetch_to_find_leader` |
//!
//! **KIP-595: replication**
//!
//! | rule | file | function |
//! |---|---|---|
//! | a follower fetches only after its fsync | `fetches.rs` | `fetch_from_leader` |
//! | a fetch needs the leader's epoch | `leader/serve.rs` | `check_leads` |
//! | a diverging log gets an epoch and offset | `log/mod.rs` | `compare` |
//! | the follower truncates to them | `follower/mod.rs` | `truncate_diverging` |
//! | a fetch acknowledges the records below it | `leader/serve.rs` | `record_acknowledgement` |
//! | a fetch at the log end waits | `leader/serve.rs` | `handle_fetch` |
//! | a majority commits, with a record of the epoch | `leader/mod.rs` | `advance_high_watermark` |
//! | a follower adopts the high watermark | `follower/mod.rs` | `append_fetched` |
//! | the leader answers DescribeQuorum | `describe.rs` | `describe_quorum` |
//!
//! **KIP-630: snapshots**
//!
//! | rule | file | function |
//! |---|---|---|
//! | a snapshot has only committed records | `log/snapshots.rs` | `on_snapshot_written` |
//! | the log is deleted only up to a snapshot | `log/snapshots.rs` | `delete_before` |
//! | a fetch below the log start gets a snapshot id | `log/mod.rs` | `compare` |
//! | the leader serves the snapshot in parts | `leader/serve.rs` | `handle_fetch_snapshot` |
//! | the follower fetches them in order | `follower/download.rs` | `continue_download` |
//! | its log restarts at the snapshot's end | `log/snapshots.rs` | `load_snapshot` |
//!
//! **KIP-853: changes of the voter set**
//!
//! | rule | file | function |
//! |---|---|---|
//! | a voter is a node id and a directory id | `voters/mod.rs` | `find` |
//! | a request for another directory is rejected | `election/validation.rs` | `check_receiver` |
//! | a voter set applies when it is appended | `voters/mod.rs` | `apply` |
//! | a truncation undoes it | `voters/mod.rs` | `truncate` |
//! | the bootstrap voters enter the log | `leader/mod.rs` | `voter_set_for_first_batch` |
//! | one change at a time | `voters/add_remove.rs` | `check_last_change_committed` |
//! | a new voter is compatible and caught up | `voters/add_remove.rs` | `append_new_voter` |
//! | a removed leader does not count itself | `leader/mod.rs` | `durable_ends_of_voters` |
//! | it resigns after the commit | `voters/add_remove.rs` | `complete_committed_change` |
//! | a voter keeps its entry current, or joins | `voters/local_entry.rs` | `update_voter_if_due` |
//! | the leader applies the update | `voters/update.rs` | `handle_update_voter` |
//! | kraft.version 1 needs all voters | `voters/update.rs` | `check_upgrade` |
//!
//! **KIP-996: pre-vote**
//!
//! | rule | file | function |
//! |---|---|---|
//! | an election begins with a pre-vote | `transition.rs` | `start_election` |
//! | a pre-vote keeps epoch and vote | `transition.rs` | `build_prospective` |
//! | a voter with a working leader rejects it | `election/vote.rs` | `is_granted` |
//! | unless that leader seems dead | `election/voter.rs` | `vote_state_with_failure_evidence` |
//! | a granted pre-vote is not stored | `election/voter.rs` | `decide_vote` |
//! | a majority makes a candidate | `election/candidate.rs` | `count_pre_votes` |
//! | otherwise the node returns to its leader | `election/candidate.rs` | `give_up_pre_vote` |
//! | a candidate that times out starts over | `election/timeouts.rs` | `on_candidate_timeout` |
//! | an older voter skips the pre-vote | `election/candidate.rs` | `on_vote_request_failed` |
//!
//! ```text
//!           election timeout             majority               majority, durable
//!  Unattached -----------> Prospective -----------> Candidate -----------> Leader
//!    ^  |  ^                 ^    |   ^                 |                    | shutdown, removal,
//!    |  |  '---- not won ----|----'   '---- not won ----'                    | no majority fetches
//!    |  | learns the leader  | fetch timeout                                 v
//!    |  '-----> Follower ----'                  (a restarted leader) ---> Resigned
//!    '---- a newer epoch, from any role
//! ```
//!
//! A prospective voter that does not win returns to its leader, if it knows one. kraftd adds a way
//! from Follower straight to Candidate: a follower with a silent leader collects its pre-votes
//! without a role change, and a voter that prefers to lead skips them.
//!
//! # What kraftd adds
//!
//! Each of these modules says what it adds, and why that is safe.
//!
//! * `extensions/`: recovery after data loss, conflicting logs, restores, the discovery of another
//!   quorum, leader preference and avoidance, and the pacing of slow elections. The protocol
//!   reaches them only through `self.extensions`, and through the functions of
//!   `extensions/procedures/`.
//! * `failover/`: elections before the fetch timeout.
//! * `slow_disk.rs`: timeouts that do not mistake a slow disk for a silent peer.
//! * `leader/identity.rs` and `leader/stream.rs`: the leader confirms which process is a static
//!   voter, and saves messages under load.
//! * `leader/proven_loss.rs` and `held_replicas.rs`: a replica with committed records that the
//!   leader lacks keeps them.
//! * `leader/known_commits.rs`: a replica before Kafka 4.1 also learns of each commit at once.
//!
//! Smaller departures from Kafka have their reasons beside their code:
//!
//! * A voter whose removal may be uncommitted still starts elections (`election/timeouts.rs`).
//! * A node does not wait for the votes of unreachable voters (`election/candidate.rs`).
//! * A request cannot use up the remaining epochs (`election/validation.rs`).
//! * A follower rejects a response that would delete committed records, and drops the last records
//!   of a resigned leader (`follower/mod.rs`). It fetches less over a slow link
//!   (`follower/state.rs`).
//! * The leader refuses a change of the voters that would leave no working majority, and delays its
//!   resignation after its own removal while it owes an epoch bump (`voters/add_remove.rs`).
//!
//! # Contract
//!
//! [`Raft::handle`] is the only call that changes the state. [`Raft::next_wakeup`] returns when to
//! call it with [`Input::WakeUp`] if there is no other input. Time never goes back. The caller, or
//! *driver*, executes the outputs in order. After an [`Output::Write`] is on stable storage, the
//! driver reports [`Input::Written`], in the order of the writes, and then executes the outputs in
//! `then`: so "persist before reply" is part of the data. If a write fails, the process stops.
//!
//! While the election state is being written, the core defers requests, timers and the shutdown, so
//! other nodes see only durable state. Every request gets exactly one response, even if the node
//! loses leadership. A fetch that waits for records gets it by its deadline.
//!
//! Each input is one *step*. `dispatch.rs` passes the input to its handler, and `follow_up` in
//! `machine.rs` then counts votes and derives the requests that the role needs. The handlers of the
//! leader and of a follower never get the whole [`Raft`], only a `LeaderContext` or a
//! `FollowerContext` with the parts that they may change.
//!
//! `check.rs` contains the invariants of a node. One more rule: *a node never leads the same epoch
//! twice*. Like Kafka, a leader serves records before they are durable, and a crash may lose them.
//! The next epoch tells replicas with such records to truncate them.
//!
//! Raft does not know the metadata records. The *state machine* proposes them as opaque bytes for a
//! range of offsets, and writes and loads the snapshots.

mod boot;
mod calls;
mod check;
mod config;
mod describe;
mod dispatch;
mod election;
mod extensions;
mod failover;
mod fetches;
mod follower;
mod getters;
mod held_replicas;
mod input;
mod leader;
mod log;
mod loss;
mod machine;
mod messages;
mod not_leader;
mod output;
mod protocol_state;
mod role_name;
mod roles;
mod shutdown;
mod slow_disk;
mod step;
mod transition;
mod voters;

pub use boot::Boot;
pub use config::RaftConfig;
pub use extensions::recovery::evidence::RecoveryEvidence;
pub use follower::state::DownloadProgress;
pub use input::{Input, LoadedSnapshot, Proposal};
pub use loss::{Loss, LossSeverity, ProvenLoss, RecoveryOptions};
pub use machine::Raft;
pub use messages::{
    AddVoterRequest, BeginQuorumEpochRequest, CallFault, ChangeVoterResponse, ControlRecord,
    DescribeQuorumRequest, DescribeQuorumResponse, EndQuorumEpochRequest, FetchRequest,
    FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, FetchedBatch, LeaderHint,
    LeaderNote, LocalStatus, PeerRequest, PeerResponse, RaftError, RemoveVoterRequest,
    ReplicaState, Request, Response, SimpleResponse, SnapshotSlice, UpdateVoterRequest,
    UpdateVoterResponse, VoteRequest, VoteResponse, VoterNode, VoterView, endpoint_address,
};
pub use output::{Output, Peer, PeerName, QuorumState, Write};
pub use role_name::RoleName;

#[cfg(test)]
pub(crate) mod tests;

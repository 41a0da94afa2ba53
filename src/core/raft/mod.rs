//! The consensus core of KRaft (KIP-595, 630, 853, 996) as a state machine without IO.
//!
//! **Contract.** [`Raft::handle`] is the only call that changes the state. [`Raft::next_wakeup`]
//! returns when to call it with [`Input::WakeUp`] if there is no other input. Time never goes back.
//! The driver executes the outputs in order. After an [`Output::Write`] is on stable storage, the
//! driver reports [`Input::Written`], in the order of the writes, and then executes the outputs in
//! `then`: so "persist before reply" is part of the data. If a write fails, the process stops.
//!
//! While the election state is being written, the core defers requests, timers and the shutdown, so
//! other nodes see only durable state. Every request gets exactly one response, even if the node
//! loses leadership. A fetch that waits for records ends with an append, a higher high watermark,
//! its deadline, or the loss of leadership.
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
//! A follower becomes prospective before the fetch timeout if its leader refuses connections
//! (`lost_leader.rs`), and a candidate if its leader is silent and a majority grants the pre-vote
//! (`silent_leader.rs`).
//!
//! A voter can avoid leading (`avoid.rs`), or prefer it (`prefer.rs`).
//!
//! A voter that lost durable state follows the leader, but votes and counts only as far as its
//! evidence allows (`recovery/`).
//!
//! The fetches with the id of a static voter do not count if another process is the voter
//! (`identity.rs`).
//!
//! Timeouts measure the silence of other nodes, not the time of writes and transfers
//! (`slow_rounds.rs`, `slow_disk.rs`).
//!
//! After each step the core derives the necessary requests from its role (`requests.rs`): one at a
//! time for each node ([`Output::Send`]), with a timeout (`calls/`).
//!
//! The rules of one role never get the whole [`Raft`]: `dispatch.rs` lends them the parts that they
//! may change, as `AsLeader` or `AsFollower`. Elections and recovery span roles.
//!
//! `check.rs` contains the invariants of a node. One more rule: *a node never leads the same epoch
//! twice*. Like Kafka, a leader serves records before they are durable, and a crash may lose them.
//! The next epoch tells replicas with such records to truncate them.
//!
//! Raft does not know the metadata records: a proposal is opaque bytes for a range of offsets
//! (KIP-630).

mod boot;
mod calls;
mod check;
mod config;
mod dispatch;
mod election;
mod fetches;
mod follower;
mod getters;
mod input;
mod leader;
mod log;
mod machine;
mod messages;
mod not_leader;
mod output;
mod own_view;
mod recovery;
mod role_name;
mod roles;
mod shutdown;
mod slow_disk;
mod step;
mod transition;
mod voters;

pub use boot::Boot;
pub use config::RaftConfig;
pub use follower::state::DownloadProgress;
pub use input::{Input, LoadedSnapshot, Proposal};
pub use machine::Raft;
pub use messages::{
    AddVoterRequest, BeginQuorumEpochRequest, CallFault, ChangeVoterResponse, ControlRecord,
    DescribeQuorumRequest, DescribeQuorumResponse, EndQuorumEpochRequest, FetchRequest,
    FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, FetchedBatch, LeaderHint,
    LeaderNote, LocalStatus, PeerRequest, PeerResponse, RaftError, RemoveVoterRequest,
    ReplicaState, Request, Response, SimpleResponse, SnapshotSlice, UpdateVoterRequest,
    UpdateVoterResponse, VoteRequest, VoteResponse, VoterNode, VoterView,
};
pub use output::{Output, Peer, PeerName, QuorumState, Write};
pub use recovery::loss::{Loss, LossSeverity, ProvenLoss, RecoveryOptions};
pub use recovery::survey::RecoveryEvidence;
pub use role_name::RoleName;

#[cfg(test)]
pub(crate) mod tests;

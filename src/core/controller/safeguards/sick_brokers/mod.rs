//! Brokers that send heartbeats, but do not work.
//!
//! A [`BrokerMonitor`] collects two kinds of facts: how far each broker has applied the metadata
//! (`applied_offset`), and which followers stand still behind their leaders (`track`, chosen by
//! `sample`). `verdict` turns the pattern of these facts into diagnoses. Observers and commands use
//! the same watch, through `outside`.
//!
//! Only the active controller acts (`failover`). It lists the broker in the metadata, takes its
//! partitions away (`moves`) unless they still work (`output`), and later tries it with one
//! partition (`trial`).
//!
//! Known limits:
//!
//! * The controller moves the leaders of only one sick broker at a time. With 20 or more brokers,
//!   the limit is a tenth of the brokers, rounded down. If more brokers look sick at once, all of
//!   them get the verdict `unknown`, and keep their leaders. Running brokers in
//!   `kraftd.sick.brokers` count against the limit.
//! * A partition keeps its sick leader if no other replica can lead. If an ISR has exactly
//!   `min.insync.replicas` members, a hung broker stays in that ISR, and also stays the leader if
//!   it leads. In both cases, a hung broker loses its other partitions, but is not fenced.
//! * A follower can stall only if there are new messages to copy. So kraftd sees nothing in an idle
//!   cluster, or if all producers wait for the hung broker. Likewise, if one follower has the last
//!   message of an unreachable leader, the verdict waits for the next write.
//! * A leader with only one follower never counts as unreachable.
//! * The controller watches a sample of about 256 partitions, with at least six of each leader.
//!   Idle partitions take turns in the sample.
//! * If the controller cannot reach the sick leader either, the verdict waits until that leader
//!   asks to shrink an ISR. So set `kraftd.broker.client.listener` to a listener for clients, not
//!   to the one for replication. Without that key, the controller tries each PLAINTEXT listener.
//! * If no client reaches a leader, no follower falls behind. `status` then reports
//!   `comparison-blind`, or `listener-unreachable` for the listener of `--bootstrap-server`.
//! * A controller without access to the brokers can misjudge. Followers that all lag by 30 s look
//!   stalled. A broker whose only fault is that it applies no metadata can look hung, if one of its
//!   partitions changed its leader early in the fault or before the last controller failover.
//! * A trial needs a partition whose leader is not listed. If the listed brokers share their
//!   partitions only with each other, they stay listed until the operator deletes the key.

mod applied_offset;
mod failover;
mod moves;
mod output;
mod outside;
mod sample;
#[cfg(test)]
mod tests;
mod times;
mod track;
mod trial;
mod verdict;
mod watch;

pub(super) use failover::Sickness;
pub use outside::{ExternalBrokerMonitor, OffsetQueryResult};
pub use watch::BrokerMonitor;

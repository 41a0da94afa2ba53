//! Detects brokers that send heartbeats but do not work, and can move their leaders away.
//!
//! Kafka fences a broker only when its heartbeats stop. A broker whose disk hangs, or whose
//! followers cannot reach it, stays the leader, and its partitions take no `acks=all` writes. We
//! call such a broker *sick*. `kraftd.sick.broker.action` selects `off`, `report` (the default) or
//! `failover`.
//!
//! The durations of up to 9 s below derive from the broker session timeout, and are given for
//! Kafka's default of 9 s (`thresholds`). Those of 30 s and 300 s derive from
//! `replica.lag.time.max.ms` in the controller's static config, and are given for its default.
//!
//! # 1. Observe
//!
//! The [`BrokerMonitor`] reads each broker's applied metadata offset from its heartbeats
//! (`applied_offset`). In a *round*, once a second, it also queries the log end offsets of a sample
//! of partitions (`sample`, `partition_progress`). A follower has *stalled* if it is behind its
//! leader and has not advanced for 9 s, or for 3 s after a request to drop it from the ISR.
//! Observers and commands run the same monitor, through `external_monitor`. On the controller,
//! `kraftd.election.compare.ms=0` turns these queries off, along with those for log comparisons.
//!
//! # 2. Diagnose
//!
//! One stall does not show whether the leader or the follower is at fault. `verdict` decides that
//! from the pattern of all stalls:
//!
//! | verdict | evidence | action with `failover` |
//! |---|---|---|
//! | hung | stalls as a follower, copies nothing, and applies no metadata | move its leaders |
//! | unreachable | two or more working followers stall, only behind it | move its leaders |
//! | lagging | stalls as a follower while other followers advance | shrink ISRs that can spare it |
//! | outdated | applies no metadata for 9 s, but does not stall | none |
//! | unknown | any other stall, or too many brokers look sick at once | none |
//!
//! With `failover`, the controller also changes ISRs to locate a fault, whatever the verdict is:
//!
//! * It reorders or shrinks the ISR of a stalled follower, to test that follower's disk
//!   (`fault_isolation`). This happens with the verdict `unknown` too.
//! * For up to 9 s, it refuses a leader's request to shrink an ISR to the leader alone, so that a
//!   follower can still take over. It does so only if all ISR members apply metadata, and if
//!   `min.insync.replicas` is at least 2 or the leader is in quarantine.
//!
//! # 3. Move the leaders
//!
//! The active controller (`failover`) moves the leaders of a broker when all of these hold:
//!
//! 1. `kraftd.sick.broker.action` is `failover`, and the broker is active.
//! 2. The verdict is *hung*. Or it is *unreachable*, and `fault_isolation` has confirmed that the
//!    stalled followers have working disks, and that one of them can fetch from another leader. If
//!    no ISR can spare one of these followers, that fetch is not tested. The test is repeated after
//!    30 s to 300 s, and 6 s of newer replication override its failure.
//! 3. Fewer other brokers are in trouble than the limit: a tenth of the brokers, rounded down, but
//!    at least one. A running broker in quarantine counts as in trouble, and so does an active one
//!    with a late heartbeat or a stuck metadata offset in the last 9 s.
//!
//! The controller then puts the broker in *quarantine*: it adds the broker to the dynamic config
//! `kraftd.sick.brokers`, which ranks it last in all elections, also under the next controller.
//! `evacuation` visits the broker's partitions, and `moves` builds the change of each. A hung
//! broker also leaves its other ISRs, and is fenced once it has left all of them.
//!
//! With `failover`, a broker that is in `kraftd.sick.brokers` already, or that the operator adds,
//! loses its leaders to other ISR members too. That needs no verdict, and the limit is not checked.
//!
//! Each of these elections is clean, so all `acks=all` messages survive. The `acks=1` messages that
//! only the sick leader has are lost. A partition keeps its sick leader in these cases:
//!
//! * No healthy replica of the ISR can lead, or of the ELR if the leader is alone in the ISR.
//! * The leader applies no metadata, and the ISR has exactly `min.insync.replicas` members.
//! * The leader applies no metadata, but the high watermark still advances (`commit_progress`).
//!
//! # 4. Readmit
//!
//! After 30 s at the earliest, the broker leads one partition on *probation* (`quarantine`). If a
//! follower can fetch from it, the quarantine ends. Each failure doubles the backoff, up to 300 s.
//! A demoted broker, and one that shares no partition with another broker, is released without a
//! probation, once the backoff has passed and it keeps up with the metadata.
//!
//! # Known limits
//!
//! * If the controller cannot query a leader that applies no metadata, it assumes that the high
//!   watermarks have stopped. It can then move partitions for which that leader still acknowledges
//!   `acks=1` messages, and these messages are lost.
//! * If more brokers look sick at once than the limit above allows, all of them get the verdict
//!   `unknown`, and keep their leaders.
//! * A hung broker that has to stay in an ISR loses its other partitions, but is not fenced.
//! * A follower can stall only if there are new messages to copy. So kraftd sees nothing in an idle
//!   cluster, or if all producers wait for the hung broker. Likewise, if one follower has the last
//!   message of an unreachable leader, the verdict waits for the next write.
//! * A leader with only one follower never counts as unreachable.
//! * The controller samples about 256 partitions, with at least six of each leader. Idle partitions
//!   take turns in the sample.
//! * If the controller cannot reach the sick leader either, the verdict waits until that leader
//!   asks to shrink an ISR. So set `kraftd.broker.client.listener` to a listener for clients, not
//!   to the one for replication. Without that config, the controller tries each PLAINTEXT listener.
//! * If no client reaches a leader, no follower falls behind. `status` then reports
//!   `comparison-blind`, or `listener-unreachable` for the listener of `--bootstrap-server`.
//! * A controller without access to the brokers can misjudge. Followers that all lag by 30 s look
//!   stalled. A broker whose only fault is that it applies no metadata can look hung, if one of its
//!   partitions changed its leader early in the fault or before the last controller failover.
//! * A probation needs a partition whose leader is not in quarantine. If the quarantined brokers
//!   share their partitions only with each other, they stay in quarantine until the operator
//!   deletes `kraftd.sick.brokers`.

mod applied_offset;
mod backoff;
mod commit_progress;
mod evacuation;
mod external_monitor;
mod failover;
mod fault_isolation;
mod monitor;
mod moves;
mod partition_progress;
mod quarantine;
mod sample;
#[cfg(test)]
mod tests;
mod thresholds;
mod verdict;

pub use external_monitor::{ExternalBrokerMonitor, OffsetQueryResult};
pub(super) use failover::SickBrokerProtection;
pub(in crate::controller) use failover::{IsrDecision, UnfenceDecision};
pub use monitor::BrokerMonitor;

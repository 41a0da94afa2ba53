//! The safeguards: kraftd's own rules for which broker leads a partition, when it leads, and which
//! replicas are in sync. Kafka's election is `partitions/election.rs`. The last list below has the
//! departures from Kafka that are outside of this folder.
//!
//! | rule | key | by default | events | law |
//! |---|---|---|---|---|
//! | `crash_detection` | `kraftd.broker.crash.detection` | on | sign, step | `crashes_fenced` |
//! | `shutdown_guard` | `kraftd.shutdown.guard.ms` | off | heartbeat | `shutdowns_guarded` |
//! | `replaced_disks` | `kraftd.trusted.disk.brokers` | on | report, step | `messages_never_lost` |
//! | `second_process` | `kraftd.trusted.disk.brokers` | on | report | `second_processes` |
//! | `log_comparison` | `kraftd.election.compare.ms` | on | election, answer | `logs_compared` |
//! | `sick_brokers` | `kraftd.sick.broker.action` | report | ISR, answer | `sick_brokers_moved` |
//! | `demotion` | `kraftd.demoted.brokers` | none | election, step | `partitions_changed` |
//! | `wait_for_sync` | `leader.imbalance.election.algorithm` | off | heartbeat, step | unit tests |
//!
//! `kraftd.protections.enable=false` turns off the four rules that are on by default, unless their
//! own keys are set; `opt_out` guards that change. `events.rs` has all events of each rule. The
//! laws are files in `protocol-tests/sim/laws/`.
//!
//! * `crash_detection` fences a crashed broker at once, where Kafka waits for its session to end.
//!   By default, the rule spares the brokers of a topic with unclean elections.
//! * `shutdown_guard` holds a controlled shutdown back while waiting can prevent an outage.
//! * `replaced_disks` keeps a new disk from leading a partition while another replica has kept its
//!   disk, unless the topic allows unclean elections. The rule refuses the report of the new
//!   directory, also while the reporting broker or the leader seems dead. At a registration, it
//!   pins the replicas without a directory id to the old disk. When the hold ends, it elects.
//! * `second_process` refuses the report of a directory that the registered process has never
//!   named, while that process sends heartbeats. Its replicas stay in sync.
//! * `log_comparison` delays a doubtful election, in which Kafka's choice may lack committed
//!   messages. It elects another replica if that replica has a proof, also one outside of the ISR
//!   and the ELR, and also in a topic that forbids unclean elections.
//! * `sick_brokers` acts only with `failover`. It moves the leaders of a broker that sends
//!   heartbeats but does not work: to the ELR if that broker is alone in the ISR. It takes such a
//!   broker out of ISRs, and keeps a hung one fenced. To test links and disks, it reorders an ISR
//!   or removes a follower. For up to one session, it can refuse a leader's request to drop all
//!   followers, if these apply metadata. A listed broker comes last in each election, also for a
//!   new partition, until it has passed a trial as the leader of one partition. A preferred
//!   election does not end that trial.
//! * `demotion` puts brokers after the others in each election, but before the sick ones. It moves
//!   their leaders to a replica in sync that is neither demoted nor sick. A new partition can start
//!   on a demoted broker.
//! * `wait_for_sync` (KIP-1358) delays the periodic return of leadership until the broker has
//!   caught up, or a timeout ends.
//!
//! The end of a sickness, a demotion or such a wait starts a round of preferred elections at once,
//! unless `auto.leader.rebalance.enable` is off.
//!
//! `policy` resolves the keys, `election` applies the order and the wait to Kafka's choice, and
//! `broker_access` has the logins that `log_comparison` and `sick_brokers` share.
//!
//! These departures are outside of this folder. They stay on in both modes.
//!
//! * `brokers/handover.rs` moves a broker's leaders in steps. A new active controller finishes
//!   those steps: it tries at once to elect leaders for the partitions without one.
//! * `brokers/heartbeat.rs` unfences a broker that reports a failed directory one heartbeat later,
//!   and `partitions/assign_dirs.rs` elects no replica that is assigned to such a directory.
//! * `brokers/register_broker.rs` lets a cleanly stopped broker register again at once below
//!   `metadata.version` 4.0, as Kafka 3.9 does.
//! * `periodic.rs` postpones the fencing by an eighth of a session after the controller stalls.
//! * `partitions/alter_partition.rs` refuses a second change of one partition in a request. It also
//!   prompts a broker to report the disk of an added replica, so a failure of that disk counts.
//! * `partitions/elections.rs` limits a round of preferred elections if
//!   `leader.imbalance.election.max.per.run` (KIP-1358) is set.
//! * `topics/growth.rs` places added partitions, and `topics/protection.rs` has the protected
//!   topics and the limits.

mod broker_access;
mod broker_runs;
mod crash_detection;
mod demotion;
mod draft;
mod election;
mod events;
mod log_comparison;
mod notes;
mod opt_out;
mod policy;
mod replaced_disks;
mod second_process;
mod shutdown_guard;
mod sick_brokers;
mod wait_for_sync;

pub use broker_access::queried_partition;
pub use crash_detection::CrashSignal;
pub use crash_detection::exempt::exempting_partitions;
pub use crash_detection::ports::{PortProbe, PortProber};
pub(super) use draft::DecisionDraft;
pub(super) use election::{ElectionOutcome, choose_leader};
pub(super) use events::HeartbeatOutcome;
pub use events::Safeguards;
pub use log_comparison::ComparisonCounts;
pub(super) use log_comparison::doubts::{ComparisonGate, DeferredElection};
pub use policy::{BrokerList, SafeguardPolicy, SickBrokerAction, StaticConfigSource};
pub(super) use replaced_disks::{DirectoryRefusal, ReplacedDiskRule};
#[cfg(test)]
pub(super) use shutdown_guard::ShutdownGuard;
pub use sick_brokers::{BrokerMonitor, ExternalBrokerMonitor, OffsetQueryResult};

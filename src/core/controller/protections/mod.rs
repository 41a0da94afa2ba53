//! The protections: what kraftd adds to Kafka's rules for partition leaders, ISRs and fencing.
//!
//! Kafka's own election is in `partitions/election.rs`. The request handlers implement Kafka's
//! behaviour, and call [`Protections`] (`events.rs`) at the points where a protection observes or
//! intervenes. The protections keep their state in memory, so a new active controller does not get
//! it from its predecessor. Only the list of sick brokers is stored in the metadata.
//!
//! | protection | config | default | checked by the simulation's invariant |
//! |---|---|---|---|
//! | `crash_detection` | `kraftd.broker.crash.detection` | on | `crashes_fenced` |
//! | `shutdown_guard` | `kraftd.shutdown.guard.ms` | off | `shutdowns_guarded` |
//! | `replaced_disks` | `kraftd.trusted.disk.brokers` | on | `messages_never_lost` |
//! | `second_process` | `kraftd.trusted.disk.brokers` | on | `second_processes` |
//! | `log_comparison` | `kraftd.election.compare.ms` | on | `logs_compared` |
//! | `sick_brokers` | `kraftd.sick.broker.action` | report | `sick_brokers_moved` |
//! | `demotion` | `kraftd.demoted.brokers` | none | `partitions_changed` |
//! | `wait_for_sync` | `leader.imbalance.election.algorithm` | off | none; it has unit tests |
//!
//! The invariants are files in `protocol-tests/sim/invariants/`. `kraftd.protections.enable=false`
//! turns off the four protections that are on by default, unless their individual configs are set.
//! `opt_out` refuses that change while it could erase a partition.
//!
//! # What each protection changes
//!
//! * **`crash_detection`.** Kafka fences a crashed broker when its session expires. kraftd fences
//!   it as soon as its connections have closed, its port refuses new ones, and the other replicas
//!   of its partitions are alive. It writes Kafka's records, only earlier, and a heartbeat undoes a
//!   wrong fencing. By default, it spares the brokers of topics that allow unclean elections, and a
//!   broker without which one replica would acknowledge writes alone.
//! * **`shutdown_guard`.** Kafka grants each controlled shutdown. kraftd delays it while it would
//!   cause an outage that the return of another replica can prevent. The delay writes nothing, and
//!   has a time limit.
//! * **`replaced_disks`.** Kafka can elect a replica on an empty new disk, and the others then
//!   truncate their logs. kraftd refuses the broker's report of the new directory while the
//!   partition is leaderless and another replica has kept its disk, unless the topic allows unclean
//!   elections. This trades availability for the data. When the hold ends, kraftd elects a leader.
//! * **`second_process`.** In Kafka, a second process with a running broker's id can take that
//!   broker's replicas offline by reporting its own directories. kraftd refuses such reports for as
//!   long as the registered process sends heartbeats.
//! * **`log_comparison`.** Kafka elects without looking at the logs. If its choice may lack
//!   committed messages, kraftd keeps the partition offline while it queries the replicas. It
//!   elects another replica only on proof that it has all messages of that choice and more, but
//!   then also one outside of the ISR and the ELR, and also in a topic that forbids unclean
//!   elections.
//! * **`sick_brokers`.** Kafka keeps a broker as a leader for as long as it sends heartbeats.
//!   kraftd reports one whose disk hangs, or whose followers cannot reach it. With `failover`, it
//!   moves that broker's leaders in clean elections, takes it out of ISRs, keeps a hung one fenced,
//!   and ranks it last in each election until it has passed a probation. To locate a fault, it can
//!   reorder an ISR, remove a follower, or refuse for one session timeout to drop all followers.
//! * **`demotion`.** Brokers that the operator has demoted rank after the others in each election,
//!   but before the sick ones. Their leaders move to ISR members that are neither demoted nor sick.
//!   A new partition can still start on a demoted broker.
//! * **`wait_for_sync`** (KIP-1358). Periodic preferred elections return no leadership to a broker
//!   until it has caught up, or a timeout expires.
//!
//! `kraftd.protections.enable` also controls the fixes of three bugs in Kafka's handling of the
//! ELR, which `partitions/rules.rs` lists.
//!
//! When a quarantine, a demotion or such a wait ends, a round of preferred elections starts at
//! once, unless `auto.leader.rebalance.enable` is off.
//!
//! # Shared parts
//!
//! `policy` resolves the configs. `election` applies the ranking to Kafka's election, and `draft`
//! collects a decision's records and deferred elections. `broker_access` tracks whether the
//! controller can query each broker, and `notes` reports to `kraftd status`.
//!
//! # Departures from Kafka outside of this folder
//!
//! These stay on with `kraftd.protections.enable=false`, as does `held_brokers` in this folder.
//!
//! * `brokers/handover.rs` moves a broker's leaders in steps. A new active controller finishes
//!   those steps: it tries at once to elect leaders for the partitions without one. If these are
//!   many, an unfencing checks only those of its broker.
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
mod crash_detection;
mod demotion;
mod draft;
mod election;
mod events;
mod held_brokers;
mod log_comparison;
mod notes;
mod opt_out;
mod policy;
mod replaced_disks;
mod second_process;
mod shutdown_guard;
mod sick_brokers;
mod unfenced_period;
mod wait_for_sync;

pub use broker_access::queried_partition;
pub use crash_detection::CrashSignal;
pub use crash_detection::exempt::CrashExemptions;
pub use crash_detection::ports::{PortProbe, PortProber};
pub(super) use draft::DecisionDraft;
pub(super) use election::choose_leader;
pub(super) use events::HeartbeatOutcome;
pub use events::Protections;
pub use held_brokers::HeldBrokers;
pub use log_comparison::ComparisonCounts;
pub(super) use log_comparison::gate::{ComparisonGate, DeferredElection};
pub(super) use log_comparison::waiting_election::PendingClaim;
pub(super) use policy::is_true;
pub use policy::{BrokerList, ProtectionPolicy, SickBrokerAction, StaticConfigSource};
pub(super) use replaced_disks::{DirectoryRefusal, ReplacedDiskRule};
pub(super) use shutdown_guard::ShutdownDecision;
#[cfg(test)]
pub(super) use shutdown_guard::ShutdownGuard;
pub use sick_brokers::{BrokerMonitor, ExternalBrokerMonitor, OffsetQueryResult};
pub(super) use sick_brokers::{IsrDecision, UnfenceDecision};

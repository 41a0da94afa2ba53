//! Every rule with which kraftd overrides or delays Kafka's choice of a partition's leader. Kafka's
//! own election is `partitions/election.rs`.
//!
//! | rule | key | default | events | law |
//! |---|---|---|---|---|
//! | `crash_detection` | `kraftd.broker.crash.detection` | on | sign, step | `crashes_fenced` |
//! | `shutdown_guard` | `kraftd.shutdown.guard.ms` | off | heartbeat | `shutdowns_guarded` |
//! | `replaced_disks` | `kraftd.trusted.disk.brokers` | on | report, step | `messages_never_lost` |
//! | `log_comparison` | `kraftd.election.compare.ms` | on | election, answer | `logs_compared` |
//! | `sick_brokers` | `kraftd.sick.broker.action` | report | ISR, answer | `sick_brokers_moved` |
//! | `demotion` | `kraftd.demoted.brokers` | none | election, step | `partitions_changed` |
//! | `wait_for_sync` | Kafka's, of KIP-1358 | off | heartbeat, step | none; unit tests |
//!
//! `events.rs` has all events of each rule. The laws are files in `protocol-tests/sim/laws/`.
//!
//! * `crash_detection` fences a crashed broker at once, where Kafka waits for its session to end.
//! * `shutdown_guard` holds a controlled shutdown back while waiting can prevent an outage.
//! * `replaced_disks` keeps a replica on a new disk offline, where Kafka elects it. The rule
//!   refuses the report of the new directory. At a registration, it pins the replicas without a
//!   directory id to the old disk. When the hold ends, it elects at once.
//! * `log_comparison` delays a doubtful election, and elects another replica than Kafka's choice if
//!   that replica has a proof. This also applies to topics that forbid unclean elections.
//! * `sick_brokers` acts only with `failover`. It moves the leaders of a broker that sends
//!   heartbeats but does not work, takes such a broker out of ISRs, and keeps a hung one fenced.
//!   For up to one session, it refuses a leader's request to drop all followers. A listed broker
//!   comes last in each election, also for a new partition, until it has passed a trial as the
//!   leader of one partition. A preferred election does not end that trial.
//! * `demotion` puts brokers after the others in each election, but before the sick ones. It moves
//!   their leaders to any other replica in sync.
//! * `wait_for_sync` delays the periodic return of leadership until the broker has caught up.
//!
//! The end of a sickness, a demotion or such a wait starts a round of preferred elections at once.
//!
//! `policy` resolves the keys, `election` applies the order and the wait to Kafka's choice, and
//! `broker_access` has the logins that `log_comparison` and `sick_brokers` share.
//!
//! Three departures stay outside, because they choose no other leader for an existing partition:
//! the handover in steps (`brokers/handover.rs`), the placement of added partitions
//! (`topics/growth.rs`), and protected topics and limits (`topics/protection.rs`).

mod broker_access;
mod crash_detection;
mod demotion;
mod draft;
mod election;
mod events;
mod log_comparison;
mod notes;
mod policy;
mod replaced_disks;
mod shutdown_guard;
mod sick_brokers;
mod wait_for_sync;

pub use broker_access::queried;
pub use crash_detection::Sign;
pub use crash_detection::ports::{Ports, Probe};
pub(super) use draft::Draft;
pub(super) use election::{Elected, choose};
pub(super) use events::Heartbeat;
pub use events::Safeguards;
pub use log_comparison::Tally;
pub(super) use log_comparison::doubts::{Deferred, Gate};
pub use policy::{AS_JAVA, Action, BrokerList, FileValues, Policy};
pub(super) use replaced_disks::{Hold, Refusal};
#[cfg(test)]
pub(super) use shutdown_guard::Guard;
pub use sick_brokers::{OutsideWatch, Reaction, Watch};

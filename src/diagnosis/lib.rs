//! What is wrong with a cluster, since when, and what to do. `docs/checks.md` lists the checks.
//!
//! The diagnosis has no IO, and changes nothing in a cluster. The program collects the facts about
//! a cluster into a [`Subject`], and [`diagnose`] returns a [`Verdict`]. The commands, the API, the
//! status page and the metrics all show that same verdict.
//!
//! | module | has |
//! |---|---|
//! | [`facts`] | what is known of the metadata, the quorum and the brokers, or why it is unknown |
//! | [`context`] | which operation is under way, and which evidence is valid in it |
//! | [`checks`] | the table of checks, and the rules that turn facts into findings |
//! | [`remedies`] | what an operator can do, as text and as shell commands |
//! | [`acceptance`] | findings that the user has accepted |
//! | [`health`] | whether one node is live and ready |
//! | [`stop`], [`plan`], [`elect`] | the answers of `can-stop`, `plan` and `elect` |
//! | [`access`], [`protections`] | the answers of the commands with these names |
//!
//! Start with `diagnosis.rs` and `checks/table.rs`. To add a check, give it a row in that table;
//! `checks/run.rs` lists the function of each group of checks.
//!
//! # Where each question is decided
//!
//! Paths are relative to this folder.
//!
//! **The verdict**
//!
//! | question | file | function |
//! |---|---|---|
//! | how do facts become a verdict? | `diagnosis.rs` | `diagnose` |
//! | which checks run, and in which order? | `checks/run.rs` | `run_rules` |
//! | which facts does a check need? | `checks/table.rs` | `needs` |
//! | which finding comes first? | `diagnosis.rs` | `display_order` |
//! | what are the severity and the summary? | `diagnosis.rs` | `summarize` |
//! | which part of an advice can a later rule replace? | `advice.rs` | `replace_step` |
//! | which findings are shown together? | `entry.rs` | `group_by_node` |
//! | has the user accepted a finding? | `acceptance.rs` | `accepts` |
//! | does a problem count as recurring? | `recurrence.rs` | `record_verdict` |
//! | what was not checked, and why? | `blind_spots.rs` | `not_checked_line` |
//! | what is in the JSON? | `json.rs` | `status_document` |
//! | is a node live? | `health.rs` | `why_not_live` |
//! | is a node ready? | `health.rs` | `why_not_ready` |
//!
//! **The checks**
//!
//! | subject | file | function |
//! |---|---|---|
//! | the quorum as a whole | `checks/quorum/mod.rs` | `findings` |
//! | why the quorum has no leader | `checks/quorum/leader.rs` | `missing_leader_finding` |
//! | a voter is down, lags or recovers | `checks/quorum/voters.rs` | `member_findings` |
//! | conflicting metadata logs | `checks/histories.rs` | `halted_quorum_finding` |
//! | what a node knows about itself | `checks/node.rs` | `findings` |
//! | clients or nodes that a controller refuses | `checks/refusals.rs` | `findings` |
//! | old, incomplete or unreadable metadata | `checks/source.rs` | `findings` |
//! | configs that must agree on all nodes | `checks/agreement.rs` | `findings` |
//! | offline or under-replicated partitions | `checks/unhealthy_partitions.rs` | `findings` |
//! | a fenced or unregistered broker | `checks/broker_down.rs` | `finding` |
//! | a fenced broker that still runs | `checks/cut_off.rs` | `finding` |
//! | a broker that another quorum serves | `checks/other_quorum.rs` | `replace_fixes` |
//! | a restore drill | `checks/drill.rs` | `finding` |
//! | a hung, unreachable or lagging broker | `checks/sick.rs` | `findings` |
//! | two processes with one broker id | `checks/second_process.rs` | `add_findings` |
//! | topic configs and replica placement | `checks/topics.rs` | `findings` |
//! | reassignments and throttles | `checks/moves.rs` | `findings` |
//! | racks, balance and flapping brokers | `checks/cluster.rs` | `findings` |
//! | recent unclean elections | `checks/elections.rs` | `unclean_elections_finding` |
//! | log comparisons before an election | `checks/comparisons.rs` | `findings` |
//! | kraftd's protections, such as demotion | `checks/rules.rs` | `findings` |
//! | broker configs without effect | `checks/settings.rs` | `findings` |
//! | effective configs that differ from the log | `checks/effective_configs.rs` | `findings` |
//! | configs that conflict between nodes | `checks/conflicts.rs` | `findings` |
//! | broker configs that break clients | `checks/limits.rs` | `findings` |
//! | a broker's outdated or incomplete list of controllers | `checks/voter_lists.rs` | `findings` |
//! | nodes that the first ACL would lock out | `checks/first_acl.rs` | `finding` |
//! | feature levels and upgrades | `checks/upgrades.rs` | `findings` |
//! | listeners that clients cannot reach | `checks/listeners.rs` | `add_findings` |
//! | disks that are full, or will be | `checks/outages/disks.rs` | `findings` |
//! | a slow broker that stays in sync | `checks/outages/slow.rs` | `findings` |
//! | a broker that lets its clients wait | `checks/outages/unresponsive.rs` | `findings` |
//! | certificates | `checks/outages/clients.rs` | `broker_certificate_findings` |
//! | failed group coordinators | `checks/outages/clients.rs` | `coordinator_findings` |
//! | hanging transactions | `checks/outages/clients.rs` | `hanging_transaction_findings` |
//! | a flood of new producers | `checks/outages/producers.rs` | `producer_flood_finding` |
//! | stray replicas in a log directory | `checks/strays.rs` | `findings` |
//! | which finding explains another | `checks/causes.rs` | `link_causes_to_problems` |
//!
//! **The context**
//!
//! | question | file | function |
//! |---|---|---|
//! | is the quorum forming or handing over? | `context/quorum.rs` | `of_cluster` |
//! | is a broker starting or stopping on purpose? | `context/brokers.rs` | `of` |
//! | which observations count meanwhile? | `context/mod.rs` | `without_misleading_facts` |
//! | is a finding a normal part of a restart? | `context/mod.rs` | `is_expected` |
//! | which brokers died while no voter leads? | `context/frozen.rs` | `find_lost_brokers` |
//! | a reassignment as the cause | `context/reassignments.rs` | `add_reassignment_as_cause` |
//!
//! **The fixes**
//!
//! | question | file | function |
//! |---|---|---|
//! | since when is a partition in trouble? | `remedies/explain.rs` | `onset` |
//! | what brings a replica back? | `remedies/explain.rs` | `recovery_action` |
//! | what helps an offline partition? | `remedies/explain.rs` | `remedies_for_offline` |
//! | when does a replica count as lost? | `remedies/explain.rs` | `is_replica_lost` |
//! | does an observation contradict a fix? | `remedies/premise.rs` | `refutes` |
//! | can a config change erase messages? | `remedies/inheritance.rs` | `may_erase` |
//! | which commands carry out a fix? | `remedies/commands.rs` | `commands` |
//! | which address does a command get? | `remedies/bootstrap.rs` | `command_for_brokers` |
//!
//! **`can-stop`**
//!
//! Despite its name, `stop/text.rs` has most of the rules, each next to its message.
//!
//! | rule | file | function |
//! |---|---|---|
//! | the order of all rules | `stop/mod.rs` | `answer_for` |
//! | which other brokers count as down | `forecast.rs` | `silent_and_unseen_brokers` |
//! | a node must prove that it is alive | `stop/proof.rs` | `mark_unproven_nodes` |
//! | whether an outage is avoidable | `forecast.rs` | `add` |
//! | no: a second process would get the id | `stop/text.rs` | `second_process_objection` |
//! | no: a leaving broker has replicas | `stop/text.rs` | `remaining_replicas_objection` |
//! | no: a leaving node is a voter | `stop/text.rs` | `remaining_voters_objection` |
//! | no: the quorum loses its majority | `stop/text.rs` | `quorum_objection` |
//! | no or unknown: a broker would find no voter | `stop/controller_lists.rs` | `objection` |
//! | no: a partition is harmed | `stop/text.rs` | `partitions_objection` |
//! | no: a fenced broker still serves | `stop/fenced.rs` | `service_objection` |
//! | unknown: a named source has failed | `stop/limits.rs` | `failed_source_objection` |
//! | unknown: topics or configs are hidden | `stop/limits.rs` | `incomplete_metadata_objection` |
//! | unknown: a min ISR is not known | `stop/text.rs` | `unknown_min_isr_objection` |
//! | unknown: a needed broker may be dead | `stop/text.rs` | `suspect_brokers_objection` |
//! | unknown: stale facts, stalled quorum | `stop/mod.rs` | `downgrade_to_unknown_if_unreliable` |
//! | which nodes can restart together | `stop/waves.rs` | `restart_waves` |
//!
//! Further reasons for "unknown" are outside this crate, in `src/cli/can_stop.rs` and in
//! `Doubt::against_stop` of `src/inspection/source/observation.rs`. `stop/mod.rs` summarizes them.
//!
//! **`elect`**
//!
//! | question | file | function |
//! |---|---|---|
//! | what are the replicas asked? | `elect/questions.rs` | `next_queries` |
//! | which replica is the best? | `elect/case.rs` | `choose_leader` |
//! | which one is recommended without a proof? | `elect/recommend.rs` | `recommend` |
//! | when is the election refused? | `elect/case.rs` | `check_choice` |
//! | which risks do the flags accept? | `elect/case.rs` | `find_overridable_obstacles` |
//! | which replica order elects the chosen leader? | `elect/case.rs` | `plan_reorder` |
//! | which requests are sent, in which order? | `elect/steps.rs` | `execute` |
//! | does the plan still hold? | `elect/steps.rs` | `is_plan_valid` |
//! | how is the original order restored? | `elect/steps.rs` | `restore` |
//!
//! **`plan`**
//!
//! | question | file | function |
//! |---|---|---|
//! | what are the steps of a plan? | `plan/mod.rs` | `with_disk_space` |
//! | which brokers may get replicas? | `plan/mod.rs` | `planned_brokers` |
//! | which partitions must stay as they are? | `plan/mod.rs` | `current_assignment` |
//! | where do the replicas of a drained broker go? | `plan/placement.rs` | `drain` |
//! | how are brokers balanced? | `plan/placement.rs` | `balance` |
//! | which replica does a new factor add or drop? | `plan/placement.rs` | `resized_replicas` |
//! | may a replica move to another rack? | `plan/placement.rs` | `keeps_rack_spread` |
//! | how is each topic spread? | `plan/spread.rs` | `spread_topics_evenly` |
//! | who becomes the preferred leader? | `plan/placement.rs` | `balance_preferred_leaders` |
//! | why is the goal not reached? | `plan/mod.rs` | `failure_reason_index` |
//! | what does a plan warn of? | `plan/warnings.rs` | `all_warnings` |
//!
//! **`protections`**
//!
//! | question | file | function |
//! |---|---|---|
//! | is a protection on at one controller? | `protections/judge.rs` | `check` |
//! | on which topics is its access tested? | `protections/permissions.rs` | `full_test_sample` |
//! | which access needs a new test? | `protections/unverified_permissions.rs` | `update` |
//! | which ACL fixes a denial? | `protections/permissions.rs` | `remedy_for_topics` |
//! | which protections does the quorum lack? | `protections/mod.rs` | `missing_protections` |
//!
//! **`access`**
//!
//! | question | file | function |
//! |---|---|---|
//! | which permissions does a client need? | `access/intent.rs` | `permissions` |
//! | may this principal do it? | `access/mod.rs` | `answer_for_principal` |
//! | who may do it? | `access/listing.rs` | `list_principals` |
//! | does another resource's ACL count too? | `access/mod.rs` | `answer_for_request` |
//! | what does the answer assume? | `access/mod.rs` | `answer_for_resource` |
//! | do the brokers or the controllers decide? | `access/deciding_nodes.rs` | `of` |

// `println!` panics if stdout is closed or full. So only `cli` prints, and it handles these errors.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod acceptance;
pub mod access;
mod advice;
mod applications;
mod blind_spots;
pub mod checks;
pub mod context;
mod coverage;
mod diagnosis;
pub mod elect;
mod entry;
pub mod facts;
mod finding;
mod forecast;
pub mod health;
pub mod json;
mod json_stream;
pub mod plan;
pub mod protections;
mod recurrence;
pub mod remedies;
pub mod stop;
#[cfg(test)]
mod tests;
mod verdict;
mod wording;

pub use kraftd_core::controller::configs::min_isr::MinIsrDefaults;

pub use self::advice::Advice;
pub use self::checks::table::Check;
pub use self::diagnosis::diagnose;
pub use self::entry::Entry;
pub use self::facts::cluster::{ClusterFacts, SuspectedBrokers};
pub use self::facts::condition::{Condition, ConditionCounts};
pub use self::facts::counts::{BrokerLoad, Counts, CountsRecorder};
pub use self::facts::fact::Fact;
pub use self::facts::layout::{THROTTLE_RATE_KEYS, THROTTLED_REPLICAS_KEYS};
pub use self::facts::listed::{PartitionList, PartitionName};
pub use self::facts::quorum::QuorumView;
pub use self::facts::since::Since;
pub use self::facts::subject::Subject;
pub use self::facts::survey::Scope;
pub use self::facts::timeline::Timeline;
pub use self::finding::{Effect, Finding, Severity};
pub use self::json_stream::Json;
pub use self::recurrence::Recurrences;
pub use self::verdict::Verdict;

//! The files of the metadata log: executing the core's disk commands, recovery at startup, reading,
//! backups, and `fsck`.
//!
//! The core sends disk commands to `threads`, which executes them with `store`. `store` writes the
//! segments (`log`), the snapshots (`snapshot`) and the small state files (`formats`), all through
//! `fs`. `recovery`, `verify` and the diagnostic commands read the files through `reader`.
//!
//! # Where each job and rule is
//!
//! Paths are relative to this folder.
//!
//! **Append, fsync and roll**
//!
//! | job or rule | file | function |
//! |---|---|---|
//! | a command goes to the thread that writes or reads | `threads/mod.rs` | `submit` |
//! | each command is dispatched | `store/mod.rs` | `execute` |
//! | queued appends share an fsync, then complete | `store/mod.rs` | `append_group` |
//! | a batch must continue the log | `log/mod.rs` | `check_continues_log` |
//! | readers see only completely written batches | `log/mod.rs` | `write` |
//! | size, age or offset range starts a segment | `log/mod.rs` | `must_roll` |
//! | a segment is durable before the next exists | `log/mod.rs` | `roll` |
//! | a replaced directory gets no more writes | `log/mod.rs` | `check_segment_untouched` |
//! | a clean stop marks the end of the log | `log/mod.rs` | `close` |
//! | a batch is indexed every 4096 bytes | `log/index.rs` | `push` |
//! | a failed fsync evicts the file's cached pages | `fs/file.rs` | `sync` |
//! | nothing is reported after a failure | `threads/completions.rs` | `send` |
//!
//! **Truncation and deletion**
//!
//! | job or rule | file | function |
//! |---|---|---|
//! | committed records are never truncated | `store/mod.rs` | `check_keeps_committed_records` |
//! | marks beyond the new end are removed first | `log/mod.rs` | `remove_offset_markers_after` |
//! | segments are deleted from the last one on | `log/mod.rs` | `truncate` |
//! | a snapshot lets the log start move | `log/clean.rs` | `advance_start_offset` |
//! | a fetched snapshot replaces the log | `log/clean.rs` | `restart_at_snapshot` |
//! | renamed files are deleted after a delay | `store/retired.rs` | `delete_due` |
//!
//! **The vote and the commit offset**
//!
//! | job or rule | file | function |
//! |---|---|---|
//! | `kraftd-vote` precedes `quorum-state` | `store/mod.rs` | `save_election_state` |
//! | which `quorum-state` write may wait | `store/mod.rs` | `only_adds_elected_leader` |
//! | a loss is written to both slots | `formats/vote_file.rs` | `write` |
//! | a copied directory is recognized | `formats/vote_file.rs` | `read` |
//! | `quorum-state` has Kafka's format | `formats/quorum_state.rs` | `encode` |
//! | `kraftd-commit` never passes the durable log | `store/mod.rs` | `save_commit` |
//! | it is fsynced once a second | `store/mod.rs` | `flush_deferred_writes` |
//! | a torn write damages only the older slot | `formats/slots.rs` | `position` |
//! | other state files are replaced atomically | `fs/atomic.rs` | `replace_with` |
//!
//! **Snapshots (KIP-630)**
//!
//! | job or rule | file | function |
//! |---|---|---|
//! | a local snapshot is written | `snapshot/mod.rs` | `write` |
//! | it is fsynced in portions | `snapshot/portions.rs` | `begin_if_due` |
//! | its writer can be cancelled | `snapshot/cancellation.rs` | `is_cancelled` |
//! | it is fsynced before it is renamed | `snapshot/temporary.rs` | `finish` |
//! | it leaves disk space for the log | `snapshot/space.rs` | `check` |
//! | fetched parts must follow each other | `snapshot/receive.rs` | `write` |
//! | a fetched snapshot is checked, then renamed | `snapshot/receive.rs` | `finish_unsynced` |
//! | header, footer and epoch must be right | `reader/frame.rs` | `check` |
//! | `format` writes the bootstrap snapshot | `format.rs` | `write` |
//! | the bootstrap records are loaded | `snapshot/bootstrap.rs` | `load` |
//!
//! **The recovery at a start, in order**
//!
//! | job or rule | file | function |
//! |---|---|---|
//! | all steps | `directory.rs` | `open_store` |
//! | check `meta.properties` of all directories | `directory.rs` | `check_directories` |
//! | lock the directories | `fs/lock.rs` | `acquire` |
//! | decide to start, repair or refuse | `recovery/mod.rs` | `plan` |
//! | finish an interrupted repair | `recovery/aside.rs` | `finish_replacement` |
//! | read all files, change nothing | `recovery/mod.rs` | `examine` |
//! | scan the log | `recovery/log.rs` | `read` |
//! | merge the two vote files, detect a lost vote | `recovery/vote.rs` | `read` |
//! | choose the newest usable snapshot | `recovery/snapshots.rs` | `select` |
//! | may a snapshot replace the log? | `recovery/snapshot_ahead.rs` | `reason_not_fetched` |
//! | is a durable record missing? | `recovery/mod.rs` | `check_log_end` |
//! | apply `--keep-history` | `recovery/choice.rs` | `apply_history_choice` |
//! | can other voters replace damaged records? | `recovery/peers.rs` | `has_peers` |
//! | record the loss, move damaged files aside | `recovery/repair.rs` | `repair` |
//! | refuse what no repair removes | `recovery/mod.rs` | `accept` |
//! | refuse a formatted node without metadata | `recovery/presence.rs` | `check_metadata` |
//! | fsync all files before the first change | `recovery/mod.rs` | `make_durable` |
//! | delete leftovers, truncate, open the log | `recovery/apply.rs` | `apply` |
//!
//! **Reading**
//!
//! | job or rule | file | function |
//! |---|---|---|
//! | a node reads its log for a fetch | `log/segment.rs` | `read` |
//! | it reads a snapshot for FetchSnapshot | `store/job.rs` | `read_snapshot` |
//! | files are classified by name | `listing.rs` | `list` |
//! | a command opens a directory or a file | `reader/source.rs` | `open_named` |
//! | torn tail or damage? | `reader/walk.rs` | `report_invalid` |
//! | sectors that a crash left unwritten | `reader/scan.rs` | `has_unwritten_sector` |
//! | records are replayed to an offset or a time | `reader/replay.rs` | `new` |
//! | committed records of a growing log | `reader/cursor.rs` | `read` |
//! | a growing log that may be truncated | `reader/tail.rs` | `read` |
//! | an observer opens its copy of a log | `copy/mod.rs` | `open` |
//! | the copy is compared with its source | `copy/mod.rs` | `first_difference` |
//!
//! **Backup and restore**
//!
//! | job or rule | file | function |
//! |---|---|---|
//! | a log directory is built from one snapshot | `backup/rebuild.rs` | `write_files` |
//! | it is packed, checked, then named | `backup/archive.rs` | `pack` |
//! | commands read a backup like a directory | `backup/archive.rs` | `with_unpacked` |
//! | `apply` replaces the log, then the config | `backup/replace.rs` | `write` |
//! | the old and the new log swap atomically | `backup/replace.rs` | `replace_log` |
//! | the new config keeps owner, mode and ACL | `backup/staged.rs` | `copy_access` |
//!
//! **Verification (`fsck`)**
//!
//! | job or rule | file | function |
//! |---|---|---|
//! | all checks, beginning with those of a start | `verify/mod.rs` | `verify` |
//! | all records are replayed | `verify/state.rs` | `check` |
//! | a checkpoint must equal the log's state | `verify/state.rs` | `compare_with_checkpoint` |
//! | the state files must agree with the log | `verify/files.rs` | `check` |
//! | an unfinished recovery is reported | `verify/mod.rs` | `add_recorded_loss` |

// `println!` panics if stdout is closed or full; only `cli` prints, and handles these errors.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

pub mod backup;
pub mod buffers;
pub mod copy;
pub mod directory;
pub mod fault;
pub mod format;
pub mod formats;
pub mod fs;
pub mod listing;
mod log;
mod misplaced;
pub mod named;
pub mod reader;
pub mod recovery;
pub mod snapshot;
pub mod store;
pub mod strays;
#[cfg(test)]
mod tests;
pub mod threads;
pub mod verify;

pub use fault::{FaultKind, StorageFault};
pub use formats::meta_properties::MetaProperties;
pub use recovery::finding::RESTORE_ADVICE;
pub use recovery::{OpenOptions, RepairOptions};

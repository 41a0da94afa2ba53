//! Parts of other test programs.

#[path = "../power/memory/mod.rs"]
pub(crate) mod memory;
#[path = "../../src/core/controller/tests/requests/mod.rs"]
pub(crate) mod requests;
#[path = "../raft/trace.rs"]
pub(crate) mod trace;
#[path = "../harness/true_log.rs"]
pub(crate) mod true_log;

//! Processes under test, with the same harness as in `protocol-tests/`.

#[expect(dead_code, reason = "each test program uses a part")]
#[path = "../../protocol-tests/harness/process.rs"]
mod shared;

use super::timeout;
pub(crate) use shared::{Ended, STEP_MAX, Server, hold, run};

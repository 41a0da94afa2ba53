//! The tests for which CI has no time: `make compat COMPAT=full`.

include!("main.rs");

//! The tests for which CI has no time: `make long-form`, or `make compat COMPAT=full` with all
//! variants.

include!("main.rs");

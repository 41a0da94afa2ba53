//! The tests that span modules.

mod secrets;

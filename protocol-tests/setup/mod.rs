//! Formats, starts and calls the binary of this build. What other test programs need too is in
//! `kraftd_harness`.

pub(crate) mod controller;
pub(crate) mod node;
pub(crate) mod program;
pub(crate) mod requests;

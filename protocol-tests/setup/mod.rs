//! What the tests share: fixtures and processes.

pub(crate) mod controller;
pub(crate) mod fixture;
pub(crate) mod node;
pub(crate) mod ports;
#[expect(dead_code, reason = "`compat/` uses the other parts")]
pub(crate) mod process;
pub(crate) mod program;
pub(crate) mod proxy;
pub(crate) mod requests;
pub(crate) mod terminal;
pub(crate) mod timeout;

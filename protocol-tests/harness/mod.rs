//! What the tests share: fixtures and processes.

pub(crate) mod controller;
pub(crate) mod fixture;
pub(crate) mod process;

//! Real brokers with kraftd as their controller.

mod failures;
mod ladder;
mod levels;
mod life;
mod log_ends;
mod outages;
mod power_cuts;
pub(crate) mod segments;
mod watched;

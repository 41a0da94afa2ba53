//! Real brokers with kraftd as their controller.

mod failures;
mod ladder;
mod levels;
mod life;
mod log_ends;
mod outages;
pub(crate) mod segments;
mod watched;

//! Real brokers with kraftd as their controller.

mod ladder;
mod levels;
mod life;
mod log_ends;
pub(crate) mod segments;

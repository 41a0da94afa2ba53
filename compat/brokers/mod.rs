//! Real brokers with kraftd as their controller.

mod ladder;
mod levels;
mod life;
pub(crate) mod log_ends;
pub(crate) mod segments;
mod whole_return;

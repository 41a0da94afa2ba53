//! How committed records and snapshots become the published image.

pub(super) mod incomplete;
mod replay;
pub(super) mod replayer;
pub(super) mod start_check;

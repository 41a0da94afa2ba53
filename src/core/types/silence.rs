//! After how many milliseconds a silent node counts as gone. A running replica fetches the metadata
//! log every 500 ms, and the default fetch timeout is 2 s. A limit follows the cost of an error.

/// A stop does not rely on a node without a fetch for this time.
pub const STOP_EVIDENCE_MS: u64 = 2_000;

/// A node has lost a leader that has sent no valid response for this time.
pub const LEADER_LOST_MS: u64 = 3_000;

/// A replica that has not fetched, or not caught up, for this time is not in sync.
pub const OUT_OF_SYNC_MS: u64 = 4_000;

/// Another voter counts as unreachable after this silence. A shorter one may be a request on its
/// way.
pub const VOTER_UNREACHABLE_MS: u64 = 4_000;

/// An unfenced broker without a fetch for this time is a finding.
pub const BROKER_SILENT_MS: u64 = 5_000;

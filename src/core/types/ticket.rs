//! Ids of operations in progress between the core and the runtime.

/// A request that waits for its response. Assigned by the runtime, never reused in one process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// A storage command that waits for its completion. Assigned by the core, never reused in one
/// process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// A request of this node to another node that waits for its response. Assigned by the core, never
/// reused in one process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

//! The files of all nodes after `kraftd move`, derived from their present ones.
//!
//! A broker keeps its file, with other roles, listeners and voters. A new controller inherits each
//! key that the controller role reads from an old voter, except the keys that describe one node.
//! A broker that becomes a voter gets both (`combine`).

mod check;
mod combine;
mod derive;
mod error;
mod file;
mod inherit;
#[cfg(test)]
mod tests;

pub use self::check::{Checked, check, check_apart};
pub use self::derive::{Derived, Files, Override, Target, derive, differences};
pub use self::error::{MoveError, OverrideError, RoleConflict};
pub use self::file::NodeFile;
pub use super::names::{AUTHORIZER, ROLES, SERVERS, VOTERS};

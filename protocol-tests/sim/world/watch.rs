//! The state of the invariants about decisions.

use crate::invariants::consensus::Witness;
use crate::invariants::controller::{Cause, Ledger};
use crate::invariants::responses_held;

/// What the invariants know about the decisions of one process.
pub(super) struct Watch {
    pub witness: Witness,
    /// Only of an active controller.
    pub ledger: Option<Ledger>,
    /// Of the current call, if that is a request to the controller.
    pub cause: Option<Cause>,
    pub responses: responses_held::Invariant,
}

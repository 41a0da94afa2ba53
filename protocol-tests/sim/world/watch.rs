//! The state of the laws about decisions.

use crate::laws::consensus::Witness;
use crate::laws::controller::{Cause, Ledger};
use crate::laws::responses_held;

/// What the laws know about the decisions of one process.
pub(super) struct Watch {
    pub witness: Witness,
    /// Only of an active controller.
    pub ledger: Option<Ledger>,
    /// Of the current call, if that is a request to the controller.
    pub cause: Option<Cause>,
    pub responses: responses_held::Law,
}

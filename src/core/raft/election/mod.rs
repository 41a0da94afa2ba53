//! Leader elections (KIP-595, KIP-853, KIP-996).
//!
//! * `timeouts.rs`: who may start an election, and when.
//! * `candidate.rs`: how a node requests and counts pre-votes and votes.
//! * `voter.rs`: how a node answers such a request. `vote.rs` has the rule itself.
//! * `announcements.rs`: how a node learns that a leadership has begun or ended.
//! * `validation.rs`: the checks that these requests share.

mod announcements;
mod candidate;
mod timeouts;
mod validation;
pub(super) mod vote;
mod voter;

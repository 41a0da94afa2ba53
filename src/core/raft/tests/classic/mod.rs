//! The classic rules of Raft, each on a voter with a past.
//!
//! A node that starts empty hides many faults: it has no high watermark, no record of an earlier
//! epoch, no snapshot and no earlier vote, so a rule that forgets one of them still works. Each
//! test here begins with [`Voter::follower`], and reaches its state only through inputs.

mod commits;
mod elections;
mod epochs;
mod membership;
mod replication;
mod snapshots;
mod states;
mod voter;
mod votes;

use self::states::{Past, State};
use self::voter::{Voter, ballot, fetch, pre_vote, voter_set};
use super::follower::{FetchAnswer, id, records};
use super::*;

/// What happens to the voter in a row of a test.
type Change = fn(&mut Voter);

//! Why a follower rejects a response of its leader, and what the operator can do.

use std::fmt;

/// Why a follower rejects a response of its leader. Each variant has the detail for the log, in
/// which "it" is the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) enum Rejection {
    /// The leader lacks records that are committed. This node may have the last copy.
    LostCommitted(&'static str),
    /// The logs belong to different quorums: one of the directories was replaced. The cluster id is
    /// the same, so only a comparison with the other voters shows which one.
    DifferentLog(&'static str),
    /// No correct leader sends this response.
    InvalidResponse(&'static str),
}

impl Rejection {
    /// What the operator can do. `is_repeated` says that the last rejected response came from the
    /// same leader. A single invalid response needs no action, because the follower repeats the
    /// request.
    pub(super) const fn advice(self, is_repeated: bool) -> Option<&'static str> {
        match self {
            Self::LostCommitted(_) => Some(
                "the leader lost committed metadata: keep this node's metadata directory as it is. \
                 First run `kraftd quorum`, because this node may be the one with a wrong \
                 directory or list of voters. If it is not, stop the leader and restore its \
                 directory from a valid copy, or use `kraftd recover` with this node's directory. \
                 If the loss was accepted, see \"After a loss\" in docs/recovery.md",
            ),
            Self::DifferentLog(_) => Some(
                "one of the two nodes has the directory of another quorum, or a copy that lost \
                 records: stop the one that also differs from the other voters. Then restore its \
                 metadata directory from a valid copy. Alternatively, if the other voters are a \
                 majority without it, move the directory away and format it again; the node then \
                 fetches the log from them",
            ),
            Self::InvalidResponse(_) if is_repeated => Some(
                "stop the leader's process, so that another node leads; if the new leader's \
                 responses are rejected too, check this node's metadata directory with kraftd fsck",
            ),
            Self::InvalidResponse(_) => None,
        }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::LostCommitted(why) | Self::DifferentLog(why) | Self::InvalidResponse(why)) =
            self;
        f.write_str(why)
    }
}

#[cfg(test)]
mod tests {
    use super::Rejection;

    #[test]
    fn advice_never_discards_the_copy_with_committed_records() {
        for again in [false, true] {
            let advice = Rejection::LostCommitted("").advice(again).unwrap();
            assert!(advice.contains("keep this node's metadata directory"));
            assert!(advice.contains("restore its directory"));
            assert!(!advice.contains("format") && !advice.contains("move"));
        }
    }

    #[test]
    fn directory_is_discarded_only_if_the_other_voters_are_a_majority() {
        let advice = Rejection::DifferentLog("").advice(false).unwrap();
        let condition = advice.find("if the other voters are a majority without it");
        assert!(condition.is_some() && condition < advice.find("move"));
        assert!(condition < advice.find("format"));
    }

    #[test]
    fn leader_is_stopped_only_after_a_second_invalid_response() {
        let rejection = Rejection::InvalidResponse("a batch is empty");
        assert_eq!(rejection.advice(false), None);
        let advice = rejection.advice(true).unwrap();
        assert!(advice.contains("stop the leader's process"));
        assert!(advice.contains("kraftd fsck"));
    }
}

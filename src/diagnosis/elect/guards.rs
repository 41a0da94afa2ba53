//! The obstacles to an election that the operator can override with a flag of `kraftd elect`.
//!
//! A flag applies to all partitions, but the outcome of a partition names only its first obstacle.
//! So a flag that the operator passes for one partition could also override an unreported obstacle
//! of another partition. The report therefore warns of all such obstacles, whether or not their
//! flags are given.

/// An obstacle to an election that the operator can override with a flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OverridableObstacle {
    /// This running broker has not reported its log.
    Unanswered(i32),
    /// No log is provably the best, so the operator must name the leader with `--broker`.
    Undecided,
    /// No log is provably the best, but one is recommended.
    OnlyRecommended,
    /// The best replica, on this broker, is empty.
    Empty(i32),
    /// The replica order can change only if the replica on this unregistered broker is removed.
    Unregistered(i32),
}

impl OverridableObstacle {
    /// The warning that says what the overriding flag does, and what can be lost by it.
    pub(super) fn sentence(self) -> String {
        match self {
            Self::Unanswered(id) => format!(
                "--allow-unanswered elects without knowing the log of the running broker {id}. \
                 That can lose messages, whichever replica becomes the leader."
            ),
            Self::Undecided => {
                "--broker elects a replica that is not provably the best. The other \
                 replicas truncate the messages that it lacks."
                    .to_owned()
            }
            Self::OnlyRecommended => {
                "--accept-recommended elects a replica that is not provably the \
                 best. The other replicas truncate the messages that it lacks."
                    .to_owned()
            }
            Self::Empty(id) => format!(
                "--allow-empty elects the empty replica on broker {id}. All messages that the \
                 other replicas have are lost."
            ),
            Self::Unregistered(id) => format!(
                "--drop-unregistered permanently removes the replica of the unregistered broker \
                 {id}, which lowers the replication factor."
            ),
        }
    }
}

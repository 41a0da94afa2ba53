//! The obstacles to an election that a flag waives.
//!
//! A flag applies to all partitions, but an outcome names only the first obstacle of its partition.
//! So the flag that one partition asks for could also waive a hidden obstacle of another. The
//! report therefore warns of every guard that a partition meets, with or without its flag.

/// A reason against an election that the operator can accept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Guard {
    /// This running broker has not reported its log.
    Unanswered(i32),
    /// No log is provably the best, and the operator names the leader.
    Undecided,
    /// No log is provably the best, but one is recommended.
    OnlyRecommended,
    /// The best replica, on this broker, is empty.
    Empty(i32),
    /// The replica order can change only without this unregistered broker.
    Unregistered(i32),
}

impl Guard {
    /// Says what the flag for this guard does, and what can be lost by it.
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

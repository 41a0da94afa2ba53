//! The loss that a node recorded in `kraftd-vote`, for the commands that read its directory.
//!
//! A start moves damaged files away. After that, only this mark shows that records are missing.

use std::path::Path;

use crate::raft::Loss;
use crate::storage::formats::vote_file::{self, VOTE_FILE};

/// What `kraftd-vote` says about the directory.
#[derive(Debug)]
pub(crate) struct RecordedLoss {
    /// The log may lack records that the node acknowledged. Without this it is a state that the
    /// node had: a lost vote changes no record, and a copy is only as old as any backup.
    pub(crate) lacks_records: bool,
    /// One sentence without a full stop.
    pub(crate) what: String,
}

impl RecordedLoss {
    /// Reads the mark in the partition's directory. `None` if there is no loss.
    ///
    /// # Errors
    /// One sentence without a full stop: the file exists, but the mark is unknown.
    pub(crate) fn read(dir: &Path, has_records: bool) -> Result<Option<Self>, String> {
        let path = dir.join(VOTE_FILE);
        let shown = path.display();
        let loss = match vote_file::read(dir) {
            Ok(None) => None,
            Ok(Some(copy)) if !copy.is_damaged => copy.state.loss,
            Ok(Some(_)) | Err(_) => {
                return Err(format!(
                    "{shown} is damaged or unreadable, so it is unknown whether this node lost \
                     records"
                ));
            }
        };
        // A node of a new cluster is empty, too.
        let loss = loss.filter(|loss| *loss != Loss::Empty || has_records);
        Ok(loss.map(|loss| {
            let (lacks_records, fact) = match loss {
                Loss::Records(..) | Loss::VoteAndRecords | Loss::Empty => (
                    true,
                    "has not finished its recovery, so committed records may be missing",
                ),
                Loss::Vote | Loss::Copied => (false, "needs a recovery before it votes"),
            };
            Self {
                lacks_records,
                what: format!("{shown} shows that this node {fact}: {loss}"),
            }
        }))
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;
    use crate::observe::past::{self, At, Past};
    use crate::raft::QuorumState;
    use crate::storage::directory::PARTITION_DIR;
    use crate::storage::formats::vote_file::VoteFile;
    use crate::storage::tests::{copy, fixture};
    use crate::storage::verify::{Severity, verify};
    use crate::tools::metadata::Metadata;
    use crate::types::{Epoch, Offset};

    fn marked(loss: Option<Loss>) -> TempDir {
        let dir = fixture("4.4.0/lived/dynamic-stopped");
        let state = QuorumState {
            loss,
            ..QuorumState::default()
        };
        VoteFile::create(&dir.path().join(PARTITION_DIR), &state).unwrap();
        dir
    }

    fn load(dir: &Path, at: At) -> Past {
        past::load(dir, at, &mut |_, _| ()).unwrap()
    }

    #[test]
    fn each_mark_is_reported_once_also_in_a_copy() {
        for (loss, lacks) in [
            (None, false),
            (Some(Loss::Vote), false),
            (Some(Loss::Copied), false),
            (Some(Loss::Records(Epoch(9), Offset(999))), true),
            (Some(Loss::Records(Epoch(9), Loss::END_UNKNOWN)), true),
            (Some(Loss::VoteAndRecords), true),
            (Some(Loss::Empty), true),
        ] {
            let (original, copied) = (marked(loss), tempfile::tempdir().unwrap());
            copy(original.path(), copied.path());
            for (dir, count) in [(original, usize::from(loss.is_some())), (copied, 1)] {
                for path in [dir.path(), &dir.path().join(PARTITION_DIR)] {
                    let past = load(path, At::NEWEST);
                    let notes = past.notes.iter().filter(|it| it.contains(VOTE_FILE));
                    assert_eq!(
                        (notes.count(), past.lacks_records),
                        (count, lacks),
                        "{loss:?}"
                    );
                    let report = verify::<Metadata>(path, &mut |_, _| ()).unwrap();
                    let found = report.findings.iter().filter(|it| it.check == "vote-copy");
                    let is_rot = report.verdict() == Severity::Rot;
                    assert_eq!((found.count(), is_rot), (count, lacks), "{report:?}");
                }
            }
        }
    }

    #[test]
    fn state_at_an_offset_lacks_nothing() {
        let dir = marked(Some(Loss::VoteAndRecords));
        assert!(!load(dir.path(), past::parse_at("5").unwrap()).lacks_records);
    }

    #[test]
    fn empty_node_of_a_new_cluster_has_no_loss() {
        let dir = marked(Some(Loss::Empty));
        let loss = RecordedLoss::read(&dir.path().join(PARTITION_DIR), false);
        assert!(loss.unwrap().is_none());
    }

    #[test]
    fn damaged_file_is_reported_as_unknown_loss() {
        let dir = marked(None);
        let path = dir.path().join(PARTITION_DIR).join(VOTE_FILE);
        std::fs::write(path, [1; 2_000]).unwrap();
        let notes = load(dir.path(), At::NEWEST).notes.join(" ");
        assert!(notes.contains("unknown whether"), "{notes}");
    }
}

//! The loss that a node recorded in `kraftd-vote`, for the commands that read its directory.
//!
//! A start moves damaged files away. After that, only this mark shows that records are missing.

use std::path::{Path, PathBuf};

use kraftd_core::raft::Loss;

use crate::storage::formats::vote_file::{self, VOTE_FILE};

/// What `kraftd-vote` says about the directory.
#[derive(Debug)]
pub struct RecordedLoss {
    /// The log may lack records that the node acknowledged. Without this it is a state that the
    /// node had: a lost vote changes no record, and a copy is only as old as any backup.
    pub lacks_records: bool,
    /// One sentence without a full stop.
    pub what: String,
}

/// `kraftd-vote` exists, but its mark cannot be read.
#[derive(Debug, thiserror::Error)]
#[error(
    "{} is damaged or unreadable, so it is unknown whether this node lost records",
    path.display()
)]
pub struct UnreadableVoteFile {
    pub path: PathBuf,
}

impl RecordedLoss {
    /// Reads the mark in the partition's directory. `None` if there is no loss.
    pub fn read(dir: &Path, has_records: bool) -> Result<Option<Self>, UnreadableVoteFile> {
        let path = dir.join(VOTE_FILE);
        let loss = match vote_file::read(dir) {
            Ok(None) => None,
            Ok(Some(copy)) if !copy.is_damaged => copy.state.loss,
            Ok(Some(_)) | Err(_) => return Err(UnreadableVoteFile { path }),
        };

        // A node of a new cluster is empty, too.
        let loss = loss.filter(|loss| *loss != Loss::Empty || has_records);
        Ok(loss.map(|loss| {
            let (lacks_records, fact) = match loss {
                Loss::Records(..) | Loss::VoteAndRecords | Loss::Empty => (
                    true,
                    "has not finished its recovery, so committed records may be missing",
                ),
                Loss::Vote | Loss::Copied => (false, "must recover before it votes"),
            };
            Self {
                lacks_records,
                what: format!("{} shows that this node {fact}: {loss}", path.display()),
            }
        }))
    }
}

//! Reads from `kraftd-vote` whether a node has lost its vote or records, for the commands that
//! inspect its directory.
//!
//! A start moves damaged files away. After that, only `kraftd-vote` shows that records are missing.

use std::path::{Path, PathBuf};

use kraftd_core::raft::Loss;

use crate::formats::vote_file::{self, VOTE_FILE};

/// A loss of the vote or of records, from which the node has not yet recovered.
#[derive(Debug)]
pub struct RecordedLoss {
    /// Whether the log may lack records that the node acknowledged. False if only the vote was
    /// lost, or if the directory is a copy: the log is then exactly as the node had it at some
    /// point.
    pub lacks_records: bool,
    /// The description of the loss, in one sentence without a full stop.
    pub what: String,
}

/// `kraftd-vote` exists but cannot be read, so a loss cannot be ruled out.
#[derive(Debug, thiserror::Error)]
#[error(
    "{} is damaged or unreadable, so it is unknown whether this node lost records",
    path.display()
)]
pub struct UnreadableVoteFile {
    pub path: PathBuf,
}

impl RecordedLoss {
    /// Reads the loss from `kraftd-vote` in the partition's directory. `None` if there is no loss.
    pub fn read(dir: &Path, has_records: bool) -> Result<Option<Self>, UnreadableVoteFile> {
        let path = dir.join(VOTE_FILE);
        let loss = match vote_file::read(dir) {
            Ok(None) => None,
            Ok(Some(copy)) if !copy.is_damaged => copy.state.loss,
            Ok(Some(_)) | Err(_) => return Err(UnreadableVoteFile { path }),
        };

        // `Loss::Empty` means that the node started with an empty directory, as every node of a new
        // cluster does. So report it only once the log has records.
        let loss = loss.filter(|loss| *loss != Loss::Empty || has_records);
        Ok(loss.map(|loss| {
            let (lacks_records, status_text) = match loss {
                Loss::Records(..) | Loss::VoteAndRecords | Loss::Empty => (
                    true,
                    "has not finished its recovery, so committed records may be missing",
                ),
                Loss::Vote | Loss::Copied => (false, "must recover before it votes"),
            };
            Self {
                lacks_records,
                what: format!(
                    "{} shows that this node {status_text}: {loss}",
                    path.display()
                ),
            }
        }))
    }
}

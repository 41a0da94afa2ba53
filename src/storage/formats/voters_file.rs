//! The `kraftd-voters` file: the voters that a node knew before a repair shortened its log.
//!
//! The shortened log can end at an old voter set that has only this node, so the newer voter set is
//! saved here. The file exists from the repair until the node has recovered. It contains one
//! control batch with a VotersRecord.

use std::path::Path;

use kraftd_core::disk::control;
use kraftd_core::raft::{ControlRecord, VoterNode};
use kraftd_core::records::batch::{Batch, BatchBuilder};
use kraftd_core::types::{Epoch, Offset, Timestamp};

use crate::fault::{FaultKind, Result, StorageFault};
use crate::fs::atomic;

/// The name of the file in the partition's directory.
pub(crate) const VOTERS_FILE: &str = "kraftd-voters";

/// The read limit for the file, which is enough for thousands of voters.
const BYTES_MAX: u64 = 1 << 20;

/// Reads the saved voters. The list is empty if the file does not exist.
///
/// # Errors
/// `Damaged` unless the file is one valid batch with one VotersRecord.
pub(crate) fn read(path: &Path) -> Result<Vec<VoterNode>> {
    let Some(bytes) = atomic::read_small(path, BYTES_MAX)? else {
        return Ok(Vec::new());
    };

    let size = bytes.len();
    let batch = Batch::parse(bytes.into()).ok();
    let batch = batch
        .filter(|batch| batch.size() == size && batch.is_control() && batch.verify_crc().is_ok());
    if let Some([(_, ControlRecord::Voters(voters))]) = batch
        .and_then(|batch| control::fetched(&batch).ok())
        .as_deref()
    {
        return Ok(voters.clone());
    }

    Err(
        damaged_fault(path, "is damaged, so the other voters are unknown").with_help(
            "list all controllers in controller.quorum.bootstrap.servers, and delete this file.",
        ),
    )
}

/// Replaces the file durably, or deletes it if there are no voters.
pub(crate) fn write(path: &Path, voters: &[VoterNode]) -> Result<()> {
    if voters.is_empty() {
        return atomic::remove(path);
    }

    let mut batch = BatchBuilder::control(Offset::ZERO, Epoch(0), Timestamp(0));
    let push_result =
        batch.push_control(&control::to_wire(&ControlRecord::Voters(voters.to_vec())));
    push_result.map_err(|error| damaged_fault(path, &format!("cannot be written: {error}")))?;
    atomic::replace(path, batch.build().bytes())
}

fn damaged_fault(path: &Path, problem: &str) -> StorageFault {
    StorageFault::new(
        FaultKind::Damaged,
        path,
        format!("{} {problem}", path.display()),
    )
}

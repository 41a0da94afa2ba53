//! The `kraftd-held-replicas` file: the replicas that have committed records which the quorum has
//! lost.
//!
//! The file exists only while there are such replicas. The Java controller and kraftd up to 0.8.0
//! ignore it. It is in the partition's directory, so `kraftd apply` replaces it with the log.

use std::fmt::Write as _;
use std::path::Path;
use std::sync::Arc;

use kraftd_core::raft::ProvenLoss;
use kraftd_core::types::ids::{base64url, parse_base64url};
use kraftd_core::types::{Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey};

use crate::fault::{FaultKind, Result, StorageFault};
use crate::fs::atomic;

/// The name of the file in the partition's directory.
pub(crate) const HELD_FILE: &str = "kraftd-held-replicas";

/// The read limit for the file. The line of a replica has at most 110 bytes.
const BYTES_MAX: u64 = 128 * ProvenLoss::COUNT_MAX as u64;

/// Reads the file in the partition's directory `dir`. The list is empty if it does not exist.
///
/// # Errors
/// `Damaged` unless the file is exactly what [`write`] writes.
pub(crate) fn read(dir: &Path) -> Result<Arc<[ProvenLoss]>> {
    let path = dir.join(HELD_FILE);
    let Some(bytes) = atomic::read_small(&path, BYTES_MAX)? else {
        return Ok(Arc::default());
    };

    // Encoding the result again also verifies the first line, with the checksum and the version.
    let text = String::from_utf8_lossy(&bytes);
    let proofs: Arc<[ProvenLoss]> = text.lines().skip(1).filter_map(parse_line).collect();
    if encode(&proofs).as_bytes() == bytes {
        return Ok(proofs);
    }

    let message = format!(
        "{} is damaged, so it is unknown which nodes have metadata that the quorum has lost",
        path.display()
    );
    Err(
        StorageFault::new(FaultKind::Damaged, &path, message).with_help(
            "copy the file from another voter. Or back up the metadata log of each broker, and \
             delete this file.",
        ),
    )
}

/// Replaces the file durably, or deletes it if there are no proofs. The deletion becomes durable
/// with `quorum-state`, which the store writes next into the same directory.
pub(crate) fn write(dir: &Path, proofs: &[ProvenLoss]) -> Result<()> {
    let path = dir.join(HELD_FILE);
    if !proofs.is_empty() {
        return atomic::replace(&path, encode(proofs).as_bytes());
    }

    atomic::remove(&path)
}

fn parse_line(line: &str) -> Option<ProvenLoss> {
    let mut words = line.split(' ');
    Some(ProvenLoss {
        replica: ReplicaKey {
            id: NodeId(words.next()?.parse().ok()?),
            directory: parse_base64url(words.next()?)?,
        },
        log_end: OffsetAndEpoch {
            offset: Offset(words.next()?.parse().ok()?),
            epoch: Epoch(words.next()?.parse().ok()?),
        },
        committed: Offset(words.next()?.parse().ok()?),
        shared_end: Offset(words.next()?.parse().ok()?),
    })
}

fn encode(proofs: &[ProvenLoss]) -> String {
    let mut text = "v1\n".to_owned();
    for proof in proofs {
        // Writing to a string cannot fail.
        let _ = writeln!(
            text,
            "{} {} {} {} {} {}",
            proof.replica.id.0,
            base64url(proof.replica.directory),
            proof.log_end.offset.0,
            proof.log_end.epoch.0,
            proof.committed.0,
            proof.shared_end.0
        );
    }
    format!("{:08x} {text}", crc32c::crc32c(text.as_bytes()))
}

#[cfg(test)]
mod tests {
    use kraftd_core::types::Uuid;

    use super::*;
    use crate::tests::fixture;

    #[test]
    fn recorded_file_is_read_and_each_damage_is_noticed() {
        let dir = fixture("kraftd/held-v1");
        let proofs = read(dir.path()).unwrap();
        assert_eq!(proofs.len(), 1);
        assert_eq!(proofs[0].replica.id, NodeId(11));

        let path = dir.path().join(HELD_FILE);
        let intact = std::fs::read(&path).unwrap();
        for position in 0..intact.len() {
            let mut flipped = intact.clone();
            flipped[position] ^= 1;
            for damaged in [&flipped[..], &intact[..position]] {
                std::fs::write(&path, damaged).unwrap();
                assert_eq!(read(dir.path()).unwrap_err().kind, FaultKind::Damaged);
            }
        }
    }

    #[test]
    fn longest_list_is_read_and_an_empty_list_leaves_no_file() {
        let longest = ProvenLoss {
            replica: ReplicaKey {
                id: NodeId(i32::MIN),
                directory: Uuid::nil(),
            },
            log_end: OffsetAndEpoch {
                offset: Offset(i64::MIN),
                epoch: Epoch(i32::MIN),
            },
            committed: Offset(i64::MIN),
            shared_end: Offset(i64::MIN),
        };
        let dir = tempfile::tempdir().unwrap();

        for proofs in [vec![longest; ProvenLoss::COUNT_MAX], Vec::new()] {
            write(dir.path(), &proofs).unwrap();
            assert_eq!(*read(dir.path()).unwrap(), *proofs);
        }
        assert!(!dir.path().join(HELD_FILE).exists());
    }
}

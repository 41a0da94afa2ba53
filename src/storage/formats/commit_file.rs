//! The `kraftd-commit` file: the commit offset, and the cluster it belongs to.
//!
//! The Java controller has no such file and ignores it. The offset lets a start tell damage to
//! committed records at the end of the log from a torn write. The cluster id lets a start notice
//! that `meta.properties` was edited.
//!
//! The offset can lag behind the commit offset of the quorum, but is never ahead of what is durable
//! in the local log. `Store::save_commit` ensures that.

use std::path::{Path, PathBuf};

use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch};

use super::slots;
use crate::fault::{FaultKind, IoContext as _, Result, StorageFault};
use crate::fs::{File, Mode, atomic};

/// The name of the file in the partition's directory.
pub const COMMIT_FILE: &str = "kraftd-commit";

/// The commit offset and the cluster id, as stored in `kraftd-commit`. The file has two slots that
/// are written in turn, each with one such value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommitMark {
    /// Counts the writes to the file. The slot with the higher number is the newer one.
    pub sequence: u64,
    pub cluster_id: String,
    /// All records below this offset are committed. The epoch is that of the last such record.
    pub commit: OffsetAndEpoch,
}

/// Reads the newest valid slot of the file. `None` if the file does not exist.
///
/// # Errors
/// `Damaged` when no slot is valid.
pub fn read(path: &Path) -> Result<Option<CommitMark>> {
    let Some(slots) = read_slots(path)? else {
        return Ok(None);
    };
    let newest_mark = slots.into_iter().max_by_key(|mark| mark.sequence);
    newest_mark.map(Some).ok_or_else(|| {
        let message = format!(
            "{} is damaged: neither of its two slots has a valid checksum. The committed offset is \
             therefore unknown, and lost records would go unnoticed",
            path.display()
        );
        StorageFault::new(FaultKind::Damaged, path, message).with_help(
            "if `kraftd fsck` finds nothing else, delete this file: the next start writes a new \
             one.",
        )
    })
}

/// Reads the marks of all valid slots. A crash during a write can leave one of the file's two slots
/// invalid. `None` if the file does not exist.
pub(crate) fn read_slots(path: &Path) -> Result<Option<Vec<CommitMark>>> {
    Ok(slots::read(path, 1)?.map(|slots| slots.iter().filter_map(decode).collect()))
}

/// The open `kraftd-commit`, which is updated in place.
#[derive(Debug)]
pub struct CommitFile {
    path: PathBuf,
    file: File,
    mark: CommitMark,
}

impl CommitFile {
    /// Opens the file for updates, after replacing it if it does not contain `mark`.
    pub fn open(path: &Path, mark: CommitMark) -> Result<Self> {
        if read(path)?.as_ref() != Some(&mark) {
            atomic::replace(path, &[encode(&mark), encode(&mark)].concat())?;
        }
        let file = File::open_as(path, Mode::Write).context("open", path)?;
        Ok(Self {
            path: path.to_path_buf(),
            file,
            mark,
        })
    }

    pub(crate) const fn commit(&self) -> OffsetAndEpoch {
        self.mark.commit
    }

    /// Writes `commit` to the older of the file's two slots. It is durable only after
    /// [`Self::sync`].
    pub(crate) fn write(&mut self, commit: OffsetAndEpoch) -> Result<()> {
        self.mark.sequence += 1;
        self.mark.commit = commit;
        let position = slots::position(self.mark.sequence);
        self.file
            .write_all_at(&encode(&self.mark), position)
            .context("write", &self.path)
    }

    #[track_caller]
    pub(crate) fn sync(&self) -> Result<()> {
        self.file.sync_data().context("sync", &self.path)
    }
}

fn encode(mark: &CommitMark) -> Vec<u8> {
    let OffsetAndEpoch { offset, epoch } = mark.commit;
    slots::encode(
        1,
        mark.sequence,
        &format!("{offset} {epoch} {}", mark.cluster_id),
    )
}

fn decode((sequence, value): &(u64, String)) -> Option<CommitMark> {
    let mut words = value.splitn(3, ' ');
    let offset = Offset(words.next()?.parse().ok()?);
    let epoch = Epoch(words.next()?.parse().ok()?);
    Some(CommitMark {
        sequence: *sequence,
        cluster_id: words.next()?.to_owned(),
        commit: OffsetAndEpoch { offset, epoch },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(sequence: u64, offset: i64) -> CommitMark {
        CommitMark {
            sequence,
            cluster_id: "MkU3OEVBNTcwNTJENDM2Qk".into(),
            commit: at(offset),
        }
    }

    fn at(offset: i64) -> OffsetAndEpoch {
        OffsetAndEpoch {
            offset: Offset(offset),
            epoch: Epoch(3),
        }
    }

    #[test]
    fn newest_slot_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(COMMIT_FILE);
        assert_eq!(read(&path).unwrap(), None);
        let mut file = CommitFile::open(&path, mark(0, 0)).unwrap();
        for offset in 1..6 {
            file.write(at(offset)).unwrap();
            file.sync().unwrap();
            let sequence = u64::try_from(offset).unwrap();
            assert_eq!(read(&path).unwrap(), Some(mark(sequence, offset)));
        }
        let again = CommitFile::open(&path, mark(5, 5)).unwrap();
        assert_eq!(again.commit(), at(5));
    }

    #[test]
    fn torn_write_leaves_old_or_new_value() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(COMMIT_FILE);
        let mut file = CommitFile::open(&path, mark(0, 0)).unwrap();
        file.write(at(10)).unwrap();
        let before = std::fs::read(&path).unwrap();
        file.write(at(20)).unwrap();
        let after = std::fs::read(&path).unwrap();
        for torn in 0..=slots::SLOT_BYTES {
            let mut bytes = before.clone();
            bytes[..torn].copy_from_slice(&after[..torn]);
            std::fs::write(&path, &bytes).unwrap();
            let found = read(&path).unwrap();
            assert!(
                found == Some(mark(1, 10)) || found == Some(mark(2, 20)),
                "torn at {torn}: {found:?}"
            );
        }
    }

    #[test]
    fn file_without_valid_slot_is_damaged() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(COMMIT_FILE);
        for bytes in [&b""[..], b"\0\0\0\0", &[b' '; 1024], &[0xff; 1024]] {
            std::fs::write(&path, bytes).unwrap();
            assert_eq!(read(&path).unwrap_err().kind, FaultKind::Damaged);
        }
    }
}

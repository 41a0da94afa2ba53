//! The `kraftd-origin` file, which identifies the run of `kraftd move` or `kraftd recover` that
//! created a metadata log.
//!
//! It is written once. The Java controller ignores it.

use std::path::Path;

use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch};

use crate::fault::{FaultKind, Result, StorageFault};
use crate::fs::atomic;

/// The name of the file in the partition's directory.
pub(crate) const ORIGIN_FILE: &str = "kraftd-origin";

/// The read limit for the file, far above the length of its single line.
const BYTES_MAX: u64 = 1024;

/// The run of `kraftd move` or `kraftd recover` that created a metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogOrigin {
    /// The snapshot with which the new log begins.
    pub initial_snapshot_id: OffsetAndEpoch,
    /// The position of the last record in the old log from which the metadata was taken.
    pub source_position: OffsetAndEpoch,
    /// Whether the source log was outdated: it was compared with another copy of the old log, and
    /// that copy had changes that the source lacks.
    pub is_source_behind: bool,
}

impl LogOrigin {
    /// Reads the file in the partition's directory `dir`; `None` if it does not exist.
    ///
    /// # Errors
    /// `Damaged` unless the file is exactly what `Self::write` writes.
    pub fn read(dir: &Path) -> Result<Option<Self>> {
        let path = dir.join(ORIGIN_FILE);
        let Some(bytes) = atomic::read_small(&path, BYTES_MAX)? else {
            return Ok(None);
        };

        // Encoding the result again also verifies the checksum and the version, which `parse`
        // skips.
        let origin = str::from_utf8(&bytes).ok().and_then(Self::parse);
        let origin = origin.filter(|origin| origin.encode().as_bytes() == bytes);
        origin.map(Some).ok_or_else(|| {
            let message = format!("{} is damaged", path.display());
            StorageFault::new(FaultKind::Damaged, &path, message).with_help(
                "copy this node's output folder of `kraftd move` or `kraftd recover` again. If \
                 this node has already run on that data, delete the damaged file instead.",
            )
        })
    }

    fn parse(text: &str) -> Option<Self> {
        let mut words = text.split_whitespace().skip(2);
        let mut next_position = || {
            Some(OffsetAndEpoch {
                offset: Offset(words.next()?.parse().ok()?),
                epoch: Epoch(words.next()?.parse().ok()?),
            })
        };
        Some(Self {
            initial_snapshot_id: next_position()?,
            source_position: next_position()?,
            is_source_behind: text.ends_with(" behind\n"),
        })
    }

    fn encode(self) -> String {
        let Self {
            initial_snapshot_id: start,
            source_position: source,
            ..
        } = self;
        let source_freshness = if self.is_source_behind {
            "behind"
        } else {
            "newest"
        };
        let text = format!(
            "v1 {} {} {} {} {source_freshness}",
            start.offset.0, start.epoch.0, source.offset.0, source.epoch.0
        );
        format!("{:08x} {text}\n", crc32c::crc32c(text.as_bytes()))
    }

    pub(crate) fn write(self, dir: &Path) -> Result<()> {
        atomic::replace(&dir.join(ORIGIN_FILE), self.encode().as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_sample_is_read_and_each_damage_refused() {
        let sample = Path::new("../../fixtures/kraftd/origin-v1");
        let run = LogOrigin::read(sample).unwrap().unwrap();
        assert!(
            run.initial_snapshot_id.epoch > Epoch::JUMP && run.source_position.epoch < Epoch::JUMP
        );
        let (dir, bytes) = (tempfile::tempdir().unwrap(), run.encode().into_bytes());
        assert_eq!(LogOrigin::read(dir.path()).unwrap(), None);
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            for damaged in [&flipped, &bytes[..at]] {
                std::fs::write(dir.path().join(ORIGIN_FILE), damaged).unwrap();
                assert_eq!(
                    LogOrigin::read(dir.path()).unwrap_err().kind,
                    FaultKind::Damaged
                );
            }
        }
    }
}

//! The `leader-epoch-checkpoint` file, which lists each leader epoch with its start offset.
//!
//! The Java controller uses it to find where logs diverge. kraftd reads the epochs from the batches
//! instead, and writes the file so that the Java controller can take over. kraftd's recovery reads
//! the file only to check whether the log has lost a listed epoch.

use std::fmt::Write as _;
use std::path::Path;

use kraftd_core::types::{Epoch, Offset};

use crate::fault::Result;
use crate::fs::atomic;

/// The name of the file in the partition's directory.
pub(crate) const EPOCH_CHECKPOINT_FILE: &str = "leader-epoch-checkpoint";

/// Reads the epochs with their start offsets. `None` if the file is missing or its text is invalid.
pub(crate) fn read(path: &Path) -> Result<Option<Vec<(Epoch, Offset)>>> {
    let Some(bytes) = atomic::read_small(path, 64 << 20)? else {
        return Ok(None);
    };
    Ok(std::str::from_utf8(&bytes).ok().and_then(parse))
}

/// Parses the version, the number of entries, and one line for each entry.
fn parse(text: &str) -> Option<Vec<(Epoch, Offset)>> {
    let mut lines = text.lines();
    if lines.next()?.trim() != "0" {
        return None;
    }
    let entry_count: usize = lines.next()?.trim().parse().ok()?;

    let mut epochs = Vec::new();
    for line in lines {
        let (epoch, start_offset) = line.trim().split_once(' ')?;
        epochs.push((
            Epoch(epoch.parse().ok()?),
            Offset(start_offset.parse().ok()?),
        ));
    }
    (epochs.len() == entry_count).then_some(epochs)
}

/// Replaces the file durably.
pub(crate) fn write(path: &Path, epochs: &[(Epoch, Offset)]) -> Result<()> {
    let mut text = format!("0\n{}\n", epochs.len());
    for (epoch, start_offset) in epochs {
        writeln!(text, "{epoch} {start_offset}").expect("writing to a string cannot fail");
    }
    atomic::replace(path, text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epochs_are_written_like_java_and_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(EPOCH_CHECKPOINT_FILE);
        let epochs = vec![(Epoch(1), Offset(0)), (Epoch(3), Offset(29))];
        write(&path, &epochs).unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"0\n2\n1 0\n3 29\n");
        assert_eq!(read(&path).unwrap(), Some(epochs));
    }

    #[test]
    fn invalid_text_is_ignored() {
        for text in [
            "",
            "0",
            "1\n0\n",
            "0\nx\n",
            "0\n2\n1 0\n",
            "0\n1\n1\n",
            "0\n1\n1 x\n",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
        assert_eq!(parse("0\n0\n"), Some(Vec::new()));
    }
}

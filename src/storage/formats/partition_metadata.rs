//! The `partition.metadata` file, which has the topic id of a partition's directory.

use std::path::Path;

use kraftd_core::types::ids::{METADATA_TOPIC_ID, base64url, parse_base64url};
use kraftd_core::types::{Uuid, quote};

use crate::fault::{FaultKind, Result, StorageFault};
use crate::fs::atomic;

/// The name of the file in the partition's directory.
pub(crate) const PARTITION_METADATA_FILE: &str = "partition.metadata";

fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut pairs = text.lines().filter_map(|line| line.split_once(':'));
    let (_, value) = pairs.find(|(key, _)| key.trim() == name)?;
    Some(value.trim())
}

/// Reads the topic id from the `partition.metadata` of any partition. `None` if the file is missing
/// or invalid.
pub(crate) fn topic_id(path: &Path) -> Option<Uuid> {
    let bytes = atomic::read_small(path, 4096).ok()??;
    let text = str::from_utf8(&bytes).ok()?;
    if field(text, "version") != Some("0") {
        return None;
    }
    parse_base64url(field(text, "topic_id")?)
}

/// Checks that the file names the metadata topic. Returns whether there is a file.
///
/// # Errors
/// `Identity` when it names another topic, `Unsupported` for another version, `Damaged` otherwise.
pub(crate) fn check(path: &Path) -> Result<bool> {
    let Some(bytes) = atomic::read_small(path, 4096)? else {
        return Ok(false);
    };

    let text = String::from_utf8_lossy(&bytes);
    let (Some(version), Some(topic_id_text)) = (field(&text, "version"), field(&text, "topic_id"))
    else {
        let message = format!("{} has no version and topic_id", path.display());
        let fault = StorageFault::new(FaultKind::Damaged, path, message);
        return Err(fault.with_help("delete it: the next start writes it."));
    };

    if version != "0" {
        let message = format!(
            "{} has version {}, but this release supports 0",
            path.display(),
            quote(version)
        );
        let fault = StorageFault::new(FaultKind::Unsupported, path, message);
        return Err(fault.with_help(
            "start the release that wrote it. If the file is damaged, delete it: the next start \
             writes a new one.",
        ));
    }

    if parse_base64url(topic_id_text) != Some(METADATA_TOPIC_ID) {
        let message = format!(
            "{} has the topic id {}, but the metadata topic is {}",
            path.display(),
            quote(topic_id_text),
            base64url(METADATA_TOPIC_ID)
        );
        let fault = StorageFault::new(FaultKind::Identity, path, message);
        return Err(fault.with_help(
            "if the directory is another topic's, correct metadata.log.dir. If the file is \
             damaged, delete it: the next start writes a new one.",
        ));
    }
    Ok(true)
}

/// Writes the file durably, with the id of the metadata topic.
pub(crate) fn write(path: &Path) -> Result<()> {
    let text = format!("version: 0\ntopic_id: {}", base64url(METADATA_TOPIC_ID));
    atomic::replace(path, text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_written_like_java() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(PARTITION_METADATA_FILE);
        assert!(!check(&path).unwrap());
        write(&path).unwrap();
        assert_eq!(
            std::fs::read(&path).unwrap(),
            b"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ"
        );
        assert!(check(&path).unwrap());
    }

    #[test]
    fn other_topic_version_or_invalid_text_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(PARTITION_METADATA_FILE);
        for (text, kind) in [
            (
                "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAg",
                FaultKind::Identity,
            ),
            (
                "version: 1\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ",
                FaultKind::Unsupported,
            ),
            ("", FaultKind::Damaged),
            ("\0\0", FaultKind::Damaged),
        ] {
            std::fs::write(&path, text).unwrap();
            assert_eq!(check(&path).unwrap_err().kind, kind, "{text}");
        }
    }
}

//! The format of a small file that is updated in place. It has two slots of one line each, which
//! are written in turn, so that a torn write damages only the older value. A line has a checksum,
//! the format version, a sequence number and the value.

use std::path::Path;

use crate::fault::Result;
use crate::fs::atomic;

/// The size of a slot: one disk sector, so that a write of one slot cannot damage the other.
pub(super) const SLOT_BYTES: usize = 512;

/// Reads the sequence number and the value of each valid slot whose format version is at most
/// `version_max`. `None` if the file does not exist.
pub(super) fn read(path: &Path, version_max: u8) -> Result<Option<Vec<(u64, String)>>> {
    let bytes = atomic::read_small(path, 2 * SLOT_BYTES as u64)?;
    let decode = |slot: &[u8]| decode(slot, version_max);
    Ok(bytes.map(|bytes| bytes.chunks(SLOT_BYTES).filter_map(decode).collect()))
}

/// The file position of the slot that the write with this sequence number uses.
pub(super) const fn position(sequence: u64) -> u64 {
    (sequence % 2) * SLOT_BYTES as u64
}

/// Encodes one slot, padded with spaces up to its final line feed.
pub(super) fn encode(version: u8, sequence: u64, value: &str) -> Vec<u8> {
    let text = format!("v{version} {sequence} {value}");
    let mut slot = format!("{:08x} {text}", crc32c::crc32c(text.as_bytes())).into_bytes();
    slot.resize(SLOT_BYTES - 1, b' ');
    slot.push(b'\n');
    slot
}

fn decode(slot: &[u8], version_max: u8) -> Option<(u64, String)> {
    let (crc, text) = std::str::from_utf8(slot).ok()?.split_once(' ')?;
    let text = text.trim_end();
    if u32::from_str_radix(crc, 16).ok()? != crc32c::crc32c(text.as_bytes()) {
        return None;
    }

    let mut versions = 1..=version_max;
    let text = versions.find_map(|version| text.strip_prefix(&format!("v{version} ")))?;
    let (sequence, value) = text.split_once(' ')?;
    Some((sequence.parse().ok()?, value.to_owned()))
}

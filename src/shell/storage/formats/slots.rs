//! A small file that is updated in place: two slots of one line each, written in turn, so that a
//! torn write damages only the older value. A line has a checksum, the version, a sequence number
//! and the value.

use std::path::Path;

use crate::storage::fault::Result;
use crate::storage::fs::atomic;

/// One disk sector for each slot, so that one write touches one sector.
pub(super) const SLOT_BYTES: usize = 512;

/// Sequence number and value of the valid slots up to version `newest`; `None` without a file.
pub(super) fn read(path: &Path, newest: u8) -> Result<Option<Vec<(u64, String)>>> {
    let bytes = atomic::read_small(path, 2 * SLOT_BYTES as u64)?;
    let decode = |slot: &[u8]| decode(slot, newest);
    Ok(bytes.map(|bytes| bytes.chunks(SLOT_BYTES).filter_map(decode).collect()))
}

/// Where the write with this sequence number goes.
pub(super) const fn position(sequence: u64) -> u64 {
    (sequence % 2) * SLOT_BYTES as u64
}

/// A slot, filled with spaces up to the line feed.
pub(super) fn encode(version: u8, sequence: u64, value: &str) -> Vec<u8> {
    let text = format!("v{version} {sequence} {value}");
    let mut slot = format!("{:08x} {text}", crc32c::crc32c(text.as_bytes())).into_bytes();
    slot.resize(SLOT_BYTES - 1, b' ');
    slot.push(b'\n');
    slot
}

fn decode(slot: &[u8], newest: u8) -> Option<(u64, String)> {
    let (crc, text) = std::str::from_utf8(slot).ok()?.split_once(' ')?;
    let text = text.trim_end();
    if u32::from_str_radix(crc, 16).ok()? != crc32c::crc32c(text.as_bytes()) {
        return None;
    }
    let mut versions = 1..=newest;
    let text = versions.find_map(|it| text.strip_prefix(&format!("v{it} ")))?;
    let (sequence, value) = text.split_once(' ')?;
    Some((sequence.parse().ok()?, value.to_owned()))
}

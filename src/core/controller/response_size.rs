//! The size limit of responses that describe a large part of the metadata.
//!
//! The size is counted while the response is built, so that building stops at the limit: a request
//! of a few bytes may ask for hundreds of keys, or for every access control entry, many times.

use kafka_protocol::protocol::StrBytes;

use super::too_large;
use crate::types::ApiError;

/// Approximate limit of one response: all keys of some 3,000 topics, or some 200,000 access control
/// entries.
pub(super) const BYTES_MAX: usize = 64 << 20;

/// The size of a response so far, in bytes.
#[derive(Debug, Default)]
pub(super) struct ResponseSize(usize);

impl ResponseSize {
    /// Adds the size of the next item.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` above [`BYTES_MAX`].
    pub(super) fn add(&mut self, bytes: usize) -> Result<(), ApiError> {
        self.0 = self.0.saturating_add(bytes);
        match self.0 > BYTES_MAX {
            true => Err(too_large()),
            false => Ok(()),
        }
    }
}

/// The approximate size of an item with these texts, in memory and in the response.
pub(super) fn bytes<'a>(texts: impl IntoIterator<Item = &'a str>) -> usize {
    let texts = texts.into_iter().map(str::len).sum::<usize>();
    128 + 2 * texts
}

/// The approximate size of an item with a name and perhaps a value.
pub(super) fn bytes_of(name: &StrBytes, value: Option<&StrBytes>) -> usize {
    bytes([name.as_str(), value.map_or("", |value| value.as_str())])
}

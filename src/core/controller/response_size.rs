//! The size limit of responses that describe a large part of the metadata.
//!
//! The size is counted while the response is built, so that building stops at the limit. A small
//! request can ask many times for hundreds of configs, or for all ACLs.

use kafka_protocol::protocol::StrBytes;

use super::too_large_error;
use crate::types::ApiError;

/// The approximate size limit of one response. It is enough for all configs of some 3,000 topics,
/// or for some 200,000 ACLs.
pub(super) const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The size of a response so far, in bytes.
#[derive(Debug, Default)]
pub(super) struct ResponseSize(usize);

impl ResponseSize {
    /// Adds the size of the next item.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if the response exceeds [`RESPONSE_BYTES_MAX`].
    pub(super) fn add(&mut self, bytes: usize) -> Result<(), ApiError> {
        self.0 = self.0.saturating_add(bytes);
        if self.0 > RESPONSE_BYTES_MAX {
            return Err(too_large_error());
        }
        Ok(())
    }
}

/// The approximate bytes that a response item with these strings takes, in memory plus encoded.
pub(super) fn item_size<'a>(texts: impl IntoIterator<Item = &'a str>) -> usize {
    let text_bytes = texts.into_iter().map(str::len).sum::<usize>();
    128 + 2 * text_bytes
}

/// The approximate size of a response item with a name and an optional value.
pub(super) fn named_item_size(name: &StrBytes, value: Option<&StrBytes>) -> usize {
    item_size([name.as_str(), value.map_or("", |value| value.as_str())])
}

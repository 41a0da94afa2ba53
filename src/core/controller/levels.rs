//! The finalized feature levels that the request handlers depend on.

use crate::image::Image;
use crate::types::features::{ELR_VERSION, MetadataVersion};

/// The finalized metadata.version, or the lowest level if there is none. Only tests run a handler
/// before the bootstrap records have finalized one.
#[must_use]
pub fn metadata_version(image: &Image) -> MetadataVersion {
    let finalized = image.features().metadata_version();
    finalized.unwrap_or(MetadataVersion::MINIMUM)
}

/// Whether eligible leader replicas are enabled (KIP-966).
#[must_use]
pub fn elr_enabled(image: &Image) -> bool {
    image.features().level(ELR_VERSION) >= 1
}

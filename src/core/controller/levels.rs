//! Finalized features that rules depend on.

use crate::image::Image;
use crate::types::features::{ELR_VERSION, MetadataVersion};

/// The finalized metadata.version. Only tests run rules before the bootstrap records and get the
/// lowest level.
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

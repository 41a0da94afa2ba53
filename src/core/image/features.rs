//! Finalized feature levels (KIP-584, KIP-1022), except `kraft.version`, which is in control
//! records.

use std::collections::BTreeMap;

use crate::types::features::{METADATA_VERSION, MetadataVersion};

/// The finalized feature levels of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Features {
    pub(super) metadata_version: Option<MetadataVersion>,
    /// The levels of all features except `metadata.version`, by name. Level 0 is not stored.
    pub(super) other_levels: BTreeMap<String, i16>,
}

impl Features {
    /// The level of `metadata.version`; `None` before its first record.
    #[must_use]
    pub fn metadata_version(&self) -> Option<MetadataVersion> {
        self.metadata_version
    }

    /// The level of a feature, 0 if it is not finalized.
    #[must_use]
    pub fn level(&self, name: &str) -> i16 {
        if name == METADATA_VERSION {
            return self.metadata_version.map_or(0, MetadataVersion::level);
        }
        self.other_levels.get(name).copied().unwrap_or(0)
    }

    /// Every finalized feature, `metadata.version` first and the others in order of their names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, i16)> {
        let metadata_version = self.metadata_version.map(MetadataVersion::level);
        metadata_version
            .map(|level| (METADATA_VERSION, level))
            .into_iter()
            .chain(
                self.other_levels
                    .iter()
                    .map(|(name, level)| (&**name, *level)),
            )
    }
}

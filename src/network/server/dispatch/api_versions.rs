//! ApiVersions (18): the served APIs and the features (KIP-35, KIP-511, KIP-584).
//!
//! The response to an unsupported version has version 0, so that every client can read it: the
//! error and the range of ApiVersions itself. In version 5 a client may name the cluster and the
//! node that it expects (KIP-1242); a controller does not compare them, and only rejects one
//! without the other.

use kafka_protocol::messages::api_versions_response::{
    ApiVersion, FinalizedFeatureKey, SupportedFeatureKey,
};
use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::StrBytes;
use kraftd_core::controller::Settings;
use kraftd_core::types::ErrorCode;
use kraftd_core::types::features::{KRAFT_VERSION, supported_features};

use crate::server::core::PublishedState;
use crate::wire::api_table::{Api, TABLE};
use crate::wire::frame::API_VERSIONS_KEY;

/// The first version that lists features whose lowest level is 0. Older clients reject a 0.
const ZERO_FEATURES_SINCE: i16 = 4;

fn is_valid(request: &ApiVersionsRequest, version: i16) -> bool {
    let has_identity = version < 5 || request.cluster_id.is_some() == (request.node_id != -1);
    let names_software =
        is_word(&request.client_software_name) && is_word(&request.client_software_version);
    has_identity && (version < 3 || names_software)
}

/// Whether `text` is a valid software name or version (KIP-511): letters, digits, `-` and `.`, with
/// a letter or digit at both ends.
fn is_word(text: &str) -> bool {
    let is_end = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    let is_inner = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.');
    let bytes = text.as_bytes();
    is_end(bytes.first()) && is_end(bytes.last()) && bytes.iter().all(is_inner)
}

/// The response to an unsupported version, to be encoded in version 0.
pub(crate) fn unsupported() -> ApiVersionsResponse {
    let own = TABLE.iter().filter(|api| api.key == API_VERSIONS_KEY);
    ApiVersionsResponse::default()
        .with_error_code(ErrorCode::UnsupportedVersion.code())
        .with_api_keys(own.map(versions).collect())
}

pub(crate) fn respond(
    request: &ApiVersionsRequest,
    version: i16,
    published: &PublishedState,
    settings: &Settings,
) -> ApiVersionsResponse {
    if !is_valid(request, version) {
        return ApiVersionsResponse::default().with_error_code(ErrorCode::InvalidRequest.code());
    }
    let response =
        ApiVersionsResponse::default().with_api_keys(TABLE.iter().map(versions).collect());
    if version < 3 {
        return response;
    }

    let response = response.with_supported_features(supported(version, settings));
    // Until a node has caught up, its image is that of its last snapshot, whose levels may be
    // outdated. Like the Java controller, it then reports no finalized feature, and the epoch -1.
    if !published.is_current || published.image.features().metadata_version().is_none() {
        return response;
    }

    let kraft = Some((KRAFT_VERSION, published.kraft_version));
    let finalized = published.image.features().iter().chain(kraft);
    let finalized = finalized
        .filter(|(_, level)| *level > 0)
        .map(|(name, level)| {
            FinalizedFeatureKey::default()
                .with_name(StrBytes::from_string(name.to_owned()))
                .with_max_version_level(level)
                .with_min_version_level(level)
        });
    response
        .with_finalized_features(finalized.collect())
        .with_finalized_features_epoch(published.features_end.prev().0)
}

fn supported(version: i16, settings: &Settings) -> Vec<SupportedFeatureKey> {
    supported_features(settings.unstable_apis)
        .into_iter()
        .filter(|(_, min, _)| version >= ZERO_FEATURES_SINCE || *min > 0)
        .map(|(name, min, max)| {
            SupportedFeatureKey::default()
                .with_name(StrBytes::from_static_str(name))
                .with_min_version(min)
                .with_max_version(max)
        })
        .collect()
}

fn versions(api: &Api) -> ApiVersion {
    ApiVersion::default()
        .with_api_key(api.key)
        .with_min_version(api.served_min)
        .with_max_version(api.max)
}

#[cfg(test)]
mod tests {
    use kraftd_core::types::features::METADATA_VERSION;

    use super::*;

    #[test]
    fn unstable_levels_listed_only_with_unstable_apis() {
        for (unstable_apis, usable, listed) in [(false, 34, 33), (true, 33, 34)] {
            let settings = Settings {
                unstable_apis,
                supported_features: [(METADATA_VERSION.to_owned(), (7, usable))].into(),
                ..Settings::default()
            };
            assert_eq!(supported(3, &settings)[0].max_version, listed);
        }
    }
}

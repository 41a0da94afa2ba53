//! ControllerRegistration (KIP-919): the listeners and features of each controller.

pub use kafka_protocol::messages::ControllerRegistrationRequest as Registration;
use kafka_protocol::messages::ControllerRegistrationResponse;
use kafka_protocol::messages::controller_registration_request::{Feature, Listener};
use kafka_protocol::protocol::StrBytes;

use super::registration::{check_endpoints, check_node_id, endpoints_and_features};
use crate::controller::levels::metadata_version;
use crate::controller::{Decision, Reply, Settings, View, invalid_request};
use crate::records::{
    ControllerEndpoint, Endpoint, Record, RegisterControllerRecord, SupportedFeature,
};
use crate::types::{ApiError, ErrorCode, Uuid};

/// The request with which this controller registers itself. `incarnation` is new at every start.
#[must_use]
pub fn local_registration(
    settings: &Settings,
    incarnation: Uuid,
    listeners: Vec<ControllerEndpoint>,
) -> Registration {
    let to_listener = |endpoint: ControllerEndpoint| {
        Listener::default()
            .with_name(StrBytes::from_string(endpoint.name))
            .with_host(StrBytes::from_string(endpoint.host))
            .with_port(endpoint.port)
            .with_security_protocol(endpoint.security_protocol)
    };
    let to_feature = |(name, (min, max)): (&String, &(i16, i16))| {
        Feature::default()
            .with_name(StrBytes::from_string(name.clone()))
            .with_min_supported_version(*min)
            .with_max_supported_version(*max)
    };

    Registration::default()
        .with_controller_id(settings.node_id.0)
        .with_incarnation_id(incarnation)
        .with_listeners(listeners.into_iter().map(to_listener).collect())
        .with_features(settings.supported_features.iter().map(to_feature).collect())
}

/// Handles ControllerRegistration: writes the controller's registration, which replaces an earlier
/// one.
///
/// # Errors
/// UNSUPPORTED_VERSION below 3.7-IV0; INVALID_REQUEST for an invalid node id or listener.
pub(in crate::controller) fn decide(
    view: &View<'_>,
    request: &Registration,
) -> Result<Decision, ApiError> {
    if !metadata_version(view.image).controller_registration() {
        return Err(ApiError::new(
            ErrorCode::UnsupportedVersion,
            // The Java controller sends this generic message, and writes the reason only to its
            // log.
            "The version of API is not supported.",
        ));
    }

    check_node_id(request.controller_id).map_err(invalid_request)?;
    let (endpoints, features) = endpoints_and_features!(request);
    let record = RegisterControllerRecord {
        controller_id: request.controller_id,
        incarnation_id: request.incarnation_id,
        zk_migration_ready: false,
        end_points: check_endpoints(&endpoints).map_err(invalid_request)?,
        features,
        ..RegisterControllerRecord::default()
    };

    let reply = Reply::ControllerRegistration(ControllerRegistrationResponse::default());
    let records = vec![Record::RegisterController(record).at(0)];
    Ok(Decision::atomic(records, reply))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::Request;
    use crate::controller::tests::World;

    #[test]
    fn registration_is_written_with_listeners_and_features() {
        let mut world = World::at_level(33);
        world.settings.supported_features = [("group.version".to_owned(), (0, 1))].into();
        let listener = Endpoint {
            name: "CONTROLLER".to_owned(),
            host: "h".to_owned(),
            port: 9093,
            security_protocol: 1,
            ..Endpoint::default()
        };
        let request = local_registration(&world.settings, Uuid::from_u128(7), vec![listener]);
        let request = Request::ControllerRegistration(request);
        let decision = world.decide(0, request).unwrap();
        let json = decision.records[0].json()["data"].to_string();
        let endpoint = r#"{"name":"CONTROLLER","host":"h","port":9093,"securityProtocol":1}"#;
        assert!(
            json.contains(&format!(r#""endPoints":[{endpoint}]"#)),
            "{json}"
        );
        let feature = r#""name":"group.version","minSupportedVersion":0,"maxSupportedVersion":1"#;
        assert!(json.contains(feature), "{json}");
    }
}

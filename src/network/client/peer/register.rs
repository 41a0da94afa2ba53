//! Registering this controller with the active one (KIP-919), on a connection of its own.

use std::time::Duration;

use kraftd_core::controller::brokers::register_controller::Registration;
use kraftd_core::node::PeerAnswer;
use kraftd_core::raft::Peer;
use kraftd_core::types::ErrorCode;
use tokio::time::Instant;

use super::connection::{Connection, with_deadline};
use super::errors::{PeerError, wrong_api_error};
use super::protocol::FRAME_BYTES_MAX;
use super::shared::{PeerContext, PeerSettings};
use crate::wire::raft::client_requests::REGISTER_CONTROLLER;
use crate::wire::raft::client_responses::decode;

/// The time limit for connecting and for the response, which waits for the commit.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(8);

/// Connects, registers, and closes the connection.
pub(super) async fn register(
    shared: &PeerContext,
    to: &Peer,
    registration: &Registration,
) -> Result<ErrorCode, PeerError> {
    let settings = PeerSettings {
        request_timeout: REGISTRATION_TIMEOUT,
        ..shared.settings.clone()
    };
    let registered = async {
        let client_id = format!("controller-{}", settings.node_id);
        let address = (to.host.as_str(), to.port);
        let opened = Connection::open_as(
            client_id,
            &settings,
            &shared.resolver,
            address,
            FRAME_BYTES_MAX,
        );
        let mut connection = opened.await?;
        connection
            .send_message(REGISTER_CONTROLLER, registration)
            .await
    };

    let (version, body) = with_deadline(Instant::now() + REGISTRATION_TIMEOUT, registered).await?;
    let PeerAnswer::Registered(code, text) = decode(REGISTER_CONTROLLER, version, body)? else {
        return Err(wrong_api_error());
    };
    tracing::debug!(%code, text, "Received the response to the registration");
    Ok(code)
}

//! Executes requests: checks the frame, decodes and authorizes the request, then responds itself or
//! passes the request to the core.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages as m;
use kafka_protocol::messages::alter_client_quotas_request::EntryData;
use kafka_protocol::protocol::{Decodable, Encodable};
use kraftd_core::controller::configs::describe;
use kraftd_core::controller::security::authorize::{Audit, Operation, Resource};
use kraftd_core::controller::security::{acls, scram, tokens};
use kraftd_core::controller::{self, Context, Settings};
use kraftd_core::raft;
use kraftd_core::types::{ApiError, ErrorCode, Principal};

pub(crate) use self::fetches::Fetches;
use self::log_levels::LogLevels;
use self::responder::{Responder, reject_envelope};
use super::client::Peer;
use super::closing::{AuthenticationFailure, Closing, InvalidInput};
use super::connection::{Cost, Response, Service};
use super::core::{Core, Request};
use super::limits::budget::{Budget, FREE_BYTES, HeavyWork};
use super::links::Links;
use super::login;
use crate::wire::api_table::{self, Api};
use crate::wire::call::{Call, Local, RequestMeta};
use crate::wire::check::CheckedBody;
use crate::wire::envelope::{self, Forwarded, ParsedRequest};
use crate::wire::frame::{self, API_VERSIONS_KEY, HeaderStart};
use crate::wire::old_versions;

/// The decoded size from which an AlterPartition is [`HeavyWork::Bulk`]: over a thousand
/// partitions.
const BULK_BYTES: usize = 512 << 10;

mod api_versions;
mod describe_cluster;
mod fetches;
pub(super) mod log_levels;
mod permissions;
mod refused;
mod responder;
mod sasl;
mod submit;

/// The service of all listeners.
pub(crate) struct Dispatch {
    pub(crate) core: Arc<dyn Core>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) levels: LogLevels,
    pub(crate) budget: Budget,
    pub(crate) fetches: Fetches,
    pub(crate) links: Links,
}

/// A checked frame.
pub(crate) enum CheckedFrame {
    Request(ParsedRequest),
    /// A SASL token without a header.
    Token(Bytes),
    /// An ApiVersions request of an unsupported version: only the start of its header is known.
    UnsupportedVersion(&'static Api, HeaderStart),
}

/// The API of a request. ApiVersions has a response in every version.
fn served_api(header: HeaderStart) -> Result<&'static Api, Closing> {
    let api_key = header.api_key;
    let version = header.version;
    let api = api_table::find(api_key).ok_or(InvalidInput::UnsupportedApi { api_key, version })?;

    if !api.serves(version) && api_key != API_VERSIONS_KEY {
        return Err(Closing::InvalidInput(InvalidInput::UnsupportedVersion {
            api: api.name,
            version,
            min: api.served_min,
            max: api.max,
        }));
    }
    Ok(api)
}

impl Service for Dispatch {
    type Request = CheckedFrame;

    fn admit(&self, peer: &Peer, mut header: &[u8]) -> Result<(), Closing> {
        let header = HeaderStart::parse(&mut header).map_err(InvalidInput::HeaderStart)?;
        if let Some(login) = &peer.login {
            login.admit(header.api_key)?;
        }
        served_api(header).map(|_| ())
    }

    fn check(&self, peer: &Peer, mut body: Bytes) -> Result<(Cost, CheckedFrame), Closing> {
        let mut cost = Cost {
            bytes: body.len(),
            // Until a client has logged in, each response decides whether the next one is accepted.
            blocks_next: peer.is_logging_in(),
            work: None,
            is_bulk: false,
        };
        if peer.awaits_raw_token() {
            return Ok((cost, CheckedFrame::Token(body)));
        }

        let header = HeaderStart::parse(&mut body).map_err(InvalidInput::HeaderStart)?;
        let api = served_api(header)?;
        let version = header.version;
        let correlation_id = header.correlation_id;
        if !api.serves(version) {
            return Ok((cost, CheckedFrame::UnsupportedVersion(api, header)));
        }

        let client_id =
            frame::parse_header_rest(&mut body, api.is_flexible(version)).map_err(|fault| {
                InvalidInput::Header {
                    api: api.name,
                    fault,
                }
            })?;
        let checked = api.check(&body, version);
        let checked = checked.map_err(|reason| InvalidInput::MalformedBody {
            api: api.name,
            version,
            reason,
        })?;
        let mut decoded = checked.as_ref().map_or(0, |body| body.size().decoded_bytes);
        if api.is_envelope() {
            decoded += envelope::inner_bytes(&body);
        }

        // The requests that are allowed before authentication have no long lists.
        if peer.must_log_in() && 2 * decoded > FREE_BYTES {
            return Err(AuthenticationFailure::TooManyItems { api: api.name }.into());
        }

        // The response may repeat each item.
        cost.bytes += 2 * decoded;
        cost.blocks_next |= api.blocks_next;
        cost.is_bulk = decoded >= BULK_BYTES && api.name == "AlterPartition";
        if api.describes {
            cost.work = Some(HeavyWork::Describe);
        } else if cost.bytes > FREE_BYTES {
            cost.work = Some(HeavyWork::Decode);
        }

        let request = ParsedRequest {
            api,
            version,
            correlation_id,
            client_id,
            body,
            checked,
        };
        Ok((cost, CheckedFrame::Request(request)))
    }

    async fn start(&self, peer: &mut Peer, frame: CheckedFrame) -> Result<Response, Closing> {
        let request = match frame {
            CheckedFrame::Request(request) => request,
            CheckedFrame::Token(token) => return sasl::raw_token(peer, token).await,
            CheckedFrame::UnsupportedVersion(api, header) => {
                let responder = Responder::new(api, header.version, header.correlation_id, None);
                let response = api_versions::unsupported();
                let response = responder.respond_with(|out| response.encode(out, 0));
                return Ok(Response::Ready(response));
            }
        };

        // Java's clients send an empty client id while they authenticate.
        peer.client.client_id = request.client_id.clone().filter(|id| !id.is_empty());
        peer.fetches_as_observer = false;
        let api = request.api;
        let version = request.version;
        let meta = self.meta(peer, &request, peer.principal.clone(), peer.address.ip());
        let decoded = decode(request, None, &meta);
        let (responder, call) = decoded.map_err(|reason| InvalidInput::UndecodableBody {
            api: api.name,
            version,
            reason,
        })?;

        if let Some(login) = peer.login.as_ref().filter(|login| login.in_exchange())
            && api.key != login::SASL_AUTHENTICATE_API_KEY
        {
            return Ok(sasl::refuse_during_exchange(login, &responder));
        }
        if let Err(error) = permissions::check(api, &meta, || self.core.published()) {
            return Ok(Response::Ready(responder.reject(&error)));
        }

        if let (Call::Core(request), None) = (&call, &peer.link) {
            peer.link = self.links.open(&self.core, request);
            peer.record_credentials();
        }
        if let Call::Local(Local::DescribeCluster(request)) = &call {
            describe_cluster::await_election(request, &meta, &*self.core).await;
        }

        match call {
            Call::Local(Local::Envelope(envelope)) => {
                match self.open(peer, responder.correlation_id, envelope) {
                    Ok((responder, meta, call)) => Ok(self.execute(responder, &meta, call).await),
                    Err(rejection) => Ok(Response::Ready(rejection)),
                }
            }
            Call::Local(Local::SaslHandshake(request)) => {
                Ok(sasl::handshake(peer, &responder, &request))
            }
            Call::Local(Local::SaslAuthenticate(request)) => {
                Ok(sasl::authenticate(peer, &responder, &request).await)
            }
            Call::Local(local) => Ok(Response::Ready(
                self.respond(peer, &responder, &meta, local),
            )),
            Call::Core(request) if let Some(replica) = fetches::sender(&request) => {
                let started = self
                    .fetches
                    .start(&self.core, peer, responder, &meta, replica, request);
                Ok(started.await)
            }
            call => Ok(self.execute(responder, &meta, call).await),
        }
    }
}

/// Adds the requester's context to an AddRaftVoter or RemoveRaftVoter. These are the only
/// administrative requests that raft executes.
fn with_origin(mut request: Box<Request>, context: &Context) -> Box<Request> {
    if let Request::Raft {
        listener,
        request: change @ (raft::Request::AddVoter(_) | raft::Request::RemoveVoter(_)),
    } = &*request
    {
        *request = Request::VoterChange {
            listener: Arc::clone(listener),
            context: Box::new(context.clone()),
            request: change.clone(),
        };
    }
    request
}

/// Decodes a request. One with too many items keeps only the first item of each list, which its
/// rejection names.
fn decode(
    request: ParsedRequest,
    envelope: Option<i32>,
    meta: &RequestMeta<'_>,
) -> anyhow::Result<(Responder, Call)> {
    let api = request.api;
    let version = request.version;
    let mut responder = Responder::new(api, version, request.correlation_id, envelope);
    let call = match request.checked {
        Some(body) => {
            let body = old_versions::upgrade_request(api, version, body)?;
            responder.body = body.clone();
            (api.decode)(body, meta)?
        }
        None => {
            let body = first_items(api, &request.body, version)?;
            responder.body = old_versions::upgrade_request(api, version, body)?;
            Call::TooManyItems
        }
    };
    Ok((responder, call))
}

/// Reduces a request with too many items to the first item of each list, for its rejection. Java's
/// clients report the other items as missing in the response. For the two APIs below they would
/// wait forever instead, so those requests are changed further.
fn first_items(api: &Api, body: &[u8], version: i16) -> anyhow::Result<CheckedBody> {
    let check = |body: Bytes| api.shape.check_body(&body, version, usize::MAX);
    let first = check(api.shape.first_items(body, version)?.into())?;
    let mut out = BytesMut::new();
    match api.name {
        // The client fails on an entity that it did not send.
        "AlterClientQuotas" => {
            let body = &mut first.into_bytes();
            let mut request = m::AlterClientQuotasRequest::decode(body, version)?;
            request.entries.push(EntryData::default());
            request.encode(&mut out, version)?;
        }
        // The client uses the error of the whole request only if no partition is named.
        "AlterPartitionReassignments" => {
            m::AlterPartitionReassignmentsRequest::default().encode(&mut out, version)?;
        }
        _ => return Ok(first),
    }
    Ok(check(out.freeze())?)
}

impl Dispatch {
    fn meta(
        &self,
        peer: &Peer,
        request: &ParsedRequest,
        principal: Principal,
        client_address: IpAddr,
    ) -> RequestMeta<'_> {
        RequestMeta {
            settings: &self.settings,
            key: request.api.key,
            version: request.api.codec_version(request.version),
            listener: Arc::clone(&peer.listener),
            context: Context {
                principal,
                client_address: Some(client_address),
                client_id: request.client_id.clone().unwrap_or_default(),
                listener: peer.listener.to_string(),
                protocol: peer.protocol,
                forwarded: false,
                api_name: request.api.name,
            },
        }
    }

    /// Decodes and authorizes the request in an envelope, or returns the response that rejects it.
    fn open(
        &self,
        peer: &Peer,
        correlation_id: i32,
        envelope: m::EnvelopeRequest,
    ) -> Result<(Responder, RequestMeta<'_>, Call), Bytes> {
        let forwarded = envelope::open(envelope).map_err(|code| {
            tracing::debug!("rejected an envelope from {}: {code}", peer.address);
            reject_envelope(correlation_id, code)
        })?;
        let Forwarded {
            principal,
            address,
            request,
        } = forwarded;

        let api = request.api;
        let mut meta = self.meta(peer, &request, principal, address);
        meta.context.forwarded = true;
        let decoded = decode(request, Some(correlation_id), &meta);
        let (responder, call) = decoded.map_err(|error| {
            let name = api.name;
            let broker = peer.address;
            tracing::debug!("invalid {name} of {address} forwarded by {broker}: {error}");
            reject_envelope(correlation_id, ErrorCode::UnsupportedVersion)
        })?;

        permissions::check(api, &meta, || self.core.published())
            .map_err(|error| responder.reject(&error))?;
        Ok((responder, meta, call))
    }

    /// Executes an authorized request that the listener cannot answer itself.
    async fn execute(
        &self,
        mut responder: Responder,
        meta: &RequestMeta<'_>,
        call: Call,
    ) -> Response {
        let mut request = match call {
            Call::Core(request) => request,
            Call::Answered(body) => {
                return Response::Ready(responder.respond_with(|out| {
                    out.put(body);
                    Ok(())
                }));
            }
            Call::TooManyItems => {
                let items_max = responder.api.items_max;
                let text = format!("More than {items_max} items in one request.");
                let error = ApiError::new(ErrorCode::PolicyViolation, text);
                return Response::Ready(responder.reject(&error));
            }
            // Only an envelope could bring a local request here, and none of them is forwardable.
            Call::Local(_) => {
                return Response::Ready(responder.reject(&ErrorCode::InvalidRequest.into()));
            }
        };

        // Every controller, leader or not, changes its own log levels.
        if let Request::Controller {
            request: controller::Request::IncrementalAlterConfigs(alter),
            ..
        } = &mut *request
        {
            let is_allowed = || {
                let published = self.core.published();
                let action = (Operation::ClusterAction, Resource::Cluster);
                permissions::allows(action, meta, &published, Audit::AllowedAndDenied)
            };
            match self.levels.take(meta, alter, is_allowed) {
                Err(error) => return Response::Ready(responder.reject(&error)),
                Ok(altered) => responder.loggers = altered.responses,
            }
            if alter.resources.is_empty() && !responder.loggers.is_empty() {
                let response = m::IncrementalAlterConfigsResponse::default()
                    .with_responses(std::mem::take(&mut responder.loggers));
                return Response::Ready(responder.respond(&response));
            }
        }

        responder.sender = refused::Sender::of(meta, &request);
        let request = with_origin(request, &meta.context);
        submit::submit(&self.core, &self.budget, responder, request).await
    }

    /// Responds to a request that does not need the core.
    fn respond(
        &self,
        peer: &mut Peer,
        responder: &Responder,
        meta: &RequestMeta<'_>,
        local: Local,
    ) -> Bytes {
        let published = self.core.published();
        let image = &published.image;
        let settings = &*self.settings;

        match local {
            Local::ApiVersions(request) => {
                let version = meta.version;
                let response = api_versions::respond(&request, version, &published, settings);
                if response.error_code == 0 {
                    if version >= 3 {
                        let name = request.client_software_name.to_string();
                        let release = request.client_software_version.to_string();
                        peer.client.software = Some((name, release));
                    }
                    if let Some(login) = &mut peer.login {
                        login.versions_answered();
                    }
                }
                responder.respond(&response)
            }
            Local::DescribeAcls(request) => {
                responder.respond_or_reject(acls::describe(image, settings, &request))
            }
            Local::DescribeCluster(request) => {
                responder.respond_or_reject(describe_cluster::respond(&request, meta, &published))
            }
            Local::DescribeConfigs(request) => {
                let levels = self.levels.current();
                let requester = meta.requester();
                let response = describe::describe(image, settings, &levels, requester, &request);
                if let Ok(described) = &response {
                    refused::check_described(&meta.context, described);
                }
                responder.respond_or_reject(response)
            }
            Local::DescribeDelegationToken(request) => {
                let version = meta.version;
                let context = &meta.context;
                let allows = |operation, resource: Resource<'_>| {
                    let action = (operation, resource);
                    permissions::allows(action, meta, &published, Audit::AllowedAndDenied)
                };
                let tokens = tokens::describe(image, settings, version, context, &request, allows);
                responder.respond_or_reject(tokens)
            }
            Local::DescribeUserScramCredentials(request) => {
                responder.respond_or_reject(scram::describe(image, &request))
            }
            // `start` handles these.
            Local::Envelope(_) | Local::SaslHandshake(_) | Local::SaslAuthenticate(_) => {
                responder.reject(&ErrorCode::InvalidRequest.into())
            }
        }
    }
}

#[cfg(test)]
pub(super) mod tests;

//! A decoded request, and who sent it.

use std::sync::Arc;

use bytes::BytesMut;
use kafka_protocol::messages as m;
use kafka_protocol::protocol::Encodable;
use kraftd_core::controller::security::authorize::Requester;
use kraftd_core::controller::{self, Settings};
use kraftd_core::node::Request;
use kraftd_core::raft;

/// The metadata of a request, from its header and its connection.
#[derive(Debug)]
pub(crate) struct RequestMeta<'a> {
    /// The settings of this node.
    pub(crate) settings: &'a Settings,
    pub(crate) key: i16,
    pub(crate) version: i16,
    /// The listener of the connection, also for forwarded requests.
    pub(crate) listener: Arc<str>,
    pub(crate) context: controller::Context,
}

impl RequestMeta<'_> {
    pub(crate) fn requester(&self) -> Requester<'_> {
        Requester::of(&self.context)
    }
}

/// A request that the listener answers without the core.
#[derive(Debug)]
pub(crate) enum Local {
    ApiVersions(m::ApiVersionsRequest),
    DescribeAcls(m::DescribeAclsRequest),
    DescribeCluster(m::DescribeClusterRequest),
    DescribeConfigs(m::DescribeConfigsRequest),
    DescribeDelegationToken(m::DescribeDelegationTokenRequest),
    DescribeUserScramCredentials(m::DescribeUserScramCredentialsRequest),
    Envelope(m::EnvelopeRequest),
    SaslAuthenticate(m::SaslAuthenticateRequest),
    SaslHandshake(m::SaslHandshakeRequest),
}

/// A decoded request.
#[derive(Debug)]
pub(crate) enum Call {
    Local(Local),
    Core(Box<Request>),
    /// The request has a response already: its encoded body.
    Answered(BytesMut),
    /// The request has too many items, so it was not decoded.
    TooManyItems,
}

impl Call {
    /// A raft request, or the response to one that does not name the metadata partition.
    pub(crate) fn raft<R: Encodable>(
        decoded: Result<raft::Request, R>,
        meta: &RequestMeta<'_>,
    ) -> anyhow::Result<Self> {
        match decoded {
            Ok(request) => Ok(Self::quorum(request, meta)),
            Err(response) => {
                let mut body = BytesMut::new();
                response.encode(&mut body, meta.version)?;
                Ok(Self::Answered(body))
            }
        }
    }

    pub(crate) fn quorum(request: raft::Request, meta: &RequestMeta<'_>) -> Self {
        Self::Core(Box::new(Request::Raft {
            listener: Arc::clone(&meta.listener),
            request,
        }))
    }

    /// A request for the active controller.
    pub(crate) fn controller(request: controller::Request, meta: &RequestMeta<'_>) -> Self {
        Self::Core(Box::new(Request::Controller {
            version: meta.version,
            context: Box::new(meta.context.clone()),
            request,
        }))
    }
}

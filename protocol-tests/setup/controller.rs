//! A running controller: formatted in its own directory, started, and killed at the end.

use std::net::TcpStream;

use bytes::Bytes;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    CreateAclsRequest, DefaultPrincipalData, EnvelopeRequest, IncrementalAlterConfigsRequest,
    RequestHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable, Request};
use kraftd_harness::process::Server;

use super::node::{CLUSTER, Node};
use super::program::{kraftd, serve};
use super::requests::{call, exchange, response_body};

pub(crate) const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

pub(crate) struct Kraftd {
    pub(crate) server: Server,
    /// Removed after the end of the process.
    pub(crate) node: Node,
}

impl Kraftd {
    /// Starts node 1 as the only voter of a dynamic quorum and waits until it is active. `more` are
    /// additional lines of the configuration.
    pub(crate) fn start(more: &[&str]) -> Self {
        Self::start_as(&[], more)
    }

    /// Like [`Self::start`], with additional arguments for `format`.
    pub(crate) fn start_as(format: &[&str], more: &[&str]) -> Self {
        let node = Node::new();
        node.configure(&more.join("\n"));
        let format = [&["--standalone"], format].concat();
        node.format(CLUSTER, &format).assert(0, "");
        Self::start_until(node, "active controller in epoch")
    }

    /// Starts a formatted node and waits until it logs this text.
    #[track_caller]
    pub(crate) fn start_until(node: Node, text: &str) -> Self {
        let server = serve(&mut kraftd(&[&node.config]));
        server.output.await_line(text);
        Self { server, node }
    }

    pub(crate) fn stop(self) -> Node {
        self.server.stop_with_log();
        self.node
    }

    /// Waits until kraftd logs a line with this text.
    #[track_caller]
    pub(crate) fn await_line(&self, text: &str) {
        self.server.output.await_line(text);
    }

    pub(crate) fn connect(&self) -> TcpStream {
        TcpStream::connect(("localhost", self.node.port)).unwrap()
    }

    /// Sends one request on a new connection.
    pub(crate) fn call<R: Request>(&self, version: i16, request: &R) -> R::Response {
        call(self.connect(), version, request).expect("a response")
    }

    /// Like [`Self::call`] with bodies as bytes; `None` if kraftd closes the connection.
    pub(crate) fn call_key(&self, key: i16, version: i16, body: &[u8]) -> Option<Bytes> {
        exchange(self.connect(), key, version, body)
    }

    /// Sends a request as a broker does for a client at 10.0.0.7.
    pub(crate) fn forward<R: Request>(&self, user: &str, version: i16, request: &R) -> R::Response {
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version);
        let mut data = Vec::new();
        let header_version = R::header_version(version);
        header.encode(&mut data, header_version).unwrap();
        request.encode(&mut data, version).unwrap();

        let mut principal = vec![0, 0];
        let fields = DefaultPrincipalData::default()
            .with_type("User".into())
            .with_name(user.to_owned().into());
        fields.encode(&mut principal, 0).unwrap();

        let envelope = EnvelopeRequest::default()
            .with_request_data(data.clone().into())
            .with_request_principal(Some(principal.into()))
            .with_client_host_address(Bytes::from_static(&[10, 0, 0, 7]));
        let response = self.call(0, &envelope);
        assert_eq!(response.error_code, 0);

        let mut body = response_body(&data, response.response_data.unwrap());
        R::Response::decode(&mut body, version).unwrap()
    }

    /// Allows an operation on a resource, given as its type and name.
    pub(crate) fn allow(&self, principal: &'static str, operation: i8, on: (i8, &'static str)) {
        let acl = AclCreation::default()
            .with_resource_type(on.0)
            .with_resource_name(on.1.into())
            .with_resource_pattern_type(3)
            .with_principal(principal.into())
            .with_host("*".into())
            .with_operation(operation)
            .with_permission_type(3);
        let request = CreateAclsRequest::default().with_creations(vec![acl]);
        assert_eq!(self.call(3, &request).results[0].error_code, 0);
    }

    /// Commits a dynamic configuration of a node; of all nodes with an empty name.
    pub(crate) fn set(&self, node: &'static str, key: &'static str, value: impl ToString) {
        let config = AlterableConfig::default()
            .with_name(key.into())
            .with_value(Some(value.to_string().into()));
        let resource = AlterConfigsResource::default()
            .with_resource_type(4)
            .with_resource_name(node.into())
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        assert_eq!(self.call(1, &request).responses[0].error_code, 0);
    }
}

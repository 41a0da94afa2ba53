//! The client of `/readyz` and `/livez`.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::Context as _;
use kraftd_config::HostPort;
use kraftd_security::auth::oauth::{HttpUrl, Trust};
use kraftd_security::transport::http::{Call, Client, load_tls};
use serde_json::Value;

use super::settings::Address;

/// The timeout for the connection, and again for the response.
const TIMEOUT: Duration = Duration::from_secs(3);

/// A request to a health check.
pub struct Probe {
    url: HttpUrl,
    client: Client,
}

impl Probe {
    /// Prepares the request. `listener` has the form of `kraftd.http.listener`; `settings` has the
    /// `ssl.*` configs.
    pub fn new(
        listener: &str,
        path: &str,
        settings: BTreeMap<String, String>,
    ) -> anyhow::Result<Self> {
        let address = Address::parse(listener)
            .with_context(|| format!("'{listener}' is not [http://|https://]HOST:PORT"))?;
        let HostPort { host, port } = reachable(address.host_port);
        let url = HttpUrl {
            is_tls: address.is_https,
            host,
            port,
            target: path.to_owned(),
        };
        let client = Client {
            tls: load_tls(&url, &Trust(settings))?,
            connect_timeout: TIMEOUT,
            read_timeout: TIMEOUT,
        };
        Ok(Self { url, client })
    }

    /// Where a probe of `listener` connects, and whether with TLS.
    #[must_use]
    pub fn address(listener: &str) -> Option<(HostPort, bool)> {
        let address = Address::parse(listener)?;
        Some((reachable(address.host_port), address.is_https))
    }

    /// Sends the request, and returns the JSON document of the response.
    pub fn send(&self) -> anyhow::Result<Value> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let response = runtime.block_on(self.client.send(&self.url, Call::default()));
        // Does not wait for a name lookup that timed out.
        runtime.shutdown_background();

        let response = response?;
        let url = &self.url;
        let status = response.status;
        let body = serde_json::from_slice::<Value>(&response.body).ok();
        body.filter(|body| body.get("reason").is_some())
            .with_context(|| format!("{url}: the response ({status}) is not a health check"))
    }
}

/// The address to connect to: loopback if the listener binds every address.
fn reachable(listener: HostPort) -> HostPort {
    match listener.host().address() {
        _ if !listener.host().is_wildcard() => listener,
        Some(IpAddr::V6(_)) => HostPort::new("::1", listener.port),
        _ => HostPort::new("127.0.0.1", listener.port),
    }
}

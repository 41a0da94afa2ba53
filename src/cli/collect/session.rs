//! The brokers as the source of a command that cannot get the metadata log.

use kraftd_common::Failure;
use kraftd_diagnosis::facts::voter::Answer;

use crate::cli::network::Network;
use crate::cli::remote::Remote;
use crate::inspection::clients::client_view::{ClientView, Depth};
use crate::runtime::Client;

/// A client of the brokers, with the metadata that they have reported. A command that retries keeps
/// its session, which remembers the queries that got no response.
pub(in crate::cli) struct BrokerSession {
    pub(in crate::cli) view: ClientView,
    pub(in crate::cli) network: Network,
    /// Renews the credentials as long as the session lasts.
    _client: Client,
}

impl BrokerSession {
    /// Opens a session; `None` unless a broker of `--bootstrap-server` has responded.
    pub(in crate::cli) fn open(remote: &Remote) -> Result<Option<Self>, Failure> {
        let Some(brokers) = remote.brokers()? else {
            return Ok(None);
        };

        let mut client = remote.broker_client()?;
        let network = Network::new()?;
        network.start(&mut client, remote.broker_timeout)?;

        // The broker that has just responded comes first.
        let mut addresses = vec![brokers.entrance.clone()];
        let all = brokers.addresses.values();
        addresses.extend(all.filter(|other| **other != brokers.entrance).cloned());
        let cluster_id = brokers.cluster_id.clone();
        let view = ClientView::new(client.settings.clone(), addresses, cluster_id);

        Ok(Some(Self {
            view,
            network,
            _client: client,
        }))
    }

    pub(in crate::cli) fn renew(&mut self) -> Result<(), Failure> {
        self.network.block_on(self.view.renew(Depth::All))
    }

    /// Sends DescribeQuorum through a broker, and returns the leader's response.
    pub(in crate::cli) fn report(&mut self) -> Option<Answer> {
        self.network.block_on(self.view.report())
    }
}

//! The brokers as the source of a command that cannot get the metadata log.

use kraftd_core::types::Failure;
use kraftd_diagnosis::facts::voter::Answer;

use super::network::Network;
use super::remote::RemoteArgs;
use crate::observer::clients::client_view::{ClientView, Depth};
use crate::runtime::Client;

/// A command that repeats its question keeps the session, which knows the unanswered queries.
pub(super) struct BrokerSession {
    pub(super) view: ClientView,
    pub(super) network: Network,
    /// Renews the login.
    _client: Client,
}

impl BrokerSession {
    /// `None` unless a broker of `--bootstrap-server` has responded.
    pub(super) fn open(remote: &RemoteArgs) -> Result<Option<Self>, Failure> {
        let Some(brokers) = remote.brokers()? else {
            return Ok(None);
        };
        let (mut client, network) = (remote.broker_client()?, Network::new()?);
        network.start(&mut client, None)?;
        let others = brokers
            .addresses
            .values()
            .filter(|address| **address != brokers.entrance);
        let addresses = [&brokers.entrance]
            .into_iter()
            .chain(others)
            .cloned()
            .collect();
        let mut view = ClientView::new(
            client.settings.clone(),
            addresses,
            brokers.cluster_id.clone(),
        );
        view.min_isr = brokers.min_isr;
        Ok(Some(Self {
            view,
            network,
            _client: client,
        }))
    }

    /// Opens a session, and reads everything once.
    pub(super) fn read(remote: &RemoteArgs) -> Result<Option<ClientView>, Failure> {
        let read = |mut session: Self| session.renew().map(|()| session.view);
        Self::open(remote)?.map(read).transpose()
    }

    pub(super) fn renew(&mut self) -> Result<(), Failure> {
        self.network.block_on(self.view.renew(Depth::All))
    }

    /// A new report of the quorum's leader.
    pub(super) fn report(&mut self) -> Option<Answer> {
        self.network.block_on(self.view.report())
    }
}

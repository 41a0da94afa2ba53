//! Calls kraftd's query as its commands do.

use std::path::Path;
use std::time::Duration;

use kafka_protocol::messages::MetadataRequest;
use kraftd::runtime::{Client, ClientConfig, ClientOptions};
use kraftd_config::HostPort;
use kraftd_config::client::{BootstrapAddresses, PeerKind};
use kraftd_core::types::log_end::{LogEnds, QueriedPartition};
use kraftd_core::types::{NodeId, PartitionId};
use kraftd_network::client::brokers::{BrokerClient, Recipient};
use kraftd_network::client::peer::PeerSettings;

use crate::harness::{CLUSTER_ID, call, connect, until};

/// For every wait, on a machine that is busy with other tests.
pub(super) const TIMEOUT: Duration = Duration::from_secs(120);

/// Runs `work` with the settings of a client's file, and the address of `port`.
pub(super) fn with_client<T>(
    file: Option<&Path>,
    port: u16,
    work: impl AsyncFnOnce(&PeerSettings, &HostPort) -> T,
) -> T {
    let address = format!("localhost:{port}");
    let options = ClientOptions {
        file,
        servers: Some(BootstrapAddresses {
            text: &address,
            peers: PeerKind::Brokers,
            origin: None,
        }),
        ..ClientOptions::default()
    };
    let client = ClientConfig::read(&options).and_then(Client::load);
    let mut client = client.expect("a valid file");
    client.settings.request_timeout = TIMEOUT;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime
        .expect("a runtime")
        .block_on(work(&client.settings, &client.servers[0]))
}

/// Expects `broker` at `port`.
pub(super) fn query(
    file: Option<&Path>,
    (broker, port): (i32, u16),
    partitions: &[QueriedPartition],
) -> LogEnds {
    with_client(file, port, async |settings, address| {
        let to = Recipient {
            broker: NodeId(broker),
            address: address.clone(),
        };
        let client = BrokerClient::new(settings.clone(), CLUSTER_ID);
        client.query(&to, partitions).await
    })
}

/// Waits until the broker knows `count` partitions with this leader, and answers for them. Returns
/// them by name.
#[track_caller]
pub(super) fn until_led(port: u16, leader: i32, count: usize) -> Vec<QueriedPartition> {
    let (request, mut all) = (MetadataRequest::default().with_topics(None), Vec::new());
    until(&format!("answers with leader {leader}"), TIMEOUT, || {
        all.clear();
        let response = connect(port, None).and_then(|mut it| call(&mut it, 12, &request));
        for topic in response.iter().flat_map(|it| &it.topics) {
            let led = topic
                .partitions
                .iter()
                .filter(|it| it.leader_id.0 == leader);
            all.extend(led.map(|it| QueriedPartition {
                topic: topic.name.as_ref().expect("a name").as_str().into(),
                topic_id: topic.topic_id,
                index: PartitionId(it.partition_index),
                leader_epoch: it.leader_epoch,
                questions: Some(Box::default()),
            }));
        }
        let mut brokers = response.iter().flat_map(|found| &found.brokers);
        let own = brokers.find(|broker| broker.port == i32::from(port));
        own.filter(|_| all.len() == count).is_some_and(|own| {
            let ends = query(None, (own.node_id.0, port), &all);
            ends.is_ok_and(|ends| ends.iter().all(Result::is_ok))
        })
    });
    all.sort_by_key(|it| (it.topic.clone(), it.index));
    all
}

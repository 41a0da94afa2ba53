//! Queries for log ends: the recorded traffic of Java brokers, and brokers that misbehave.

use std::collections::BTreeMap;

use kafka_protocol::protocol::Decodable as _;
use kraftd_core::types::PartitionId;
use kraftd_core::types::cleanup::Cleanup;
use kraftd_core::types::log_end::{LogEnds, NoLogEnd, QueriedPartition, QueryFailure, Questions};

use super::*;
use crate::client::brokers::{BrokerClient, Recipient};
use kraftd_config::HostPort;
use kraftd_test_support::hex;

pub(super) const BROKER: [(i16, i16, i16); 3] = [(1, 4, 17), (2, 1, 9), (18, 0, 5)];

impl Server {
    async fn query_of(
        &self,
        broker: i32,
        settings: PeerSettings,
        partitions: &[QueriedPartition],
    ) -> LogEnds {
        let (host, port) = (self.peer().host, self.address.port());
        let to = Recipient {
            broker: NodeId(broker),
            address: HostPort { host, port },
        };
        let client = BrokerClient::new(settings, "cluster");
        client.query(&to, partitions).await
    }

    async fn query(&self, settings: PeerSettings, partitions: &[QueriedPartition]) -> LogEnds {
        self.query_of(1, settings, partitions).await
    }
}

impl Serving {
    /// The two ApiVersions with which a connection to a broker begins.
    pub(super) async fn greet(&mut self) {
        self.versions(&BROKER).await;
        let (header, _) = self.request().await;
        self.reply(header.correlation_id, false, &[0, 0, 1, 0, 0, 0, 0, 0])
            .await;
    }
}

pub(super) fn partitions(count: i32) -> Vec<QueriedPartition> {
    Vec::from_iter((0..count).map(|index| QueriedPartition {
        topic: "orders".into(),
        topic_id: Uuid::from_u128(7),
        index: PartitionId(index),
        leader_epoch: 3,
        questions: None,
    }))
}

/// A line of the fixture has the topic, its id, the leader epoch, the settings and the result.
fn recorded_partition(fields: &[&str]) -> QueriedPartition {
    let mut settings = fields[3].split(' ').filter_map(|line| line.split_once('='));
    let settings = BTreeMap::from_iter(&mut settings);
    QueriedPartition {
        topic: fields[0].into(),
        topic_id: fields[1].parse().unwrap(),
        index: PartitionId(0),
        leader_epoch: fields[2].parse().unwrap(),
        questions: Some(Box::new(Questions {
            epochs: vec![0, 1],
            wants_first_retained: true,
            wants_size: true,
            batch_offsets: vec![0, 25, 60],
            cleanup: Cleanup::of_topic(|key| settings.get(key).copied()),
        })),
    }
}

#[tokio::test]
async fn recorded_brokers_report_what_their_files_had() {
    for release in ["3.9.2", "4.4.0"] {
        let root = env!("CARGO_MANIFEST_DIR");
        let text = std::fs::read_to_string(format!("{root}/../../fixtures/{release}/log-ends.tsv"));
        for scenario in text.unwrap().split("\n#") {
            let lines = |kind| scenario.lines().filter_map(move |it| it.strip_prefix(kind));
            let logs = Vec::from_iter(lines("log\t").map(|it| Vec::from_iter(it.split('\t'))));
            let partitions = Vec::from_iter(logs.iter().map(|fields| recorded_partition(fields)));
            let broker = lines("broker\t").next().unwrap().parse().unwrap();
            let server = Server::new().await;
            let replayed = replay(&server, lines(">\t").zip(lines("<\t")));
            let (ends, ()) =
                tokio::join!(server.query_of(broker, settings(), &partitions), replayed);
            let found = match ends {
                Ok(ends) => Vec::from_iter(ends.iter().map(|end| format!("{end:?}"))),
                Err(why) => vec![why.to_string(); logs.len()],
            };
            assert_eq!(found, Vec::from_iter(logs.iter().map(|fields| fields[4])));
        }
    }
}

async fn replay(server: &Server, exchanges: impl Iterator<Item = (&str, &str)>) {
    let mut serving = server.accept().await;
    for (request, response) in exchanges {
        let [mut request, response] = [request, response].map(|it| Bytes::from(hex(it)));
        let recorded = HeaderStart::parse(&mut request).unwrap();
        let (header, rest) = serving.request().await;
        assert_eq!(
            (header.api_key, header.version),
            (recorded.api_key, recorded.version)
        );
        // ApiVersions names the release of kraftd, and ListOffsets can have the present time.
        let is_equal = match header.api_key {
            18 => true,
            2 => rest.len() == request.len(),
            _ => rest == request,
        };
        assert!(is_equal, "record it again");
        if header.api_key == 1 {
            let fetched =
                m::FetchResponse::decode(&mut response.slice(5..), header.version).unwrap();
            // Only a Fetch for one batch gets messages.
            let partitions = fetched.responses.iter().flat_map(|it| &it.partitions);
            let mut records = partitions.clone().flat_map(|it| &it.records);
            assert!(partitions.count() == 1 || records.all(Bytes::is_empty));
            assert_eq!(fetched.session_id, 0);
        }
        serving
            .reply(header.correlation_id, false, &response[4..])
            .await;
    }
}

#[tokio::test]
async fn omitted_partitions_are_unavailable_in_each_batch() {
    let (server, partitions) = (Server::new().await, partitions(4_001));
    let broker = async {
        let mut serving = server.accept().await;
        serving.greet().await;
        for _ in 0..6 {
            let (header, _) = serving.request().await;
            serving
                .reply(header.correlation_id, true, &[0, 0, 0, 0, 1, 0])
                .await;
        }
    };
    let (ends, ()) = tokio::join!(server.query(settings(), &partitions), broker);
    assert_eq!(ends, Ok(vec![Err(NoLogEnd::Unavailable); 4_001]));
}

#[tokio::test]
async fn nonsense_and_silence_are_failures() {
    let (server, partitions) = (Server::new().await, partitions(1));
    let huge_count = [0, 0, 0, 13, 0, 0, 0, 2, 0, 0, 0, 0, 0, 255, 255, 255, 127];
    for (bytes, words) in [
        (&[0, 32, 0, 0][..], "too large"),
        (&[0, 0, 0, 4, 0, 0, 0, 9], "without a request"),
        (&huge_count, "Topics"),
    ] {
        let broker = async {
            let mut serving = server.accept().await;
            serving.greet().await;
            serving.request().await;
            serving.write(bytes).await;
        };
        let (ends, ()) = tokio::join!(server.query(settings(), &partitions), broker);
        assert!(
            matches!(&ends, Err(QueryFailure::Failed(it)) if it.contains(words)),
            "{ends:?}"
        );
    }
    let ends = server.query(short_timeout(), &partitions).await;
    assert!(matches!(ends, Err(QueryFailure::Failed(it)) if it.contains("in time")));
}

#[tokio::test]
async fn broker_that_closes_connections_has_rejected_nothing() {
    let (server, partitions) = (Server::new().await, partitions(1));
    for has_versions in [false, true] {
        let broker = async {
            loop {
                let mut serving = server.accept().await;
                if has_versions {
                    serving.versions(&BROKER).await;
                }
            }
        };
        let ends = tokio::select! {
            ends = server.query(settings(), &partitions) => ends,
            never = broker => never,
        };
        assert!(matches!(ends, Err(QueryFailure::Failed(_))), "{ends:?}");
    }
}

#[tokio::test]
async fn port_that_only_accepts_connections_points_to_the_limit() {
    let (server, mut settings) = (Server::new().await, settings());
    settings.request_timeout = Duration::from_millis(500);
    let (host, port) = (server.peer().host, server.address.port());
    let to = HostPort { host, port };
    let error = Connection::open(&settings, &to).await.err().unwrap();
    let of_broker = explain_broker(&settings, &to, error).await;
    let visited = visit(&settings, &to, |_| async { Ok(()) }).await;
    for text in [of_broker, visited.unwrap_err().text] {
        assert!(text.starts_with("the port accepts connections"), "{text}");
        assert!(text.contains("max.connections"), "{text}");
    }
}

//! Kept connections that the other side closes, as Kafka does after `connections.max.idle.ms`.

use kraftd_core::types::log_end::{LogQuery, NoLogEnd, Wanted};
use kraftd_core::types::{BrokerEpoch, Instant, SecurityProtocol};

use super::brokers::{BROKER, partitions};
use super::*;
use crate::client::brokers::{Pool, ProtectionClient, Target};
use kraftd_config::HostPort;

impl Server {
    fn host_port(&self) -> HostPort {
        HostPort {
            host: self.peer().host,
            port: self.address.port(),
        }
    }

    /// Accepts a connection of a pool, and responds to one timed request.
    async fn serve_timed_request(&self) -> Serving {
        let mut serving = self.open().await;
        serving.versions(&BROKER).await;
        serving
    }

    /// Accepts a connection of the protections, and responds to ListOffsets without a partition.
    async fn serve_sample(&self) -> Serving {
        let mut serving = self.accept().await;
        serving.greet().await;
        let (header, _) = serving.request().await;
        let no_topics = [0, 0, 0, 0, 1, 0];
        serving.reply(header.correlation_id, true, &no_topics).await;
        serving
    }
}

impl Serving {
    async fn close_at_next_request(mut self) {
        self.request().await;
    }
}

#[tokio::test]
async fn closed_connection_is_not_reusable() {
    let server = Server::new().await;
    let settings = settings();
    let address = server.host_port();
    let (connection, serving) = tokio::join!(Connection::open(&settings, &address), server.open());
    let connection = connection.unwrap();
    assert!(connection.is_reusable());

    drop(serving);
    soon(async {
        while connection.is_reusable() {
            tokio::task::yield_now().await;
        }
    })
    .await;
}

#[tokio::test]
async fn pool_blames_a_broker_only_for_a_new_connection() {
    let server = Server::new().await;
    let pool = Pool::once(settings(), String::new(), None);
    let broker = Target::listed(NodeId(1), server.host_port());

    let (result, serving) = tokio::join!(pool.response_time(&broker), server.serve_timed_request());
    result.unwrap();

    // The broker closes the idle connection.
    drop(serving);
    let (result, serving) = tokio::join!(pool.response_time(&broker), server.serve_timed_request());
    result.unwrap();

    // It does so just as a request arrives.
    let (result, serving) = tokio::join!(pool.response_time(&broker), async {
        serving.close_at_next_request().await;
        server.serve_timed_request().await
    });
    result.unwrap();

    // It closes the new connection too.
    let (result, ()) = tokio::join!(pool.response_time(&broker), async {
        serving.close_at_next_request().await;
        server.open().await.close_at_next_request().await;
    });
    let error = result.unwrap_err().to_string();
    assert_eq!(error, "the other side closed the connection");
}

#[tokio::test]
async fn sample_of_the_protections_is_repeated_over_a_new_connection() {
    let server = Server::new().await;
    let (tell, mut events) = unbounded_channel();
    let tell = move |event| drop(tell.send(event));
    let client = ProtectionClient::new(Some(settings()), "cluster", Handle::current(), tell);
    let query = LogQuery {
        broker: NodeId(1),
        epoch: BrokerEpoch(1),
        host: server.peer().host,
        port: server.address.port(),
        security_protocol: SecurityProtocol::Plaintext.id(),
        wanted: Wanted::Ends(Instant(0)),
        partitions: partitions(1),
    };

    let mut kept: Option<Serving> = None;
    for _ in 0..2 {
        client.query(query.clone());
        if let Some(serving) = kept {
            serving.close_at_next_request().await;
        }
        kept = Some(server.serve_sample().await);

        let Some(Event::LogEnds(answer)) = soon(events.recv()).await else {
            panic!("no answer");
        };
        assert_eq!(answer.ends, Ok(vec![Err(NoLogEnd::Unavailable)]));
    }
}

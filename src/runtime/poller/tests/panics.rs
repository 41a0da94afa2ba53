//! A query that panics is not blamed on its broker, and is sent again.

use std::net::TcpListener;

use kraftd_common::reason::Reason;
use kraftd_core::records::Endpoint;
use kraftd_diagnosis::facts::poller::job::Pace;
use kraftd_network::client::QueryPanic;

use super::*;

/// Runs `scenario` with one active broker, on a runtime without IO, where each connection panics.
fn with_panicking_queries(scenario: impl AsyncFnOnce(Arc<Pool>, Image)) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let broker = RegisterBrokerRecord {
        broker_id: 1,
        fenced: false,
        end_points: vec![Endpoint {
            name: "CLIENTS".to_owned(),
            host: "127.0.0.1".to_owned(),
            port: listener.local_addr().unwrap().port(),
            ..Endpoint::default()
        }],
        ..RegisterBrokerRecord::default()
    };
    let mut image = Image::default();
    image.replay(&broker.into(), Offset(1)).unwrap();

    let pool = Arc::new(Pool::new(PeerSettings::for_brokers(), String::new(), None));
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().build().unwrap();
    let limited =
        async { tokio::time::timeout(Duration::from_secs(60), scenario(pool, image)).await };
    runtime
        .block_on(limited)
        .expect("the measurement has ended");
}

#[test]
fn panic_is_the_outcome_of_a_job() {
    with_panicking_queries(async |pool, image| {
        let options = PollerOptions {
            pace: Pace::Quick,
            ..PollerOptions::default()
        };
        let mut runner = PollerRunner::new(BrokerPoller::new(options, BTreeSet::new()), pool, 90);

        let panic = Reason::from(QueryPanic);
        loop {
            runner.next_event(|| (image.clone(), None)).await;
            let brokers = runner.poller.facts(runner.input(&image, None));
            if brokers[&NodeId(1)].disks.gap() == Some(&panic) {
                break;
            }
        }
    });
}

#[test]
fn broker_is_sampled_again_after_a_panic() {
    with_panicking_queries(async |pool, image| {
        let mut runner = PollerRunner::new(BrokerPoller::default(), pool, 90);
        runner.is_measuring = false;
        runner.poller.set_sampling(true);

        let mut panic_count = 0;
        while panic_count < 2 {
            let event = runner.next_event(|| (image.clone(), None)).await;
            if let PollerEvent::RoundEnded(round) = event
                && let Some(failure) = round.failure
            {
                assert!(round.diagnoses.is_empty());
                assert!(failure.to_string().ends_with(&QueryPanic.to_string()));
                panic_count += 1;
            }
        }
    });
}

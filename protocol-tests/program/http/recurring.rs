//! A node keeps a problem that comes and goes, although no request has seen it.

use super::client::Client;
use super::{READY, add_broker, create};
use crate::setup::controller::Kraftd;
use crate::setup::program::serve;

/// The logger that tells what the node has found whenever it looks for problems.
const LOGGERS: &str = "info,kraftd::http=debug";

#[test]
fn broker_that_is_fenced_again_stays_in_the_api_the_metrics_and_the_page() {
    let (client, listener) = Client::new("");
    let node = Kraftd::start(&[&listener, "broker.session.timeout.ms=600000"]).stop();
    let server = serve(node.start().env("RUST_LOG", LOGGERS));
    let kraftd = Kraftd { server, node };
    kraftd.await_line("active controller in epoch");
    client.await_text("/readyz", READY);
    let heartbeat = add_broker(&kraftd, "a");
    create(&kraftd, ["t"]);

    // Each state lasts until the node has seen it.
    for _ in 0..2 {
        kraftd.call(1, &heartbeat.clone().with_want_fence(true));
        kraftd.await_line("problems: [broker-down");
        kraftd.call(1, &heartbeat);
        kraftd.await_line("problems: []");
    }

    let status = client.get("/api/v1/status").json();
    assert!(status["findings"][0]["absentSince"].is_string(), "{status}");
    assert_eq!(status["brokers"]["fenced"], 0);
    assert_eq!(status["verdict"], "critical");
    assert_eq!(status["findings"][0]["check"], "broker-down");
    let series = r#"kraftd_findings{check="broker-down",severity="critical"} 1"#;
    client.get("/metrics").assert(200, series);
    client.get("/").assert(200, "comes and goes");
}

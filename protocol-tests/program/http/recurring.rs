//! A node keeps a problem that comes and goes, although no request has seen it.

use std::time::Duration;

use super::{add_broker, create, start};
use crate::harness::process::{WAIT_MAX, hold, poll};

/// Longer than the interval in which a node looks for problems.
const PHASE: Duration = Duration::from_millis(2_500);

#[test]
fn broker_that_is_fenced_again_stays_in_the_api_the_metrics_and_the_page() {
    let (kraftd, client) = start("");
    let heartbeat = add_broker(&kraftd, "a");
    create(&kraftd, ["t"]);

    let status = poll(WAIT_MAX, || {
        for wants_fence in [true, false] {
            kraftd.call(1, &heartbeat.clone().with_want_fence(wants_fence));
            hold(PHASE);
        }
        let status = client.get("/api/v1/status").json();
        status["findings"][0]["absentSince"]
            .is_string()
            .then_some(status)
    });

    let status = status.expect("the node keeps the finding");
    assert_eq!(status["brokers"]["fenced"], 0);
    assert_eq!(status["verdict"], "critical");
    assert_eq!(status["findings"][0]["check"], "broker-down");
    let series = r#"kraftd_findings{check="broker-down",severity="critical"} 1"#;
    client.get("/metrics").assert(200, series);
    client.get("/").assert(200, "comes and goes");
}

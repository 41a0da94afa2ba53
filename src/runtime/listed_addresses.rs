//! Repeats the test of the addresses in the brokers' lists of controllers.

use std::sync::Arc;
use std::time::Duration;

use kraftd_diagnosis::facts::controller_lists::AddressTestPlan;
use tokio::time::{Instant, sleep};

use crate::inspection::clients::quorum::listed_addresses::run;
use crate::inspection::source::live::Live;

/// How often a running node looks for changes of the lists and the voters.
const TICK: Duration = Duration::from_secs(1);
/// How often a running node repeats the same tests.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);

/// Keeps the results of a running node current, until its task is dropped.
pub(super) async fn keep_testing(live: Arc<Live>) {
    let mut last_plan = AddressTestPlan::default();
    let mut tested_at = Instant::now();
    loop {
        let facts = live.facts(&live.status());
        let plan = facts.address_test_plan(&live.published().image);
        if plan != last_plan || tested_at.elapsed() >= REPEAT_INTERVAL {
            live.set_address_tests(run(&plan).await);
            last_plan = plan;
            tested_at = Instant::now();
        }
        sleep(TICK).await;
    }
}

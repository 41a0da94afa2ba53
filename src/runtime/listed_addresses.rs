//! Regularly tests the controller addresses that the brokers have in their configs.

use std::sync::Arc;
use std::time::Duration;

use kraftd_diagnosis::facts::controller_lists::AddressTestPlan;
use tokio::time::{Instant, sleep};

use crate::inspection::clients::quorum::listed_addresses::run;
use crate::inspection::source::live::Live;

/// How often a running node checks whether the brokers' controller addresses or the voters have
/// changed.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often a running node repeats the address tests if nothing has changed.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);

/// Keeps the results of the address tests current, until the task is dropped.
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
        sleep(CHECK_INTERVAL).await;
    }
}

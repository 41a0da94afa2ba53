//! Logins whose tokens expire soon: controllers log in again in time, with the tokens that they
//! find by then.

use std::time::Duration;

use crate::harness::security::Protocol;
use crate::harness::{Builder, Kind, Voters, now};
use crate::quorum::JAVA;

const TOKEN_SECONDS: i64 = 20;
/// Several token lifetimes.
const WATCHED: Duration = Duration::from_secs(70);

pub(super) fn expect_leader_stays_while_tokens_are_renewed() {
    let kinds = [Kind::under_test(), Kind::under_test(), JAVA];
    let mut cluster = Builder::quorum(Voters::Dynamic, &kinds)
        .secured(Protocol::OAuth)
        .build();
    let security = cluster.security.as_ref().expect("secured");
    let _renewal = security.renew_tokens(TOKEN_SECONDS);
    cluster.launch(&[]);
    cluster.until_caught_up();
    let first = cluster.until_led(&[]);
    let start = now();
    while start.elapsed() < WATCHED {
        let view = cluster.until_led(&[]);
        assert_eq!(view.epoch, first.epoch, "after {:?}", start.elapsed());
        cluster.until_caught_up();
    }
}

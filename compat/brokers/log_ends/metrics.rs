//! The metrics for which the benchmarks wait.

use super::client::TIMEOUT;
use crate::harness::{http_get, until};

pub(super) const ACTIVE: &str = "kafka_controller_kafkacontroller_activebrokercount";
pub(super) const OFFLINE: &str = "kafka_controller_kafkacontroller_offlinepartitionscount";

/// The number after `name` at the start of a line.
pub(super) fn number(text: &str, name: &str) -> i32 {
    let rest = text.lines().find_map(|it| it.strip_prefix(name));
    let number = rest.and_then(|it| it.split_whitespace().next()?.parse().ok());
    number.unwrap_or_else(|| panic!("no {name} in {text}"))
}

pub(super) fn metric(http: u16, name: &str) -> i32 {
    let (_, text) = http_get(http, "/metrics").expect("a response");
    number(&text, name)
}

#[track_caller]
pub(super) fn until_metric(http: u16, name: &str, value: i32) {
    until(&format!("{name} {value}"), 2 * TIMEOUT, || {
        metric(http, name) == value
    });
}

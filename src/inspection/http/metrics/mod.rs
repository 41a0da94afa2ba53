//! `/metrics`: Kafka's metrics under the names of existing dashboards, and kraftd's own.
//!
//! `table` has Kafka's metrics with the names of their MBeans. `kafka` serves them under fixed
//! names, and `exporter` under those that the operator's rule file gives them.

pub(super) mod exporter;
mod kafka;
mod mbean;
mod outages;
mod own;
mod table;
mod text;
mod unknown;

use kraftd_network::server::metrics::METRICS;

use self::exporter::RuleFile;
use super::facts::Facts;
use super::response::{self, Response};

pub(super) fn respond(facts: &Facts, rule_file: Option<&RuleFile>) -> Response {
    let apis = METRICS.apis();
    let of_kafka = table::read(facts, &apis);
    let of_rules = rule_file
        .map(|file| file.apply(&of_kafka))
        .unwrap_or_default();

    let mut text = text::Text::default();
    text.unknown = unknown::Unknown::of(facts);
    text.reserved = of_rules.reserved;
    kafka::write(&mut text, &of_kafka);
    own::write(&mut text, facts);

    text.out.push_str(&of_rules.out);
    response::whole("text/plain; version=0.0.4; charset=utf-8", text.out)
}

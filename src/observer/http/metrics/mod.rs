//! `/metrics`: Kafka's metrics under the names of existing dashboards, and kraftd's own.

mod kafka;
mod outages;
mod own;
mod text;
mod unknown;

use super::facts::Facts;
use super::response::{self, Response};

pub(super) fn respond(facts: &Facts) -> Response {
    let mut text = text::Text::default();
    text.unknown = unknown::Unknown::of(facts);
    kafka::write(&mut text, facts);
    own::write(&mut text, facts);
    response::whole("text/plain; version=0.0.4; charset=utf-8", text.out)
}

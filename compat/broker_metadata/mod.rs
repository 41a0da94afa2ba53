//! Whether the brokers end up with the controller's metadata.
//!
//! Equal records are not enough. A broker applies all batches of a fetch, or of its start, as one
//! delta, and Kafka's delta classes have bugs that depend on this grouping. `images` asks those
//! classes, and `brokers` asks real brokers. docs/differences.md lists what remains.

mod beliefs;
mod brokers;
mod compared;
mod cures;
mod descriptions;
mod diverged;
mod images;
mod messages;
mod own_writes;
mod remedies;
mod requests;
mod rolling;
mod workload;

fn number(variable: &str, default: u64) -> u64 {
    let text = std::env::var(variable).ok().filter(|text| !text.is_empty());
    text.map_or(default, |text| text.parse().expect(variable))
}

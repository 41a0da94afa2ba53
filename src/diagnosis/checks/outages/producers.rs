//! A flood of new producers, whose state fills the heaps of the brokers.

use kraftd_core::types::format::{duration, number};

use crate::checks::table::Check;
use crate::facts::subject::Subject;
use crate::finding::Finding;
use crate::wording::noun_with_names;

/// Reports that new producer ids are being allocated at a sustained rate that reaches the
/// configured warning rate.
pub(crate) fn producer_flood_finding(subject: &Subject<'_>) -> Option<Finding> {
    let warn_rate = subject.protection_policy().producers_warn_rate();
    let mut rates = subject.timeline.producer_id_blocks.rates(subject.as_of);
    let rate = rates.find(|rate| rate.is_sustained && rate.ids_per_second >= warn_rate)?;

    let text = format!(
        "About {} new producers have started each second for {}, at {}.",
        number(rate.ids_per_second),
        duration(rate.window_ms),
        noun_with_names("broker", &rate.brokers)
    );
    let advice = "Brokers keep the state of each producer for a day, which can fill their heaps. \
                  Find the application that creates a producer for each message, and stop it or \
                  make it reuse one producer.";
    Some(Finding::new(Check::ProducerFlood, text, advice).about_brokers(rate.brokers))
}

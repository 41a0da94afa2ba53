//! The brokers to which crash detection does not apply, and the topics that cause this.

use std::collections::BTreeSet;

use kraftd_core::controller::Settings;
use kraftd_core::controller::safeguards::CrashExemptions;
use kraftd_core::image::Image;
use kraftd_core::types::format::{examples, form, list};

/// The maximum number of broker ids in the text about the exemption, so that the text fits into a
/// controller's report.
const LISTED_BROKERS_MAX: usize = 100;

/// The brokers that are exempt from crash detection, and why.
pub struct CrashDetectionExemption {
    brokers: BTreeSet<i32>,
    /// One clause for each cause, with its topics.
    causes: Vec<String>,
}

impl CrashDetectionExemption {
    pub(super) const RATIONALE: &str = "A quicker failover could lose messages in such a topic. \
        For the causes and their cures, see docs/protection-rules.md#crashed-brokers";

    /// Returns `None` if no broker is exempt. This reads all partitions.
    pub fn find(image: &Image, settings: &Settings) -> Option<Self> {
        let exemptions = CrashExemptions::new(image, settings)?;
        let mut brokers = BTreeSet::new();

        let mut unclean_topics = BTreeSet::new();
        for partition in exemptions.unclean_partitions() {
            brokers.extend(partition.state.replicas());
            unclean_topics.insert(partition.topic.name());
        }

        // A larger ISR keeps two members after one crash, except while a broker shuts down.
        let mut lone_topics = BTreeSet::new();
        let pairs = image
            .partitions()
            .filter(|partition| partition.state.isr().len() == 2);
        for partition in pairs {
            for &member in partition.state.isr() {
                if exemptions.leaves_one_replica(partition, |id| id == member) {
                    brokers.insert(member);
                    lone_topics.insert(partition.topic.name());
                }
            }
        }

        let causes = [
            cause("unclean elections are allowed", unclean_topics),
            cause("one replica would acknowledge acks=all alone", lone_topics),
        ];
        let causes = Vec::from_iter(causes.into_iter().flatten());
        (!causes.is_empty()).then_some(Self { brokers, causes })
    }

    /// Text for the user that says which brokers are exempt, and why.
    pub(super) fn description(&self) -> String {
        let broker_count = self.brokers.len();
        format!(
            "after a crash of {} {}{}, leaders fail over only after the session timeout, as with \
             the Java controller, because {}",
            form(broker_count, "broker", "one of the brokers"),
            list(self.brokers.iter().take(LISTED_BROKERS_MAX)),
            if broker_count > LISTED_BROKERS_MAX {
                " and more"
            } else {
                ""
            },
            self.causes.join(", and because ")
        )
    }
}

/// Names the first of the `topics` in alphabetical order, so that all voters name the same ones.
fn cause(condition: &str, topics: BTreeSet<&str>) -> Option<String> {
    if topics.is_empty() {
        return None;
    }

    let topics = Vec::from_iter(topics);
    Some(format!(
        "{condition} in {} {}",
        form(topics.len(), "topic", "topics"),
        examples(&topics, topics.len())
    ))
}

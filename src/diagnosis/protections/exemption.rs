//! The brokers to which crash detection does not apply, and the topics that cause this.

use std::collections::BTreeSet;
use std::sync::Arc;

use kraftd_core::controller::Settings;
use kraftd_core::controller::protections::CrashExemptions;
use kraftd_core::image::{Image, TopicRef};
use kraftd_core::types::format::{EXAMPLES_MAX, examples, form, list};
use kraftd_core::types::{NodeId, Uuid};

use super::slices::for_each_slice;

/// The maximum number of broker ids in the text about the exemption, so that the text fits into a
/// controller's report.
const LISTED_BROKERS_MAX: usize = 100;

/// The brokers that are exempt from crash detection, and why.
pub struct CrashDetectionExemption {
    brokers: BTreeSet<NodeId>,
    /// One clause for each cause, with its topics.
    causes: Vec<String>,
}

impl CrashDetectionExemption {
    pub(super) const RATIONALE: &str = "A quicker failover could lose messages in such a topic. \
        For the causes and their cures, see docs/protection-rules.md#crashed-brokers";

    /// Returns `None` if no broker is exempt. This reads all partitions.
    pub fn find(current_image: impl Fn() -> Image, settings: &Settings) -> Option<Self> {
        // Without exemptions, there is nothing to search for.
        CrashExemptions::new(&current_image(), settings)?;

        let mut brokers = BTreeSet::new();
        let mut unclean_topics = TopicTally::default();
        let mut lone_topics = TopicTally::default();
        for_each_slice(current_image, |image, partitions| {
            let Some(exemptions) = CrashExemptions::new(image, settings) else {
                return;
            };

            for &partition in partitions {
                if exemptions.risks_unclean_election(partition) {
                    brokers.extend(partition.state.replicas().iter().copied().map(NodeId));
                    unclean_topics.add(partition.topic);
                }

                // A larger ISR keeps two members after one crash, except while a broker shuts down.
                let &[first, second] = partition.state.isr() else {
                    continue;
                };
                for member in [first, second] {
                    if exemptions.leaves_one_replica(partition, |id| id == member) {
                        brokers.insert(NodeId(member));
                        lone_topics.add(partition.topic);
                    }
                }
            }
        });

        let causes = [
            unclean_topics.clause("unclean elections are allowed"),
            lone_topics.clause("one replica would acknowledge acks=all alone"),
        ];
        let causes = Vec::from_iter(causes.into_iter().flatten());
        (!causes.is_empty()).then_some(Self { brokers, causes })
    }

    /// Text for the user that says which brokers are exempt, and why.
    pub(crate) fn description(&self) -> String {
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

/// Counts the topics with one cause, and keeps a few of their names.
#[derive(Default)]
struct TopicTally {
    count: usize,
    /// The first names in alphabetical order, so that all voters name the same topics.
    first_names: BTreeSet<Arc<str>>,
    /// A search finds the partitions of a topic in a row, so only this topic can repeat.
    last_added: Option<Uuid>,
}

impl TopicTally {
    fn add(&mut self, topic: TopicRef<'_>) {
        if self.last_added.replace(topic.id()) == Some(topic.id()) {
            return;
        }

        self.count += 1;
        self.first_names.insert(topic.shared_name());
        if self.first_names.len() > EXAMPLES_MAX {
            self.first_names.pop_last();
        }
    }

    /// Says in which topics `condition` holds. Returns `None` if there is no such topic.
    fn clause(&self, condition: &str) -> Option<String> {
        if self.count == 0 {
            return None;
        }

        let names = Vec::from_iter(&self.first_names);
        Some(format!(
            "{condition} in {} {}",
            form(self.count, "topic", "topics"),
            examples(&names, self.count)
        ))
    }
}

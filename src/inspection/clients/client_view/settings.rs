//! Reads the configs of topics into a draft. Each value is stored for the topic, a broker or the
//! cluster, according to the source that DescribeConfigs reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kraftd_common::layers::{Layers, Place, Question};
use kraftd_common::reason::Reason;
use kraftd_core::image::ConfigResource;
use kraftd_core::keys::MIN_ISR;
use kraftd_core::types::ErrorCode;
use kraftd_diagnosis::Fact;
use kraftd_network::client::brokers::Pool;
use kraftd_network::client::peer::Connection;
use tokio::time::timeout;

use super::draft::Draft;

/// The maximum number of topics in one request. Each has about 35 configs.
const TOPICS_PER_REQUEST: usize = 100;

#[derive(Clone, Default)]
pub(super) struct Settings {
    /// The topics on which the principal lacks DESCRIBE_CONFIGS.
    pub(super) denied_topics: BTreeSet<String>,
    /// The highest `min.insync.replicas` in the brokers' static configs; see
    /// [`kraftd_diagnosis::facts::broker_view::BrokerView::highest_static_min_isr`].
    pub(super) min_isr: Fact<usize>,
    /// The cluster and the brokers whose dynamic values were read before.
    known: BTreeSet<ConfigResource>,
    /// The image has got values that were unreadable before, so they look like changes although no
    /// one may have changed them.
    pub(super) has_revealed: bool,
}

/// The values among `described` that are set at `place`.
fn values_set_at(place: Place, described: &Layers) -> BTreeMap<String, Option<String>> {
    let layers = described.values().flatten();
    let own = layers.filter(|layer| layer.place == place);
    own.map(|layer| (layer.key.clone(), Some(layer.value.clone())))
        .collect()
}

fn static_min_isr(described: &Layers) -> Option<usize> {
    let mut layers = described.get(MIN_ISR)?.iter();
    let line = layers.find(|layer| matches!(layer.place, Place::File | Place::Default));
    line?.value.parse().ok()
}

impl Settings {
    /// Reads what is set on these topics themselves.
    pub(super) async fn read_topics(
        &mut self,
        connection: &mut Connection,
        draft: &mut Draft,
        topics: &[String],
    ) -> anyhow::Result<()> {
        for some in topics.chunks(TOPICS_PER_REQUEST) {
            let question = Question {
                topics: some.to_vec(),
                keys: None,
                with_synonyms: false,
            };
            let mut found = connection.list_topic_settings(&question).await?;
            for topic in some {
                match found.remove(topic) {
                    // The topic was deleted after the listing.
                    Some(Err(ErrorCode::UnknownTopicOrPartition)) => draft.remove_named(topic)?,
                    Some(Ok(described)) => {
                        let own = values_set_at(Place::Topic, &described);
                        let has_changed = draft.set_settings(&ConfigResource::topic(topic), own)?;
                        self.has_revealed |= self.denied_topics.remove(topic) && has_changed;
                    }
                    Some(Err(_)) | None => drop(self.denied_topics.insert(topic.clone())),
                }
            }
        }
        self.denied_topics
            .retain(|name| draft.image().topic_by_name(name).is_some());
        Ok(())
    }

    /// Reads the defaults that topics inherit. The synonyms of any topic's configs show the
    /// cluster-wide values, and those of the broker that responds.
    pub(super) async fn read_defaults(
        &mut self,
        connection: &mut Connection,
        pool: &Arc<Pool>,
        draft: &mut Draft,
        limit: Duration,
    ) -> anyhow::Result<()> {
        let image = draft.image().clone();
        let names = image.topics_unordered().map(|topic| topic.name());
        // Ask about three topics, because a single one may have been deleted since the listing.
        let open = names
            .filter(|name| !self.denied_topics.contains(*name))
            .take(3);
        let question = Question {
            topics: open.map(str::to_owned).collect(),
            keys: None,
            with_synonyms: true,
        };
        if question.topics.is_empty() {
            return Ok(());
        }

        let found = connection.list_topic_settings(&question).await;
        let Some(described) = found?.into_values().flatten().next() else {
            return Ok(());
        };
        let cluster_wide = values_set_at(Place::Cluster, &described);
        self.set(draft, ConfigResource::all_brokers(), cluster_wide)?;

        let active = image.brokers().values().filter(|broker| !broker.fenced);
        let targets = Vec::from_iter(active.map(|broker| pool.target(broker)));
        let answers = pool.at_each(&targets, |pool, to| {
            let question = question.clone();
            async move {
                let found = timeout(limit, pool.describe(&to, &question)).await;
                let topics = found.unwrap_or(Err(Reason::Unanswered))?.topics;
                let first = topics.into_values().flatten().next();
                first.ok_or(Reason::Unanswered)
            }
        });

        let mut highest = static_min_isr(&described);
        let mut gap = None;
        for (id, answer) in answers.await {
            match answer {
                Ok(own) => {
                    highest = highest.max(static_min_isr(&own));
                    let dynamic = values_set_at(Place::Broker, &own);
                    self.set(draft, ConfigResource::broker(id), dynamic)?;
                }
                Err(why) => gap = Some(why),
            }
        }

        // The silent broker may be the one that had the highest value.
        if gap.is_some() {
            highest = highest.max(self.min_isr.value().copied());
        }
        self.min_isr = match highest {
            Some(highest) => Fact::new(highest, gap),
            None => Fact::Missing(gap.unwrap_or(Reason::Unanswered)),
        };
        Ok(())
    }

    fn set(
        &mut self,
        draft: &mut Draft,
        resource: ConfigResource,
        values: BTreeMap<String, Option<String>>,
    ) -> anyhow::Result<()> {
        let has_changed = draft.set_settings(&resource, values)?;
        self.has_revealed |= self.known.insert(resource) && has_changed;
        Ok(())
    }
}

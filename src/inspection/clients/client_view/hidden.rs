//! Finds the topics that the brokers hide from this principal. DescribeLogDirs names all topics in
//! the online directories of one broker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kraftd_common::backoff::Backoff;
use kraftd_common::reason::Reason;
use kraftd_core::image::Image;
use kraftd_core::types::NodeId;
use kraftd_diagnosis::Fact;
use kraftd_network::client::brokers::{Pool, Target};
use kraftd_network::client::peer::{Connection, PeerError};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use crate::inspection::clients::permissions;

const QUERY_INTERVAL: Duration = Duration::from_secs(60);
/// The time until the next query after a hidden topic has appeared, or a visible one has gone. The
/// topic may just have been deleted: a broker deletes its logs a moment after it has left the
/// metadata.
const RECHECK_DELAY: Duration = Duration::from_secs(5);

struct HiddenTopicList {
    hidden: BTreeSet<String>,
    has_offline_directory: bool,
}

#[derive(Default)]
struct BrokerListing {
    /// The hidden topics in the broker's last answer.
    hidden: Option<BTreeSet<String>>,
    /// Why `hidden` may be incomplete or outdated.
    gap: Option<Reason>,
    /// The broker is fenced, or has an offline directory.
    cannot_list: bool,
    due: Option<Instant>,
    backoff: Backoff,
    /// The query that still waits for its response. A hung disk blocks one of the broker's few
    /// threads for each query, so none is repeated.
    unanswered: Option<JoinHandle<Result<HiddenTopicList, Reason>>>,
}

#[derive(Default)]
pub(super) struct HiddenTopics {
    brokers: BTreeMap<NodeId, BrokerListing>,
    /// The topic names from the brokers' lists that count as hidden, so [`Self::confirm`] does not
    /// check their permissions again.
    denied: BTreeSet<String>,
}

impl HiddenTopics {
    /// Sends DescribeLogDirs to the brokers whose next query is due, or with `is_urgent` to all.
    /// Returns whether a broker has named a topic that neither `image` nor its previous list has.
    pub(super) async fn renew(
        &mut self,
        pool: &Arc<Pool>,
        image: &Image,
        is_urgent: bool,
        timeout: Duration,
    ) -> bool {
        let now = Instant::now();
        let mut awaited = Vec::new();
        self.brokers.retain(|id, _| image.broker(*id).is_some());
        for (id, broker) in image.brokers() {
            let entry = self.brokers.entry(*id).or_default();
            if let Some(late) = entry.unanswered.take_if(|query| query.is_finished()) {
                entry.store_list(late.await.unwrap_or(Err(Reason::Unanswered)));
            }
            if broker.fenced {
                entry.unanswered.take().inspect(JoinHandle::abort);
                entry.cannot_list = true;
                (entry.gap, entry.due) = (Some(Reason::Other("it is fenced".to_owned())), None);
            } else if entry.unanswered.is_none() && (is_urgent || entry.due <= Some(now)) {
                let query =
                    list_hidden_topics(Arc::clone(pool), pool.target(broker), image.clone());
                awaited.push((*id, tokio::spawn(query)));
            }
        }

        let mut has_news = false;
        for (id, mut query) in awaited {
            let entry = self.brokers.entry(id).or_default();
            match timeout_at(now + timeout, &mut query).await {
                Ok(result) => {
                    has_news |= entry.store_list(result.unwrap_or(Err(Reason::Unanswered)));
                }
                Err(_) => {
                    (entry.unanswered, entry.gap) = (Some(query), Some(Reason::Unanswered));
                    entry.cannot_list = false;
                }
            }
        }
        has_news
    }

    /// Drops the names that the principal may describe: a broker deletes the logs of a topic only
    /// after its metadata. From the first denial on, all further names count as hidden.
    pub(super) async fn confirm(&mut self, connection: &mut Connection) -> Result<(), PeerError> {
        let lists = self.brokers.values().flat_map(|entry| &entry.hidden);
        let mut names = BTreeSet::from_iter(lists.flatten().cloned());
        let new = Vec::from_iter(names.difference(&self.denied).cloned());
        let (allowed, _) = permissions::allowed(connection, &new).await?;
        for name in &allowed {
            names.remove(name);
        }

        let entries = self.brokers.values_mut();
        for list in entries.flat_map(|entry| &mut entry.hidden) {
            list.retain(|name| names.contains(name));
        }
        self.denied = names;
        Ok(())
    }

    pub(super) fn was_hidden(&self, name: &str) -> bool {
        self.denied.contains(name)
    }

    pub(super) fn brokers_without_list(&self) -> BTreeSet<NodeId> {
        let all = self.brokers.iter();
        all.filter_map(|(id, entry)| entry.cannot_list.then_some(*id))
            .collect()
    }

    /// Forgets the hidden topics that are visible in the new `image`. If a topic has left the
    /// image, the next queries come sooner, to tell whether it was deleted or is now hidden.
    pub(super) fn follow(&mut self, image: &Image, has_lost_topic: bool) {
        for entry in self.brokers.values_mut() {
            if let Some(names) = &mut entry.hidden {
                names.retain(|name| image.topic_by_name(name).is_none());
            }
            if has_lost_topic && entry.gap.is_none() {
                entry.due = entry.due.min(Some(Instant::now() + RECHECK_DELAY));
            }
        }
    }

    /// The brokers that had a hidden topic in their last answer.
    pub(super) fn brokers_with_hidden_topics(&self) -> BTreeSet<NodeId> {
        let has_hidden = |entry: &BrokerListing| entry.hidden.iter().any(|names| !names.is_empty());
        let owners = self.brokers.iter().filter(|(_, entry)| has_hidden(entry));
        owners.map(|(id, _)| *id).collect()
    }

    pub(super) fn count(&self, broker: NodeId) -> Fact<usize> {
        let entry = self.brokers.get(&broker);
        let gap = entry.and_then(|entry| entry.gap.clone());
        match entry.and_then(|entry| entry.hidden.as_ref()) {
            Some(names) => Fact::new(names.len(), gap),
            None => Fact::Missing(gap.unwrap_or(Reason::Unanswered)),
        }
    }
}

impl BrokerListing {
    /// Stores the result of a DescribeLogDirs query, and schedules the next query. Returns whether
    /// the broker has named a hidden topic that its previous list lacked.
    fn store_list(&mut self, result: Result<HiddenTopicList, Reason>) -> bool {
        let is_known = |name| self.hidden.iter().any(|names| names.contains(name));
        let has_news = matches!(&result, Ok(list) if !list.hidden.iter().all(is_known));

        let period = if has_news {
            RECHECK_DELAY
        } else {
            QUERY_INTERVAL
        };
        let period_ms = period.as_secs() * 1_000;
        let pause_ms = self.backoff.after_ms(result.as_ref().err(), period_ms);
        self.due = Some(Instant::now() + Duration::from_millis(pause_ms));

        self.cannot_list = result.as_ref().is_ok_and(|list| list.has_offline_directory);
        self.gap = match result {
            Ok(list) => {
                self.hidden = Some(list.hidden);
                list.has_offline_directory
                    .then(|| Reason::Other("a log directory is offline".to_owned()))
            }
            Err(reason) => Some(reason),
        };
        has_news
    }
}

async fn list_hidden_topics(
    pool: Arc<Pool>,
    broker: Target,
    image: Image,
) -> Result<HiddenTopicList, Reason> {
    let directories = pool.directories(&broker, true).await?;
    let topics = directories.iter().flat_map(|directory| &directory.topics);
    let hidden = topics.filter(|(name, _)| image.topic_by_name(name).is_none());
    Ok(HiddenTopicList {
        hidden: hidden.map(|(name, _)| name.clone()).collect(),
        has_offline_directory: directories.iter().any(|directory| directory.is_offline),
    })
}

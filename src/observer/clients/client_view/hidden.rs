//! Finds the topics that the brokers hide from this login. DescribeLogDirs names all topics in the
//! online directories of one broker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kraftd_core::image::{Broker, Image};
use kraftd_core::types::NodeId;
use kraftd_core::types::reason::{CallStep, Reason};
use kraftd_diagnosis::Fact;
use kraftd_shell::server::brokers::Pool;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

const PERIOD: Duration = Duration::from_secs(60);
/// After a failure or a change: a broker deletes a topic a moment after the metadata has.
const SHORT_PERIOD: Duration = Duration::from_secs(5);
/// The broker logs each refusal.
const REFUSED_PERIOD: Duration = Duration::from_secs(300);

struct List {
    hidden: BTreeSet<String>,
    has_offline_directory: bool,
}

#[derive(Default)]
struct Entry {
    /// From the last answer.
    hidden: Option<BTreeSet<String>>,
    /// Why further topics may be hidden.
    gap: Option<Reason>,
    due: Option<Instant>,
    /// A hung disk blocks one of the broker's few threads for each query, so none is repeated.
    unanswered: Option<JoinHandle<Result<List, Reason>>>,
}

#[derive(Default)]
pub(super) struct HiddenTopics {
    brokers: BTreeMap<NodeId, Entry>,
}

impl HiddenTopics {
    /// Queries the brokers whose turn has come, or with `is_urgent` all. Returns whether a broker
    /// has named a topic that is new to this reader.
    pub(super) async fn renew(
        &mut self,
        pool: &Arc<Pool>,
        image: &Image,
        is_urgent: bool,
        timeout: Duration,
    ) -> bool {
        let (now, mut awaited) = (Instant::now(), Vec::new());
        self.brokers.retain(|id, _| image.broker(*id).is_some());
        for (id, broker) in image.brokers() {
            let entry = self.brokers.entry(*id).or_default();
            if let Some(late) = entry.unanswered.take_if(|query| query.is_finished()) {
                entry.learn(late.await.unwrap_or(Err(Reason::Unanswered)));
            }
            if broker.fenced {
                entry.unanswered.take().inspect(JoinHandle::abort);
                (entry.gap, entry.due) = (Some(Reason::Other("it is fenced".to_owned())), None);
            } else if entry.unanswered.is_none() && (is_urgent || entry.due <= Some(now)) {
                awaited.push((
                    *id,
                    tokio::spawn(query(Arc::clone(pool), Arc::clone(broker), image.clone())),
                ));
            }
        }
        let mut has_news = false;
        for (id, mut query) in awaited {
            let entry = self.brokers.entry(id).or_default();
            match timeout_at(now + timeout, &mut query).await {
                Ok(result) => has_news |= entry.learn(result.unwrap_or(Err(Reason::Unanswered))),
                Err(_) => (entry.unanswered, entry.gap) = (Some(query), Some(Reason::Unanswered)),
            }
        }
        has_news
    }

    /// A topic that has left the image is deleted, or hidden.
    pub(super) fn follow(&mut self, image: &Image, has_lost_topic: bool) {
        for entry in self.brokers.values_mut() {
            if let Some(names) = &mut entry.hidden {
                names.retain(|name| image.topic_by_name(name).is_none());
            }
            if has_lost_topic && entry.gap.is_none() {
                entry.due = entry.due.min(Some(Instant::now() + SHORT_PERIOD));
            }
        }
    }

    /// The brokers that had a hidden topic in their last answer.
    pub(super) fn owners(&self) -> BTreeSet<NodeId> {
        let owners = self
            .brokers
            .iter()
            .filter(|(_, entry)| entry.hidden.iter().any(|names| !names.is_empty()));
        owners.map(|(id, _)| *id).collect()
    }

    pub(super) fn count(&self, broker: NodeId) -> Fact<usize> {
        match self.brokers.get(&broker) {
            Some(Entry {
                hidden: Some(names),
                gap,
                ..
            }) => Fact::new(names.len(), gap.clone()),
            entry => Fact::Missing(
                entry
                    .and_then(|entry| entry.gap.clone())
                    .unwrap_or(Reason::Unanswered),
            ),
        }
    }
}

impl Entry {
    /// Returns whether the list has a name that the last list lacked.
    fn learn(&mut self, result: Result<List, Reason>) -> bool {
        let is_known = |name| self.hidden.iter().any(|names| names.contains(name));
        let has_news = result
            .as_ref()
            .is_ok_and(|list| !list.hidden.iter().all(is_known));
        let pause = match &result {
            Ok(_) if !has_news => PERIOD,
            Err(Reason::Denied(_)) => REFUSED_PERIOD,
            Err(Reason::Failed(call)) if matches!(call.step, CallStep::Tls | CallStep::Login) => {
                PERIOD
            }
            _ => SHORT_PERIOD,
        };
        self.due = Some(Instant::now() + pause);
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

async fn query(pool: Arc<Pool>, broker: Arc<Broker>, image: Image) -> Result<List, Reason> {
    let directories = pool.directories(&broker, true).await?;
    let names = directories
        .iter()
        .flat_map(|directory| &directory.topics)
        .map(|(name, _)| name);
    Ok(List {
        hidden: names
            .filter(|name| image.topic_by_name(name).is_none())
            .cloned()
            .collect(),
        has_offline_directory: directories.iter().any(|directory| directory.is_offline),
    })
}

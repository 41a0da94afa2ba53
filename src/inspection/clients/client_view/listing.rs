//! Reads brokers and partitions from one broker into a draft.

use std::collections::BTreeSet;

use anyhow::bail;
use kraftd_core::records::{Endpoint, PartitionRecord};
use kraftd_core::types::ids::DIR_UNASSIGNED;
use kraftd_core::types::{NodeId, SecurityProtocol, Uuid};
use kraftd_network::client::brokers::listing::Reassignments;
use kraftd_network::client::peer::{Cluster, Connection};

use super::draft::Draft;

/// The maximum number of topics in one request.
const TOPICS_PER_REQUEST: usize = 500;
/// With more partitions than this, the response to a Metadata request for all topics is too large.
const WHOLE_LIST_MAX: usize = 140_000;

pub(super) struct Listing<'a> {
    pub(super) connection: &'a mut Connection,
    pub(super) draft: &'a mut Draft,
    /// The brokers that are not fenced.
    pub(super) active: &'a Cluster,
    pub(super) reassignments: Reassignments,
    /// The brokers that stay in the image.
    pub(super) brokers: BTreeSet<NodeId>,
    pub(super) topics: BTreeSet<Uuid>,
}

impl Listing<'_> {
    /// Reads the brokers, then the partitions. The records of the brokers must come first, so that
    /// the timeline treats them as the cause of the partition changes.
    pub(super) async fn read(mut self, protocol: SecurityProtocol) -> anyhow::Result<()> {
        self.read_brokers(protocol).await?;
        self.read_partitions().await?;
        self.draft.retain_topics(&self.topics)?;
        self.draft.retain_brokers(&self.brokers)
    }

    async fn read_brokers(&mut self, protocol: SecurityProtocol) -> anyhow::Result<()> {
        let fenced = self.connection.list_fenced_brokers().await?;
        if fenced.is_some() {
            self.brokers.clear();
        }
        let lists = || [self.active].into_iter().chain(&fenced);
        self.brokers
            .extend(lists().flat_map(|list| list.controllers.keys()));

        let known = self.draft.image().brokers().keys();
        for id in BTreeSet::from_iter(known.chain(&self.brokers).copied()) {
            let endpoint = lists()
                .find_map(|list| list.controllers.get(&id))
                .map(|address| Endpoint {
                    // A client does not learn the name of its listener.
                    name: protocol.name().to_owned(),
                    host: address.host.clone(),
                    port: address.port,
                    security_protocol: protocol.id(),
                    ..Endpoint::default()
                });
            let rack = lists().find_map(|list| list.racks.get(&id)).cloned();
            let is_fenced = !self.active.controllers.contains_key(&id);
            self.draft.set_broker(id, is_fenced, endpoint, rack)?;
        }
        Ok(())
    }

    /// Only DescribeTopicPartitions has the eligible leader replicas, but it costs the broker more.
    /// So it reads only the topics that can have such replicas.
    async fn read_partitions(&mut self) -> anyhow::Result<()> {
        let has_pages = self.connection.can_list_partitions();
        if has_pages && self.draft.image().partition_count() > WHOLE_LIST_MAX {
            return self.read_pages(&[]).await;
        }
        let Some(topics) = self.connection.list_topics().await? else {
            return self.read_pages(&[]).await;
        };

        let mut under_replicated = Vec::new();
        for topic in topics {
            let mut partitions = topic.partitions.iter();
            if has_pages && partitions.any(|listed| listed.isr.len() < listed.replicas.len()) {
                under_replicated.push(topic.name);
                continue;
            }
            for partition in topic.partitions {
                self.add(&topic.name, partition)?;
            }
        }

        under_replicated.sort_unstable();
        for names in under_replicated.chunks(TOPICS_PER_REQUEST) {
            self.read_pages(names).await?;
        }
        Ok(())
    }

    /// Reads all pages of DescribeTopicPartitions for `names`; if that is empty, for all topics.
    async fn read_pages(&mut self, names: &[String]) -> anyhow::Result<()> {
        let mut from = None;
        loop {
            let page = self.connection.list_partitions(names, from).await?;
            for (name, partition) in page.partitions {
                self.add(&name, partition)?;
            }
            from = page.next;
            if from.is_none() {
                return Ok(());
            }
        }
    }

    fn add(&mut self, topic: &str, mut listed: PartitionRecord) -> anyhow::Result<()> {
        let replicas = listed.replicas.iter().copied().map(NodeId);
        let all = replicas.zip(&mut listed.directories);
        for (id, directory) in all.filter(|(id, _)| !self.active.controllers.contains_key(id)) {
            // A fenced broker stays in an ISR only as its last member.
            if listed.isr.len() > 1 && listed.isr.contains(&id.0) {
                bail!(
                    "broker {id} is running, but is not advertised to the clients of this \
                     listener. Try again with a listener that all brokers have"
                );
            }
            *directory = DIR_UNASSIGNED;
            if self.brokers.insert(id) {
                self.draft.set_broker(id, true, None, None)?;
            }
        }

        if !self.reassignments.is_empty() {
            // A reassignment may have ended between the two responses.
            let lists = self
                .reassignments
                .remove(&(topic.to_owned(), listed.partition_id));
            let lists =
                lists.filter(|all| all.iter().flatten().all(|id| listed.replicas.contains(id)));
            [listed.adding_replicas, listed.removing_replicas] = lists.unwrap_or_default();
        }

        self.topics.insert(listed.topic_id);
        self.draft.set_partition(topic, listed)
    }
}

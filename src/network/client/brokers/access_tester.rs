//! Tries at one broker what the protections need: an open port, credentials and permissions.

use std::time::Duration;

use kraftd_common::reason::{Permission, Reason};
use kraftd_core::controller::security::authorize::Operation;
use kraftd_core::image::Broker;
use kraftd_core::types::log_end::{LogEnd, NoLogEnd, QueriedPartition, QueryFailure};
use kraftd_core::types::protection::{AccessTest, CheckResources, Obstacle, Sample, Terms};
use kraftd_core::types::{ErrorCode, PartitionId, PortState, Uuid};
use tokio::time::{sleep, timeout};

use super::client::{BrokerClient, RESPONSE_BYTES_MAX, Recipient};
use super::log_ends::{self, Identified};
use super::probe;
use crate::client::peer::connection::Connection;
use crate::client::peer::errors::PeerError;
use crate::wire::log_ends::Edge;

/// How many times an access test checks whether a broker has applied a change of the ACLs. That is
/// enough unless the broker lags.
const CATCH_UP_TRIES: usize = 10;
const CATCH_UP_PAUSE: Duration = Duration::from_millis(200);
/// The most topics in one Metadata request, whose response lists each of their partitions.
const TOPICS_PER_REQUEST: usize = 50;
/// An access test stops at this many denied topics, which is enough for one command of
/// `kafka-acls.sh`. The next access test finds the others.
const DENIED_TOPICS_MAX: usize = 100;

/// How a controller reaches the brokers, and what its protections need of them.
#[derive(Clone)]
pub struct AccessTester {
    pub client: BrokerClient,
    pub probes_ports: bool,
    pub sends_queries: bool,
    pub reads_disks: bool,
}

impl AccessTester {
    pub async fn run(&self, broker: &Broker, sample: &Sample) -> AccessTest {
        let mut access_test = AccessTest::default();
        if self.probes_ports {
            for endpoint in &broker.endpoints {
                if access_test.has_open_port != Some(true) {
                    let state = probe::state(&endpoint.host, endpoint.port).await;
                    access_test.has_open_port = Some(state == PortState::Accepts);
                }
            }
        }
        if !self.sends_queries {
            return access_test;
        }

        let Some(to) = self.client.recipient(broker) else {
            access_test.obstacle = Some(Obstacle::NoListener);
            return access_test;
        };
        if let Err(failure) = self.query(&to, sample, &mut access_test).await {
            let is_unidentified = failure == QueryFailure::Unidentified;
            access_test.obstacle = Some(Obstacle::Query(failure));
            let has_proof = access_test.denies_cluster() && sample.is_cluster_unlisted;
            access_test.denies_unlisted = has_proof.then_some(true);

            // The further denials only complete the advice, so a failure changes nothing.
            if is_unidentified {
                let _ = self.query_unidentified(&to, sample, &mut access_test).await;
            }
        }
        access_test
    }

    /// Finds the other missing permissions at a broker that does not tell its id. A broker of Kafka
    /// 3.9 does so only with DESCRIBE_CONFIGS on the cluster. Only denials count here, because
    /// another broker may be responding.
    async fn query_unidentified(
        &self,
        to: &Recipient,
        sample: &Sample,
        access_test: &mut AccessTest,
    ) -> Result<(), PeerError> {
        let opened =
            Connection::open_limited(&self.client.settings, &to.address, RESPONSE_BYTES_MAX);
        let connection = &mut opened.await?;
        if !has_caught_up(connection, sample).await? {
            return Ok(());
        }

        access_test.further_denied_reads = denied_reads(connection, sample).await?;
        if access_test.denies_unlisted.is_none() && sample.probe.is_some() {
            access_test.denies_unlisted = denies_unlisted(connection, sample, access_test).await?;
        }
        if self.reads_disks
            && let Some(resources) = &sample.check_resources
        {
            access_test.denied_to_checks = Some(denied_to_checks(connection, resources).await?);
        }
        Ok(())
    }

    async fn query(
        &self,
        to: &Recipient,
        sample: &Sample,
        access_test: &mut AccessTest,
    ) -> Result<(), QueryFailure> {
        let mut open = self.client.kept_or_new(&mut None, to).await?;
        let is_current = has_caught_up(&mut open.connection, sample).await?;
        let read = read_logs(&mut open, sample, access_test).await?;
        if is_current {
            access_test.is_complete = read.len() == sample.terms.len();
            access_test
                .passed
                .extend(read.into_iter().chain([sample.login]));
        }

        if self.reads_disks {
            let described = open.connection.describe_settings(to.broker, &["node.id"]);
            let is_denied = matches!(described.await?, Err(ErrorCode::ClusterAuthorizationFailed));
            access_test.shows_settings = Some(!is_denied);
            let listed = open.connection.list_directories(false);
            let listed = timeout(self.client.settings.request_timeout, listed).await;
            access_test.has_hung = listed.is_err();
            access_test.shows_disks = listed.ok().and_then(Result::ok).map(|all| all.is_some());
        }

        // After a query of the disks without an answer, the connection is of no use.
        if !self.reads_disks || access_test.shows_disks.is_some() {
            access_test.denies_unlisted =
                denies_unlisted(&mut open.connection, sample, access_test).await?;
        }

        // These denials are only for the advice, so they come last, and a failure is no obstacle.
        // They are tried also after another denial, so that the advice has all ACLs at once.
        let connection = &mut open.connection;
        if access_test.shows_disks.is_some()
            && let Some(resources) = &sample.check_resources
        {
            access_test.denied_to_checks = denied_to_checks(connection, resources).await.ok();
        }
        if matches!(access_test.obstacle, Some(Obstacle::NoDescribe(_))) && !access_test.has_hung {
            let denied = denied_reads(connection, sample).await;
            access_test.further_denied_reads = denied.unwrap_or_default();
        }
        Ok(())
    }
}

/// Returns those of `resources` on which the broker denies access. Only the diagnostic checks need
/// these resources, and no protection does.
async fn denied_to_checks(
    connection: &mut Connection,
    resources: &CheckResources,
) -> Result<CheckResources, PeerError> {
    let mut denied = CheckResources::default();

    // A broker before Kafka 4.0 gets no such query, neither here nor from the check.
    if let Some(group) = resources.group {
        let described = connection.describe_groups(&[group]).await?;
        if described == Err(Reason::Denied(Permission::DescribeGroups)) {
            denied.group = Some(group);
        }
    }

    denied.topics =
        denied_topics(connection, Operation::DescribeConfigs, &resources.topics).await?;
    Ok(denied)
}

/// The sampled topics on which the broker denies READ.
async fn denied_reads(
    connection: &mut Connection,
    sample: &Sample,
) -> Result<Vec<String>, PeerError> {
    let topics = sample
        .partitions
        .iter()
        .map(|partition| partition.topic.to_string());
    denied_topics(connection, Operation::Read, &Vec::from_iter(topics)).await
}

/// Those of `topics` on which the broker denies `operation`.
async fn denied_topics(
    connection: &mut Connection,
    operation: Operation,
    topics: &[String],
) -> Result<Vec<String>, PeerError> {
    let mut denied = Vec::new();
    for batch in topics.chunks(TOPICS_PER_REQUEST) {
        denied.extend(connection.list_topics_without(operation, batch).await?);
        if denied.len() >= DENIED_TOPICS_MAX {
            break;
        }
    }
    Ok(denied)
}

/// Whether the broker denies access to resources that have no ACL; `None` if that is unknown. A
/// broker logs each denial, so the probe topic is queried only after another denial.
async fn denies_unlisted(
    connection: &mut Connection,
    sample: &Sample,
    access_test: &AccessTest,
) -> Result<Option<bool>, PeerError> {
    let is_denied = access_test.denies_cluster() || !access_test.denied_topics().is_empty();
    let probe_topic = if is_denied { sample.probe } else { None };
    let Some(topic) = probe_topic else {
        let has_tried_cluster = sample.is_cluster_unlisted && access_test.shows_disks.is_some();
        if has_tried_cluster {
            return Ok(Some(access_test.denies_cluster()));
        }
        return Ok((sample.has_unlisted_topic && !is_denied).then_some(false));
    };

    let probe = [QueriedPartition {
        topic: topic.into(),
        topic_id: Uuid::nil(),
        index: PartitionId(0),
        leader_epoch: 0,
        questions: None,
    }];

    // A broker that still has a removed ACL would deny the topic for that reason.
    if !has_caught_up(connection, sample).await? {
        return Ok(None);
    }
    let ends = log_ends::sample(connection, &probe, Edge::End).await?;
    Ok(Some(ends == [Err(NoLogEnd::Denied)]))
}

/// Waits a moment for the broker to apply the ACLs of the sample.
async fn has_caught_up(connection: &mut Connection, sample: &Sample) -> Result<bool, PeerError> {
    for _ in 0..CATCH_UP_TRIES {
        if connection.describe_features().await?.epoch >= sample.offset.0 {
            return Ok(true);
        }
        sleep(CATCH_UP_PAUSE).await;
    }
    Ok(false)
}

/// Tries to read the sampled logs. For each partition that it could read, returns the [`Terms`],
/// the hash of the topic's ACLs.
async fn read_logs(
    open: &mut Identified,
    sample: &Sample,
    access_test: &mut AccessTest,
) -> Result<Vec<Terms>, PeerError> {
    let partitions = &sample.partitions;
    let mut readable_terms = Vec::new();
    let denied = |results: &[Result<LogEnd, NoLogEnd>]| {
        let pairs = partitions.iter().zip(results);
        let denied = pairs.filter(|(_, result)| **result == Err(NoLogEnd::Denied));
        let topics = Vec::from_iter(denied.map(|(partition, _)| partition.topic.to_string()));
        (!topics.is_empty()).then_some(topics)
    };

    access_test.lacks_topic = partitions.is_empty();
    if access_test.lacks_topic {
        return Ok(readable_terms);
    }

    let ends = log_ends::sample(&mut open.connection, partitions, Edge::End).await?;
    access_test.obstacle = denied(&ends).map(Obstacle::NoDescribe);
    if access_test.obstacle.is_none() {
        let logs = Box::pin(log_ends::read(open, partitions)).await?;
        access_test.obstacle = denied(&logs).map(Obstacle::NoRead);
        access_test.has_read = Some(logs.iter().any(Result::is_ok));
        let results = sample.terms.iter().zip(&logs);
        readable_terms.extend(results.filter_map(|(terms, log)| log.is_ok().then_some(*terms)));
    }
    Ok(readable_terms)
}

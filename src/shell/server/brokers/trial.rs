//! Tries at one broker what the protections need: a port, the login and its rights.

use std::time::Duration;

use kraftd_common::reason::{Reason, Right};
use kraftd_core::image::Broker;
use kraftd_core::types::log_end::{LogEnd, NoLogEnd, QueriedPartition, QueryFailure};
use kraftd_core::types::protection::{CheckResources, Obstacle, Sample, Terms, Trial};
use kraftd_core::types::{ErrorCode, PartitionId, PortState, Uuid};
use tokio::time::{sleep, timeout};

use super::log_ends::{self, Identified, Recipient};
use super::probe;
use crate::server::peer::errors::PeerError;
use crate::server::peer::shared::PeerSettings;
use crate::wire::log_ends::Edge;

/// How many times a trial checks whether a broker has applied a change of the ACLs. That is
/// enough unless the broker lags.
const CATCH_UP_TRIES: usize = 10;
const CATCH_UP_PAUSE: Duration = Duration::from_millis(200);
/// The most topics in one Metadata request, whose response lists each of their partitions.
const TOPICS_PER_REQUEST: usize = 50;
/// A trial stops at this many denied topics, which is enough for one command of `kafka-acls.sh`.
/// The next trial finds the others.
const DENIED_TOPICS_MAX: usize = 100;

/// How a controller reaches the brokers.
#[derive(Clone)]
pub struct Trier {
    pub settings: PeerSettings,
    pub cluster_id: String,
    /// The name of the brokers' listener. `None` selects the first listener with the protocol of
    /// `settings`.
    pub listener: Option<String>,
    pub probes_ports: bool,
    pub sends_queries: bool,
    pub reads_disks: bool,
}

impl Trier {
    pub async fn run(&self, broker: &Broker, sample: &Sample) -> Trial {
        let mut trial = Trial::default();
        if self.probes_ports {
            for endpoint in &broker.endpoints {
                if trial.has_open_port != Some(true) {
                    let state = probe::state(&endpoint.host, endpoint.port).await;
                    trial.has_open_port = Some(state == PortState::Accepts);
                }
            }
        }
        if !self.sends_queries {
            return trial;
        }

        let listener = self.listener.as_deref();
        match Recipient::of(broker, &self.settings, &self.cluster_id, listener) {
            None => trial.obstacle = Some(Obstacle::NoListener),
            Some(to) => {
                if let Err(failure) = self.query(&to, sample, &mut trial).await {
                    trial.obstacle = Some(Obstacle::Query(failure));
                    let has_proof = trial.denies_cluster() && sample.is_cluster_unlisted;
                    trial.denies_unlisted = has_proof.then_some(true);
                }
            }
        }
        trial
    }

    async fn query(
        &self,
        to: &Recipient,
        sample: &Sample,
        trial: &mut Trial,
    ) -> Result<(), QueryFailure> {
        let mut open = log_ends::open(&self.settings, to, log_ends::RESPONSE_BYTES_MAX).await?;
        let is_current = has_caught_up(&mut open, sample).await?;
        let read = read_logs(&mut open, sample, trial).await?;
        if is_current {
            trial.is_complete = read.len() == sample.terms.len();
            trial.passed.extend(read.into_iter().chain([sample.login]));
        }
        if self.reads_disks {
            let described = open.connection.describe_settings(to.broker, &["node.id"]);
            let is_denied = matches!(described.await?, Err(ErrorCode::ClusterAuthorizationFailed));
            trial.shows_settings = Some(!is_denied);
            let listed = open.connection.list_directories(false);
            let listed = timeout(self.settings.request_timeout, listed).await;
            trial.has_hung = listed.is_err();
            trial.shows_disks = listed.ok().and_then(Result::ok).map(|all| all.is_some());
        }
        // After a query of the disks without an answer, the connection is of no use.
        if !self.reads_disks || trial.shows_disks.is_some() {
            trial.denies_unlisted = denies_unlisted(&mut open, sample, trial).await?;
        }

        // These permissions are only advice, so they come last, and a failure is no obstacle.
        if trial.shows_disks == Some(true)
            && let Some(resources) = &sample.check_resources
        {
            trial.denied_to_checks = denied_to_checks(&mut open, resources).await.ok();
        }
        Ok(())
    }
}

/// Those of `resources` on which the broker denies the queries of the checks.
async fn denied_to_checks(
    open: &mut Identified,
    resources: &CheckResources,
) -> Result<CheckResources, PeerError> {
    let connection = &mut open.connection;
    let mut denied = CheckResources::default();

    // A broker before Kafka 4.0 gets no such query, neither here nor from the check.
    if let Some(group) = resources.group {
        let described = connection.describe_groups(&[group]).await?;
        if described == Err(Reason::Denied(Right::DescribeGroups)) {
            denied.group = Some(group);
        }
    }

    for batch in resources.topics.chunks(TOPICS_PER_REQUEST) {
        let topics = connection.list_topics_without_settings(batch).await?;
        denied.topics.extend(topics);
        if denied.topics.len() >= DENIED_TOPICS_MAX {
            break;
        }
    }
    Ok(denied)
}

/// Whether the broker denies access to resources that have no ACL; `None` if that is unknown. A
/// broker logs each denial, so the probe topic is queried only after another denial.
async fn denies_unlisted(
    open: &mut Identified,
    sample: &Sample,
    trial: &Trial,
) -> Result<Option<bool>, PeerError> {
    let is_denied = trial.denies_cluster() || !trial.denied_topics().is_empty();
    let probe_topic = if is_denied { sample.probe } else { None };
    let Some(topic) = probe_topic else {
        let has_tried_cluster = sample.is_cluster_unlisted && trial.shows_disks.is_some();
        if has_tried_cluster {
            return Ok(Some(trial.denies_cluster()));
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
    if !has_caught_up(open, sample).await? {
        return Ok(None);
    }
    let ends = log_ends::sample(&mut open.connection, &probe, Edge::End).await?;
    Ok(Some(ends == [Err(NoLogEnd::Denied)]))
}

/// Waits a moment for the broker to apply the ACLs of the sample.
async fn has_caught_up(open: &mut Identified, sample: &Sample) -> Result<bool, PeerError> {
    for _ in 0..CATCH_UP_TRIES {
        if open.connection.describe_features().await?.epoch >= sample.offset.0 {
            return Ok(true);
        }
        sleep(CATCH_UP_PAUSE).await;
    }
    Ok(false)
}

/// Tries to read the sampled logs. Returns the terms of each partition that it could read.
async fn read_logs(
    open: &mut Identified,
    sample: &Sample,
    trial: &mut Trial,
) -> Result<Vec<Terms>, PeerError> {
    let partitions = &sample.partitions;
    let mut readable_terms = Vec::new();
    let denied = |results: &[Result<LogEnd, NoLogEnd>]| {
        let pairs = partitions.iter().zip(results);
        let denied = pairs.filter(|(_, result)| **result == Err(NoLogEnd::Denied));
        let topics = Vec::from_iter(denied.map(|(partition, _)| partition.topic.to_string()));
        (!topics.is_empty()).then_some(topics)
    };

    trial.lacks_topic = partitions.is_empty();
    if trial.lacks_topic {
        return Ok(readable_terms);
    }

    let ends = log_ends::sample(&mut open.connection, partitions, Edge::End).await?;
    trial.obstacle = denied(&ends).map(Obstacle::NoDescribe);
    if trial.obstacle.is_none() {
        let logs = Box::pin(log_ends::read(open, partitions)).await?;
        trial.obstacle = denied(&logs).map(Obstacle::NoRead);
        trial.has_read = Some(logs.iter().any(Result::is_ok));
        let results = sample.terms.iter().zip(&logs);
        readable_terms.extend(results.filter_map(|(terms, log)| log.is_ok().then_some(*terms)));
    }
    Ok(readable_terms)
}

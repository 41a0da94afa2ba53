//! A cluster as a broker shows it to any client, for commands that cannot get the metadata log.

use std::collections::BTreeSet;

use super::brokers::{Brokers, MIN_ISR};
use crate::advice::facts::source::BrokerView;
use crate::advice::facts::voter::{Answer, VoterFacts};
use crate::config::HostPort;
use crate::image::replayer::{OnFault, Replayer};
use crate::image::{Image, configs};
use crate::records::{
    ConfigRecord, Endpoint, FeatureLevelRecord, Record, RegisterBrokerRecord, TopicRecord,
};
use crate::server::PeerSettings;
use crate::server::brokers::listing::Reassignments;
use crate::server::peer::{Connection, PeerError};
use crate::types::ids::DIR_UNASSIGNED;
use crate::types::layers::Place;
use crate::types::{ErrorCode, Failure, FailureKind, NodeId, Offset, SecurityProtocol};

const CLEANUP: &str = "cleanup.policy";
/// The keys of a topic that checks read.
const KEYS: [&str; 5] = [
    MIN_ISR,
    CLEANUP,
    "unclean.leader.election.enable",
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];
/// The topics in one request.
const BATCH: usize = 500;

pub(crate) struct ClientView {
    /// A broker that has replicas, but is not listed, is fenced in this image.
    pub(crate) image: Image,
    /// The leader's report, if the broker got one.
    pub(crate) leader: Option<Answer>,
    pub(crate) limits: BrokerView,
}

impl ClientView {
    pub(crate) async fn read(settings: &PeerSettings, brokers: &Brokers) -> Result<Self, Failure> {
        let address = &brokers.entrance;
        Self::query(settings, address).await.map_err(|why| {
            FailureKind::Unreachable.with(format!("Cannot query a broker at {address}: {why}"))
        })
    }

    async fn query(settings: &PeerSettings, address: &HostPort) -> Result<Self, Failure> {
        let open = async || {
            let connection = Connection::open(settings, address).await;
            connection.map(Connection::allowing_slow_responses)
        };
        // Without a leader, these requests block their connections.
        let (quorum, moves) =
            tokio::join!(async { open().await?.describe_quorum().await }, async {
                open().await?.list_reassignments().await
            },);
        let moves = moves.unwrap_or(Err(ErrorCode::RequestTimedOut));
        let refusal = moves.as_ref().err().copied();
        let mut reader = Reader {
            connection: open().await.map_err(failed)?,
            protocol: settings.protocol(),
            replayer: Replayer::empty(OnFault::Stop),
            without_settings: BTreeSet::new(),
        };
        let names = async { open().await?.list_topics().await }
            .await
            .ok()
            .flatten();
        reader.features().await?;
        reader
            .partitions(names.as_deref(), moves.unwrap_or_default())
            .await?;
        let topics_without_settings = reader.settings().await?;
        let leader = quorum
            .ok()
            .and_then(|it| VoterFacts::forwarded(it, address));
        Ok(Self {
            image: reader.replayer.image().clone(),
            limits: BrokerView {
                address: address.clone(),
                has_leader: leader.is_some(),
                refusal,
                topics_without_settings,
            },
            leader,
        })
    }
}

fn failed(error: PeerError) -> Failure {
    error.text.into()
}

/// Turns the responses of a broker into records.
struct Reader {
    connection: Connection,
    protocol: SecurityProtocol,
    replayer: Replayer,
    /// A request for the settings of these topics would be denied, and logged.
    without_settings: BTreeSet<String>,
}

impl Reader {
    fn add(&mut self, record: impl Into<Record>) -> Result<(), Failure> {
        let added = self.replayer.record(&record.into(), Offset::ZERO);
        added.map_err(|bad| bad.cause.to_string().into())
    }

    async fn features(&mut self) -> Result<(), Failure> {
        let features = self.connection.describe_features().await.map_err(failed)?;
        for (name, feature_level) in features.levels {
            // A level that this release does not know changes no response to clients.
            let _ = self.add(FeatureLevelRecord {
                name,
                feature_level,
                ..Default::default()
            });
        }
        Ok(())
    }

    /// Without `names`, of all topics.
    async fn partitions(
        &mut self,
        names: Option<&[String]>,
        mut moves: Reassignments,
    ) -> Result<(), Failure> {
        let cluster = self.connection.describe_cluster().await.map_err(failed)?;
        let cluster = cluster.map_err(|code| format!("DescribeCluster failed with {code}"))?;
        let is_listed = |id: i32| cluster.controllers.contains_key(&NodeId(id));
        let mut ids = BTreeSet::from_iter(cluster.controllers.keys().map(|it| it.0));
        let mut batches = names.map_or_else(|| vec![&[][..]], |all| all.rchunks(BATCH).collect());
        let mut from = None;
        while let Some(batch) = batches.last() {
            let page = self
                .connection
                .list_partitions(batch, from)
                .await
                .map_err(failed)?;
            self.without_settings.extend(page.without_settings);
            for (name, mut it) in page.partitions {
                if self.replayer.image().topic_by_id(it.topic_id).is_none() {
                    self.add(TopicRecord {
                        name: name.clone(),
                        topic_id: it.topic_id,
                        ..Default::default()
                    })?;
                }
                // A fenced broker stays in an ISR only as its last member.
                if let Some(id) = it
                    .isr
                    .iter()
                    .find(|id| it.isr.len() > 1 && !is_listed(**id))
                {
                    return Err(format!(
                        "broker {id} runs, but the clients of this listener do not see it. Try \
                         again with a listener that all brokers have"
                    )
                    .into());
                }
                // A reassignment may have ended between the two responses.
                let lists = moves.remove(&(name, it.partition_id));
                let lists =
                    lists.filter(|all| all.iter().flatten().all(|id| it.replicas.contains(id)));
                [it.adding_replicas, it.removing_replicas] = lists.unwrap_or_default();
                for (id, directory) in it.replicas.iter().zip(&mut it.directories) {
                    if !is_listed(*id) {
                        ids.insert(*id);
                        *directory = DIR_UNASSIGNED;
                    }
                }
                self.add(it)?;
            }
            from = page.next;
            if from.is_none() {
                batches.pop();
            }
        }
        ids.into_iter().try_for_each(|broker_id| {
            self.add(RegisterBrokerRecord {
                broker_id,
                fenced: !is_listed(broker_id),
                end_points: Vec::from_iter(cluster.controllers.get(&NodeId(broker_id)).map(|at| {
                    Endpoint {
                        // A client does not learn the name of its listener.
                        name: self.protocol.name().to_owned(),
                        host: at.host.clone(),
                        port: at.port,
                        security_protocol: self.protocol.id(),
                        ..Endpoint::default()
                    }
                })),
                rack: cluster.racks.get(&NodeId(broker_id)).cloned(),
                ..Default::default()
            })
        })
    }

    /// Sets the values in effect on each topic. Returns the number of topics that hide them.
    async fn settings(&mut self) -> Result<usize, Failure> {
        let topics = self.replayer.image().topics();
        let mut names = Vec::from_iter(topics.map(|topic| topic.name().to_owned()));
        let mut hidden = names
            .extract_if(.., |name| self.without_settings.contains(name))
            .count();
        for some in names.chunks(BATCH) {
            let found = self
                .connection
                .list_settings(configs::TOPIC, some, Some(&KEYS));
            let found = found.await.map_err(failed)?;
            hidden += some.len().saturating_sub(found.values().flatten().count());
            for (topic, settings) in found {
                for (name, layers) in settings.unwrap_or_default() {
                    // The file of a broker does not decide on elections.
                    let counts = |place| {
                        matches!(place, Place::Own | Place::Cluster)
                            || [MIN_ISR, CLEANUP].contains(&&*name)
                    };
                    let Some(layer) = layers.first().filter(|it| counts(it.place)) else {
                        continue;
                    };
                    self.add(ConfigRecord {
                        resource_type: configs::TOPIC,
                        resource_name: topic.clone(),
                        name,
                        value: Some(layer.value.clone()),
                        ..Default::default()
                    })?;
                }
            }
        }
        Ok(hidden)
    }
}

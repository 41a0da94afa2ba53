//! What the quorum and the brokers report, and waits for it.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition as Partition;
use kafka_protocol::messages::{ApiVersionsRequest, MetadataRequest, TopicName};

use super::Cluster;
use crate::harness::security::{HARNESS, password};
use crate::harness::{Login, View, call, connect_for_poll, describe_quorum, now, until, until_ok};

/// For a machine that is busy with other tests.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The state of a partition as reported by a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Row {
    pub(crate) index: i32,
    pub(crate) leader: Option<i32>,
    pub(crate) replicas: Vec<i32>,
    /// Sorted, as is `elr`.
    pub(crate) isr: Vec<i32>,
    pub(crate) elr: Vec<i32>,
}

impl Row {
    pub(crate) fn parse(line: &str) -> Self {
        let words: Vec<&str> = line.split(' ').collect();
        let ids = |word: &str| -> Vec<i32> {
            let ids = word.split(',').filter(|id| *id != "-");
            ids.map(|id| id.parse().expect("a broker's id")).collect()
        };
        let sorted = |word| {
            let mut ids = ids(word);
            ids.sort_unstable();
            ids
        };
        let [index, leader, replicas, isr, elr] = words[..] else {
            panic!("not a partition: {line}");
        };
        Self {
            index: index.parse().expect("a number"),
            leader: leader.parse().ok(),
            replicas: ids(replicas),
            isr: sorted(isr),
            elr: sorted(elr),
        }
    }

    pub(crate) fn is_led_by_preferred(&self) -> bool {
        self.leader == self.replicas.first().copied()
    }

    pub(crate) fn is_all_in_sync(&self) -> bool {
        self.isr.len() == self.replicas.len() && self.leader.is_some()
    }
}

impl Cluster {
    /// For the `view_port` of each controller.
    pub(crate) fn login(&self) -> Option<Login> {
        self.security.as_ref().map(|_| Login {
            user: HARNESS.to_owned(),
            password: password(HARNESS),
        })
    }

    /// The view of the leader with the highest epoch, if any controller leads now. Panics if an
    /// epoch has had two leaders.
    #[track_caller]
    pub(crate) fn view(&mut self) -> Option<View> {
        let (login, ids) = (self.login(), self.started_controllers());
        let awake = ids.iter().filter(|id| !self.node(**id).is_paused);
        let views =
            awake.filter_map(|id| describe_quorum(self.node(*id).view_port, login.as_ref()));
        let views = Vec::from_iter(views);
        for view in &views {
            let leader = *self.leaders.entry(view.epoch).or_insert(view.leader);
            assert_eq!(leader, view.leader, "two leaders of epoch {}", view.epoch);
        }
        views.into_iter().max_by_key(|view| view.epoch)
    }

    /// Waits for a leader other than these nodes that has committed a record in its epoch.
    #[track_caller]
    pub(crate) fn until_led(&mut self, not_by: &[i32]) -> View {
        let mut found = None;
        until("a leader", TIMEOUT, || {
            self.fail_if_ended();
            found = self.view().filter(|view| {
                let is_other = !not_by.contains(&view.leader);
                is_other && view.high_watermark >= 0
            });
            found.is_some()
        });
        found.expect("the wait ended with one")
    }

    /// Waits until all running voters and observers reach the current high watermark. Returns it.
    #[track_caller]
    pub(crate) fn until_caught_up(&mut self) -> i64 {
        let mut target = -1;
        let running = self.started_controllers();
        until(&format!("{running:?} have caught up"), TIMEOUT, || {
            self.fail_if_ended();
            let Some(view) = self.view() else {
                return false;
            };
            if target < 0 {
                target = view.high_watermark;
            }
            // A node that lost its disk is listed twice for some minutes, also with its old
            // directory.
            let mut ends: BTreeMap<i32, i64> = BTreeMap::new();
            for (id, end) in view.voters.iter().chain(&view.observers) {
                let known = ends.entry(*id).or_insert(*end);
                *known = (*known).max(*end);
            }
            let is_there = |id: &i32| ends.get(id).is_some_and(|end| *end >= target);
            target >= 0 && view.high_watermark >= target && running.iter().all(is_there)
        });
        target
    }

    /// Waits for the active controller.
    #[track_caller]
    pub(crate) fn leader(&mut self) -> i32 {
        self.until_led(&[]).leader
    }

    /// Fails the test if a controller or the only broker has ended by itself.
    #[track_caller]
    fn fail_if_ended(&mut self) {
        for id in self.started_controllers() {
            assert!(self.runs(id), "controller {id} ended");
        }
        if self.brokers().len() == 1 {
            self.fail_if_broker_ended();
        }
    }

    #[track_caller]
    pub(crate) fn fail_if_broker_ended(&mut self) {
        for id in self.started_brokers() {
            assert!(self.runs(id), "broker {id} ended");
        }
    }

    /// Waits until the brokers have applied everything that is committed, and one more record: a
    /// broker reports an offset before it has applied ACLs and configs.
    #[track_caller]
    pub(crate) fn until_current(&mut self, brokers: &[i32]) {
        let committed = self.until_led(&[]).high_watermark;
        let request = ApiVersionsRequest::default()
            .with_client_software_name("compat".into())
            .with_client_software_version("1".into());
        for id in brokers {
            until("a current broker", 2 * TIMEOUT, || {
                let stream = connect_for_poll(self.port(*id), None);
                let answer = stream.and_then(|mut stream| call(&mut stream, 3, &request));
                answer.is_ok_and(|answer| answer.finalized_features_epoch >= committed)
            });
        }
    }

    /// As one broker knows them; `None` if it does not respond or lacks the topic.
    pub(crate) fn partitions(&self, broker: i32, topic: &'static str) -> Option<Vec<Partition>> {
        let topic = MetadataRequestTopic::default().with_name(Some(TopicName(topic.into())));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(false);
        let mut stream = connect_for_poll(self.port(broker), None).ok()?;
        let topic = call(&mut stream, 12, &request).ok()?.topics.pop()?;
        (topic.error_code == 0).then_some(topic.partitions)
    }

    /// The partitions as an admin client gets them from any broker.
    pub(crate) fn rows(&mut self, topic: &str) -> Result<Vec<Row>, String> {
        let lines = self.try_job("partitions", &[topic])?;
        Ok(lines.iter().map(|line| Row::parse(line)).collect())
    }

    /// Waits until all partitions of a topic are as `wanted`, and returns the duration.
    #[track_caller]
    pub(crate) fn until_rows(
        &mut self,
        what: &str,
        topic: &str,
        wanted: impl Fn(&Row) -> bool,
    ) -> Duration {
        let start = now();
        until_ok(TIMEOUT, || {
            let last = self.rows(topic);
            let is_done = matches!(&last, Ok(rows) if !rows.is_empty() && rows.iter().all(&wanted));
            is_done
                .then_some(())
                .ok_or_else(|| format!("{what}: {last:?}"))
        });
        start.elapsed()
    }
}

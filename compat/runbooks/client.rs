//! An application that uses the brokers with Kafka's Java clients.

use crate::harness::{Cluster, Driver, release};

/// It uses only partition 0 of a topic. Any error fails the test.
pub(super) struct Client {
    driver: Driver,
    bootstrap: String,
}

impl Client {
    pub(super) fn new(cluster: &Cluster, brokers: &[i32]) -> Self {
        Self {
            driver: Driver::on_demand(release(), "", None),
            bootstrap: cluster.addresses(brokers),
        }
    }

    pub(super) fn with_config(mut self, file: &str) -> Self {
        self.driver.job(&["clients", file]);
        self
    }

    /// Runs a job of the driver at the brokers.
    #[track_caller]
    pub(super) fn job(&mut self, name: &str, args: &[&str]) -> Vec<String> {
        self.driver.job(&[&[name, &self.bootstrap], args].concat())
    }

    /// Creates a topic with these replicas: `7,8` for one partition, `7,8;8,7` for two.
    #[track_caller]
    pub(super) fn create(&mut self, topic: &str, replicas: &str) {
        let words = ["create-assigned", &self.bootstrap, topic, replicas];
        if let Err(error) = self.driver.try_job(&words) {
            // If a failover loses the response, the client's next attempt finds its own topic.
            assert!(error.contains("TopicExistsException"), "{topic}: {error}");
        }
    }

    /// The sorted names, without internal topics.
    #[track_caller]
    pub(super) fn topics(&mut self) -> Vec<String> {
        let lines = self.job("topics", &[]);
        let names = lines.iter().filter_map(|line| line.split(' ').next());
        names.map(str::to_owned).collect()
    }

    #[track_caller]
    pub(super) fn send(&mut self, topic: &str, message: &str) {
        self.job("send", &[topic, message]);
    }

    #[track_caller]
    pub(super) fn read(&mut self, topic: &str) -> Vec<String> {
        self.job("read", &[topic])
    }

    #[track_caller]
    pub(super) fn commit(&mut self, group: &str, topic: &str, offset: usize) {
        self.job("commit", &[group, topic, &offset.to_string()]);
    }

    #[track_caller]
    pub(super) fn committed(&mut self, group: &str, topic: &str) -> usize {
        let lines = self.job("committed", &[group, topic]);
        lines[0].parse().expect("an offset")
    }
}

//! The ports and processes of several Java brokers. Each scenario writes their files itself.

use std::collections::BTreeMap;
use std::ops::{Index, IndexMut};

use super::ports::free_port;
use super::process::Server;

/// Indexing gives the process of a broker. Dropping kills all.
pub(crate) struct Brokers {
    ports: BTreeMap<i32, u16>,
    processes: BTreeMap<i32, Server>,
}

impl Brokers {
    /// Nothing runs yet.
    pub(crate) fn new(ids: &[i32]) -> Self {
        let ports = ids.iter().map(|id| (*id, free_port())).collect();
        Self {
            ports,
            processes: BTreeMap::new(),
        }
    }

    /// Returns the port of a further broker.
    pub(crate) fn add(&mut self, id: i32) -> u16 {
        *self.ports.entry(id).or_insert_with(free_port)
    }

    pub(crate) fn ids(&self) -> Vec<i32> {
        self.ports.keys().copied().collect()
    }

    /// Those with a process.
    pub(crate) fn running(&self) -> Vec<i32> {
        self.processes.keys().copied().collect()
    }

    pub(crate) fn port(&self, id: i32) -> u16 {
        self.ports[&id]
    }

    pub(crate) fn address(&self, id: i32) -> String {
        format!("localhost:{}", self.port(id))
    }

    pub(crate) fn addresses(&self, ids: &[i32]) -> String {
        Vec::from_iter(ids.iter().map(|id| self.address(*id))).join(",")
    }

    pub(crate) fn run(&mut self, id: i32, process: Server) {
        self.processes.insert(id, process);
    }

    /// The brokers are unfenced when this returns.
    #[track_caller]
    pub(crate) fn until_started(&mut self, ids: &[i32]) {
        for id in ids {
            self[*id].until_says("Kafka Server started");
        }
    }

    #[track_caller]
    pub(crate) fn take(&mut self, id: i32) -> Server {
        self.processes.remove(&id).expect("the broker runs")
    }

    /// SIGKILL, if the broker runs.
    pub(crate) fn kill(&mut self, id: i32) {
        self.processes.remove(&id);
    }

    #[track_caller]
    pub(crate) fn fail_if_ended(&mut self) {
        for (id, process) in &mut self.processes {
            assert!(process.is_running(), "broker {id} ended");
        }
    }
}

impl Index<i32> for Brokers {
    type Output = Server;

    fn index(&self, id: i32) -> &Server {
        &self.processes[&id]
    }
}

impl IndexMut<i32> for Brokers {
    fn index_mut(&mut self, id: i32) -> &mut Server {
        self.processes.get_mut(&id).expect("the broker runs")
    }
}

//! The machines of a scenario. Each has the number of the node that runs there.

use std::collections::BTreeMap;
use std::thread;

use crate::harness::namespace::{configure, enter, new_machine};
use crate::harness::{Server, free_port};

pub(super) const VOTERS: [i32; 3] = [1, 2, 3];
/// The voter with the mistake.
pub(super) const ODD: i32 = 1;
/// The machine of that voter's clone.
pub(super) const CLONE: i32 = 4;
pub(super) const BROKER: i32 = 100;
pub(super) const SECOND_BROKER: i32 = 101;
pub(super) const ALL: [i32; 6] = [1, 2, 3, CLONE, BROKER, SECOND_BROKER];

pub(super) enum Hosts {
    /// One machine, with a port for each node. It needs no rights, but cannot cut a link.
    Loopback(BTreeMap<i32, u16>),
    /// Each process holds the network namespace and the host name of a machine.
    Namespaces(BTreeMap<i32, Server>),
}

impl Hosts {
    pub(super) fn loopback() -> Self {
        Self::Loopback(ALL.map(|host| (host, free_port())).into())
    }

    /// The calling thread moves to the switch of the new network, which has no way out.
    pub(super) fn namespaces() -> Self {
        enter(&new_machine("localhost"));
        configure(
            "ip link add switch up address 02:00:00:00:00:01 type bridge
             ip address add 192.0.2.254/24 dev switch",
        );
        let hosts = Self::Namespaces(BTreeMap::from(ALL.map(|host| {
            let holder = new_machine(&format!("host-{host}"));
            let pid = holder.pid();
            configure(&format!(
                "ip link add port{host} up master switch type veth peer name eth0 netns {pid}"
            ));
            (host, holder)
        })));
        for host in ALL {
            let script = format!("ip address add 192.0.2.{host}/24 dev eth0; ip link set eth0 up");
            hosts.on(host, || configure(&script));
        }
        hosts
    }

    pub(super) fn name(&self, host: i32) -> String {
        match self {
            Self::Loopback(_) => "127.0.0.1".to_owned(),
            Self::Namespaces(_) => format!("host-{host}"),
        }
    }

    pub(super) fn port(&self, host: i32) -> u16 {
        match self {
            Self::Loopback(ports) => ports[&host],
            Self::Namespaces(_) => 9093,
        }
    }

    pub(super) fn address(&self, host: i32) -> String {
        format!("{}:{}", self.name(host), self.port(host))
    }

    /// Does `work` on a machine.
    pub(super) fn on<T: Send>(&self, host: i32, work: impl FnOnce() -> T + Send) -> T {
        let Self::Namespaces(holders) = self else {
            return work();
        };
        thread::scope(|scope| {
            let visitor = scope.spawn(|| {
                enter(&holders[&host]);
                work()
            });
            visitor.join().expect("work without a failure")
        })
    }

    pub(super) fn set_link(&self, host: i32, is_up: bool) {
        assert!(matches!(self, Self::Namespaces(_)), "loopback has no links");
        let master = if is_up { "master switch" } else { "nomaster" };
        configure(&format!("ip link set port{host} {master}"));
    }
}

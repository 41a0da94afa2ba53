//! Dynamic voters whose advertised address is not the one in the voter set.

use super::World;
use crate::host::Address;

impl World {
    pub(super) fn advertise_untested_addresses(&mut self) {
        // Only the addresses in the voter set work.
        for host in &mut self.hosts {
            host.address = Address::Unreachable;
        }
        self.kill_all();
        for _ in 0..4 {
            self.until_leader("a leader with a wrong advertised address", None);
            self.until_progress("with wrong advertised addresses", 10);
            invariant!(
                self.recorded_hosts().all(|host| host.starts_with("node")),
                "the voter set has an address that nobody has reached"
            );
            self.kill(self.leader_now());
        }

        // A majority has moved. Only these voters can win, because no request for a vote reaches
        // them, and the others can follow them only at their advertised addresses.
        let majority = self.config.voters / 2 + 1;
        for (at, host) in self.hosts.iter_mut().enumerate() {
            host.address = if at < majority {
                Address::Moved
            } else {
                Address::Original
            };
        }
        self.kill_all();
        self.until_leader("a leader after a majority has moved", None);
        self.until_progress("after a majority has moved", 10);
        self.reach("the new addresses in the voter set", |world| {
            let new_hosts = world
                .recorded_hosts()
                .filter(|host| host.starts_with("other"));
            new_hosts.count() == majority
        });
    }

    fn recorded_hosts(&self) -> impl Iterator<Item = &str> {
        let leader = self.hosts[self.leader_now()].raft().into_iter();
        let voters = leader.flat_map(|raft| raft.voters());
        voters.map(|voter| voter.endpoints[0].1.as_str())
    }
}

//! What the brokers have in the two histories, and so whether a stop of the quorum saves anything.

use kraftd_core::types::NodeId;
use kraftd_core::types::conflict::HaltScope;

use super::voters::Voters;
use crate::brokers::FIRST;
use crate::brokers::broker::Broker;
use crate::chance::pick;
use crate::clients::admin;
use crate::host::{Host, formatted};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stakes {
    /// The old history has no topic. In all other cases it has one on two brokers.
    Nothing,
    /// Both brokers have started in the new history.
    AllJoined,
    NoneJoined,
    /// One broker has started in the new history, and has a topic there.
    OneJoined,
    /// The majority has both brokers too, but no process of them: it may be the older history.
    AllSilent,
}

impl Stakes {
    pub(super) const ALL: [Self; 5] = [
        Self::Nothing,
        Self::AllJoined,
        Self::NoneJoined,
        Self::OneJoined,
        Self::AllSilent,
    ];

    pub(super) const fn stop_the_quorum(self) -> bool {
        !matches!(self, Self::Nothing | Self::AllJoined)
    }
}

impl Voters {
    /// Starts so many brokers, and creates a topic on them. All running voters then have it.
    pub(super) fn create_topic(&mut self, brokers: usize, life: u64) {
        for id in (FIRST..).take(brokers) {
            let mut broker = Broker::new(id, &mut self.rng);
            broker.life = life;
            self.brokers.push(broker);
        }
        let has_topic = |voters: &Self| {
            let mut images = (0..voters.hosts.len()).filter_map(|at| voters.image(at));
            images.all(|image| image.topic_count() > 0)
        };
        let runs_all = |voters: &Self, at: usize| {
            let runs = |id| {
                voters
                    .image(at)?
                    .broker(NodeId(id))
                    .filter(|known| !known.fenced)
            };
            voters.hosts[at].is_active() && (FIRST..).take(brokers).all(|id| runs(id).is_some())
        };
        for _ in 0..100 {
            if has_topic(self) {
                return self.until_all_commit("a topic on the disks");
            }
            if let Some(at) = (0..self.hosts.len()).find(|at| runs_all(self, *at)) {
                self.call(at, 7, admin::create_on_all("orders", brokers));
            }
            self.wait(500);
        }
        invariant!(false, "no topic on {brokers} brokers");
    }

    pub(super) fn fill_old_history(&mut self, stakes: Stakes) {
        if stakes != Stakes::Nothing {
            self.create_topic(2, 1);
        }
        self.brokers.clear();
    }

    pub(super) fn fill_new_history(&mut self, stakes: Stakes) {
        match stakes {
            Stakes::NoneJoined => {}
            Stakes::OneJoined => self.create_topic(1, 2),
            Stakes::Nothing | Stakes::AllJoined => self.create_topic(2, 2),
            Stakes::AllSilent => {
                self.create_topic(2, 2);
                self.brokers.clear();
                // Requests that are under way must not reach the next leader.
                self.wait(600);
                self.make_history(&Vec::from_iter(1..self.hosts.len()));
            }
        }
    }

    /// With a higher epoch, the old voter can win an election before any conflict shows.
    pub(super) fn old_voter_wins(&mut self) -> bool {
        let leads = |voters: &Self| voters.hosts[0].raft().is_some_and(|raft| raft.is_leader());
        self.lag_ms = pick(&mut self.rng, &[0, 0, 300, 800]);
        self.restart(0);
        self.until("the old voter leads or knows its reach", |voters| {
            leads(voters)
                || voters
                    .old_reach()
                    .is_some_and(|reach| reach != HaltScope::Undecided)
        });
        self.lag_ms = 0;
        leads(self)
    }

    fn old_reach(&self) -> Option<HaltScope> {
        Some(self.hosts[0].raft()?.conflict()?.halt_scope)
    }

    /// The decision must outlast restarts, also when the brokers are down by then.
    pub(super) fn go_on_without_the_old_voter(&mut self) {
        let history = self.invariant.histories[&1];
        invariant!(
            self.old_reach() == Some(HaltScope::Voter),
            "the quorum stops, and saves nothing"
        );
        self.wait(1_000);
        self.brokers.clear();
        for _ in 0..2 {
            self.restart_some(self.hosts.len());
            let rafts = self.hosts[1..].iter().filter_map(Host::raft);
            let end = rafts.map(|raft| raft.log_end()).max();
            self.until("commits beside the old voter", |voters| {
                let mut rafts = voters.hosts[1..].iter().filter_map(Host::raft);
                rafts.all(|raft| raft.high_watermark() > end && raft.conflict().is_none())
            });
        }
        self.kill(0);
        self.hosts[0].disk.memory = formatted(self.hosts[0].key, &self.config);
        self.invariant.frozen.clear();
        self.restart(0);
        self.until_all_commit("commits on the emptied voter");
        let histories = &self.invariant.histories;
        invariant!(
            histories.values().all(|own| *own == history),
            "the logs are {histories:?}"
        );
    }
}

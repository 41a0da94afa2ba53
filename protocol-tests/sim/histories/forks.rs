//! The machines of a majority go back to a snapshot, so two histories have a common start. The
//! voters of the minority have stopped at different times, so their logs differ in length.

use super::voters::Voters;

impl Voters {
    /// Returns the size of the minority, which has the first voters and the only topic.
    pub(super) fn roll_back_a_majority(&mut self) -> usize {
        let (count, minority) = (self.hosts.len(), (self.hosts.len() - 1) / 2);
        self.make_history(&Vec::from_iter(0..count));
        let snapshots = self.hosts[minority..].iter();
        let snapshots = Vec::from_iter(snapshots.map(|host| host.disk.memory.fork()));
        self.create_topic(2, 1);
        self.brokers.clear();
        for at in 0..minority {
            // The commit offset reaches the disk within a second.
            self.wait(2_500);
            self.kill(at);
        }
        for (at, snapshot) in (minority..).zip(snapshots) {
            self.kill(at);
            self.hosts[at].disk.memory = snapshot;
        }
        self.wait(600);
        self.make_history(&Vec::from_iter(minority..count));
        minority
    }
}

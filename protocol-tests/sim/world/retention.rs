//! The default retention, whose last hour lasts a few seconds here. `logs_changed.rs` has the
//! invariant of each deletion. The script checks the outcome: the log of the last period stays, and
//! older goes.

use kraftd_core::types::Offset;

use super::World;
use crate::edges::REPLAYABLE_MS;

impl World {
    pub(super) fn keep_the_last_period(&mut self) {
        for round in 0..2 * self.config.voters {
            let recent = self.invariants.images.end();
            let began = self.now;

            // A node reads the free space at its start too, and must not forget the period.
            self.kill(round % self.config.voters);
            self.until_leader("a leader after a crash", None);
            self.wait(REPLAYABLE_MS / 4);

            let is_within_period = self.now - began < REPLAYABLE_MS;
            for host in self.hosts.iter().filter(|_| is_within_period) {
                invariant!(
                    host.disk.start <= recent,
                    "a log starts at {}, after the records of the last period from {recent} on",
                    host.disk.start
                );
            }
            self.until_all_follow();
        }

        self.until_counted("snapshot deleted between two others");
        self.reach("the deletion of an older period", |world| {
            let mut voters = world.hosts.iter().take(world.config.voters);
            voters.all(|host| host.disk.start > Offset::ZERO)
        });
    }
}

//! What operators meet. One broker always stays intact.

use kraftd_core::image::ConfigResource;
use kraftd_diagnosis::remedies::Action;

use crate::brokers::broker::Stage;
use crate::brokers::replica::{Replica, THROTTLED_RATE, THROTTLED_REPLICAS, of_broker};
use crate::chance::pick;
use crate::clients::admin;
use crate::world::World;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    Stopped,
    Crashed,
    DisksLost,
    DirectoryFailed,
    Retired,
    SlowRecovery,
    CrashLoop,
    Unreachable,
    Slow,
    Throttled,
}

const ALL: [Trouble; 12] = {
    use Trouble::*;
    [
        Stopped,
        Stopped,
        Crashed,
        DisksLost,
        DisksLost,
        DirectoryFailed,
        Retired,
        SlowRecovery,
        CrashLoop,
        Unreachable,
        Slow,
        Throttled,
    ]
};

impl World {
    pub(super) fn cause_troubles(&mut self) {
        let mut order = Vec::from_iter(0..self.brokers.len());
        self.operator.rng.shuffle(&mut order);
        order.truncate(1 + self.operator.rng.below(order.len() as u64 - 1) as usize);
        for at in order {
            let trouble = pick(&mut self.operator.rng, &ALL);
            self.log_broker(at, &format!("gets the trouble {trouble:?}"));
            self.operator.broken.insert(self.brokers[at].id);
            self.cause(at, trouble);
            let pause_ms = pick(&mut self.operator.rng, &[0, 300, 2_500, 2_500]);
            self.wait(pause_ms);
        }
    }

    fn cause(&mut self, at: usize, trouble: Trouble) {
        let mut partitions = admin::partitions(self.invariants.images.newest());
        let is_spare = partitions.all(|it| it.state.replicas().len() < self.brokers.len())
            && !self.brokers.iter().any(|it| it.troubles.is_retired);
        drop(partitions);
        let broker = &mut self.brokers[at];
        let troubles = &mut broker.troubles;
        match trouble {
            Trouble::Stopped => {
                troubles.stays_down = true;
                broker
                    .session
                    .iter_mut()
                    .for_each(|it| it.stage = Stage::ShuttingDown);
            }
            Trouble::Crashed => {
                troubles.stays_down = true;
                self.crash_machine(at);
            }
            Trouble::DisksLost | Trouble::Retired => {
                (troubles.stays_down, troubles.is_retired) =
                    (true, trouble == Trouble::Retired && is_spare);
                self.stop_broker(at, -1);
                self.brokers[at].lose_disks(&mut self.operator.rng, &mut self.invariants.messages);
            }
            Trouble::DirectoryFailed => self.fail_directory(at),
            Trouble::SlowRecovery => {
                troubles.recovers_until = self.now + 5_000;
                troubles.recovers_silently = self.now.is_multiple_of(2);
                self.stop_broker(at, -1);
            }
            Trouble::CrashLoop => troubles.crashes_at = Some(self.now),
            Trouble::Unreachable => troubles.is_unreachable = true,
            Trouble::Slow => troubles.is_slow = true,
            Trouble::Throttled => self.throttle(at),
        }
    }

    /// A repair can bring the files back, or not.
    fn fail_directory(&mut self, at: usize) {
        let broker = &mut self.brokers[at];
        let within = broker
            .replicas
            .iter()
            .filter(|it| it.1.directory == broker.directories[0]);
        let files = within.map(|(key, it)| {
            let (log, directory) = (it.log.clone(), it.directory);
            (
                *key,
                Replica {
                    log,
                    directory,
                    ..Replica::default()
                },
            )
        });
        let files = Vec::from_iter(files);
        if !broker.lose_directory(&mut self.invariants.messages) {
            return;
        }
        match self.operator.rng.below(2) {
            0 => broker.troubles.saved = Some(files.into_iter().collect()),
            _ => broker.troubles.wiped = files.into_iter().map(|it| it.0).collect(),
        }
    }

    /// A throttle that was never removed, and a restart.
    fn throttle(&mut self, at: usize) {
        let topics = self
            .invariants
            .images
            .newest()
            .topics()
            .map(|it| ConfigResource::topic(it.name()));
        let lists = topics.map(|it| Action::SetConfig(it, THROTTLED_REPLICAS.into(), "*".into()));
        let rate = Action::SetConfig(
            of_broker(self.brokers[at].id),
            THROTTLED_RATE.into(),
            "1".into(),
        );
        for action in Vec::from_iter(lists.chain([rate])) {
            self.command(&action);
        }
        self.stop_broker(at, -1);
    }
}

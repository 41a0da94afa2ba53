//! Sets a cluster up, and makes the mistake.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;

use super::hosts::{ALL, BROKER, CLONE, ODD, SECOND_BROKER, VOTERS};
use super::requests;
use super::scenario::{Cast, Files, MOMENTS, Mistake, Moment, Plot};
use super::stage::{ORDERS, OTHER, Stage, TIMEOUT, slowly, until};
use crate::harness::{run, within};

/// The cluster's epoch is between these two.
const LOW_EPOCH: i32 = 10;
const HIGH_EPOCH: i32 = 200;
/// Several election timeouts.
const ALONE: Duration = Duration::from_secs(8);

/// Files that exist keep their inodes, as with the snapshot of a machine.
pub(super) fn copy(from: &Path, to: &Path) {
    let ended = run(Command::new("cp").arg("-aT").args([from, to]));
    assert_eq!(ended.code, Some(0), "{}", ended.err);
}

impl Stage {
    pub(super) fn play(&mut self) {
        self.set_up_disk(BROKER);
        match self.scenario.plot {
            Plot::Files(files) => self.start_with(files),
            Plot::Mistake(Mistake::GrownInWrongOrder, _) => self.grow_in_wrong_order(),
            Plot::Mistake(Mistake::SnapshotOfSecondCopy, _) => self.roll_back_second_copy(),
            Plot::Mistake(mistake @ Mistake::OldVolumeAndRestarts, moment) => {
                self.make(mistake, moment);
                within(2 * ALONE, || !self.runs(2) && !self.runs(3));
                let ended = Vec::from_iter(VOTERS.into_iter().filter(|id| !self.runs(*id)));
                self.boot_all(&ended);
            }
            Plot::Mistake(mistake, moment) => self.make(mistake, moment),
        }
    }

    /// Right files format, so that only the controller judges the others.
    fn start_with(&mut self, files: Files) {
        self.scenario.plot = Plot::Mistake(Mistake::FormattedAgain, MOMENTS[0]);
        VOTERS.into_iter().for_each(|id| self.set_up_disk(id));
        self.scenario.plot = Plot::Files(files);
        if !files.is_complete {
            self.lists.insert(ODD, vec![1, 2]);
        }
        self.boot_all(&VOTERS);
        within(TIMEOUT, slowly(|| self.leader_view().is_some()));
        self.boot(BROKER);
        self.never_had_orders = !within(TIMEOUT / 2, slowly(|| self.try_write(ORDERS, BROKER)));
        // The second leader is found by the addresses that the voters have advertised.
        if let Some(view) = self.leader_view() {
            self.cause_election(view.epoch + 1);
        }
    }

    fn cause_election(&self, epoch: i32) {
        for id in VOTERS {
            let candidate = if id == 2 { 1 } else { 2 };
            requests::raise_epoch(&self.hosts.address(id), candidate, epoch);
        }
    }

    /// Returns the leader.
    fn set_up(&mut self, odd_leads: bool) -> i32 {
        VOTERS.into_iter().for_each(|id| self.set_up_disk(id));
        self.boot_all(&VOTERS);
        loop {
            let view = self.settle();
            if view.epoch > LOW_EPOCH && (view.leader == ODD) == odd_leads {
                self.boot(BROKER);
                return view.leader;
            }
            assert!(view.epoch < HIGH_EPOCH / 2, "the same voters always win");
            self.cause_election(LOW_EPOCH.max(view.epoch + 1));
        }
    }

    fn age(&self) {
        let is_snapshot =
            |name: &str| name.ends_with(".checkpoint") && !name.contains("-0000000000.");
        until("snapshots", || {
            let mut files = fs::read_dir(self.metadata_dir(ODD))
                .expect("a directory")
                .flatten();
            !self.scenario.is_aged()
                || files.any(|file| is_snapshot(&file.file_name().to_string_lossy()))
        });
    }

    /// Returns the volume of the odd voter. kraftd plays this life for all casts, to save time.
    fn live_earlier(&mut self, epoch: Option<i32>, broker: i32) -> PathBuf {
        let cast = std::mem::replace(&mut self.cast, Cast::Kraftd);
        VOTERS.into_iter().for_each(|id| self.set_up_disk(id));
        self.boot_all(&VOTERS);
        if let Some(epoch) = epoch {
            self.settle();
            self.cause_election(epoch);
        }
        until("a topic in the earlier life", || {
            let leader = self.hosts.address(self.settle().leader);
            let process = requests::pose_as_broker(&leader, broker, self.hosts.port(broker));
            process.is_some() && self.try_create(OTHER, broker)
        });
        self.settle();
        self.age();
        self.shut_down(ODD);
        self.kill_all(&ALL);
        self.cast = cast;
        self.move_away(&self.log_dir(ODD))
    }

    fn snapshot_machine(&self, host: i32) -> PathBuf {
        let snapshot = self.path("snapshot");
        self[host].signal(Signal::STOP);
        copy(&self.log_dir(host), &snapshot);
        self[host].signal(Signal::CONT);
        snapshot
    }

    fn roll_back(&self, snapshot: &Path) {
        for file in fs::read_dir(self.metadata_dir(ODD))
            .expect("a directory")
            .flatten()
        {
            if !snapshot
                .join("__cluster_metadata-0")
                .join(file.file_name())
                .exists()
            {
                fs::remove_file(file.path()).expect("a file");
            }
        }
        copy(snapshot, &self.log_dir(ODD));
    }

    fn make(&mut self, mistake: Mistake, moment: Moment) {
        let old = match mistake {
            Mistake::OldVolumeLowerEpoch => Some(self.live_earlier(None, BROKER)),
            Mistake::OldVolumeHigherEpoch | Mistake::OldVolumeAndRestarts => {
                Some(self.live_earlier(Some(HIGH_EPOCH), BROKER))
            }
            Mistake::OldVolumeRetiredBroker => Some(self.live_earlier(None, SECOND_BROKER)),
            _ => None,
        };
        self.set_up(moment.has_led);
        self.age();
        let snapshot = (mistake == Mistake::MachineSnapshot).then(|| self.snapshot_machine(ODD));
        self.write_message(ORDERS, BROKER);
        let host = if mistake == Mistake::Clone {
            CLONE
        } else {
            ODD
        };
        self.kill(host);
        self.prepare(host);
        let mount = |volume: PathBuf| {
            if host == ODD {
                self.move_away(&self.log_dir(ODD));
            }
            fs::rename(volume, self.log_dir(host)).expect("a directory");
        };
        match mistake {
            Mistake::FormattedAgain => self.set_up_disk(ODD),
            Mistake::FormattedStandalone => self.format_with(ODD, &["--standalone"]),
            Mistake::FormattedWithoutVoters => self.format_with(ODD, &["--no-initial-controllers"]),
            Mistake::MachineSnapshot => self.roll_back(&snapshot.expect("taken")),
            Mistake::Clone => mount(self.snapshot_machine(ODD)),
            Mistake::OtherDirectory => mount(self.snapshot_machine(2)),
            Mistake::OutdatedList => drop(self.lists.insert(ODD, vec![ODD])),
            _ => mount(old.expect("an earlier life")),
        }
        if !moment.runs_alone {
            return self.boot_all(&[host]);
        }
        self.hosts.set_link(host, false);
        self.boot_all(&[host]);
        within(ALONE, || !self.runs(host));
        self.hosts.set_link(host, true);
    }

    fn roll_back_second_copy(&mut self) {
        let leader = self.set_up(false);
        let third = if leader == 2 { 3 } else { 2 };
        let snapshot = self.snapshot_machine(ODD);
        self.kill(third);
        self.write_message(ORDERS, BROKER);
        self.kill(ODD);
        self.shut_down(leader);
        self.roll_back(&snapshot);
        self.boot_all(&[ODD, third]);
        self.settle();
        self.boot_all(&[leader]);
    }

    /// The first broker keeps running, and its file still lists only the first voter.
    fn grow_in_wrong_order(&mut self) {
        self.lists.extend([(ODD, vec![ODD]), (BROKER, vec![ODD])]);
        self.set_up_disk(ODD);
        self.boot(BROKER);
        self.boot_all(&[ODD]);
        self.write_message(ORDERS, BROKER);
        self.shut_down(ODD);
        self.lists.clear();
        [2, 3, SECOND_BROKER]
            .into_iter()
            .for_each(|id| self.set_up_disk(id));
        self.boot_all(&[2, 3]);
        // With a higher epoch, the first voter could win by chance.
        self.cause_election(self.settle().epoch + LOW_EPOCH);
        self.boot(SECOND_BROKER);
        self.write_message(OTHER, SECOND_BROKER);
        self.boot_all(&[ODD]);
    }
}

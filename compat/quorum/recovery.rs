//! Voters whose directories are damaged, deleted, restored or moved while clients create topics.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use super::{JAVA, Loaded};
use crate::harness::{
    Builder, Cluster, JAVA_STARTED, Kind, Voters, connect, describe_quorum_on, is_full, phrase,
    rows, run, until,
};

pub(super) const RECOVERING: &str = phrase("This node must recover before it votes again");
pub(super) const RECOVERED: &str = "Recovery complete";
/// A jump leads to the seconds since 2025, which are more than those of one year.
pub(super) const JUMPED: i32 = 365 * 24 * 3_600;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Damage {
    BothVotesDeleted,
    DirectoryDeleted,
    BitsFlipped,
    OldCopyRestored,
    /// `metadata.log.dir` is on another volume, with a copy of all files.
    Moved,
    /// `metadata.log.dir` is on another volume, which was only formatted.
    Formatted,
}

use Damage::{BitsFlipped, BothVotesDeleted, DirectoryDeleted, Formatted, Moved, OldCopyRestored};

#[runs::in_long_form]
fn damaged_voter_rejoins_kraftd_voters() {
    let mut cluster = start(Voters::Dynamic, Kind::Kraftd);
    // By default, the other damages are only in the scenario with Java.
    let long = [BothVotesDeleted, OldCopyRestored, Formatted];
    for damage in rows(&[DirectoryDeleted, BitsFlipped, Moved], &long) {
        cluster.damage_one(damage, true);
    }
    for damage in rows(&[DirectoryDeleted], &[OldCopyRestored, Formatted]) {
        cluster.damage_two(damage);
    }
    for damage in rows(&[BothVotesDeleted], &[Moved]) {
        cluster.until_caught_up();
        (1..=3).for_each(|id| cluster.kill(id));
        (1..=3).for_each(|id| apply(&mut cluster, id, damage));
        cluster.start_controllers();
        (1..=3).for_each(|id| cluster[id].until_says(RECOVERED));
        cluster.until_more_work(2);
    }
    cluster.verify();
}

#[runs::in_ci]
fn damaged_voter_rejoins_java_leader() {
    let mut cluster = start(Voters::Static, JAVA);
    for damage in rows(&[BothVotesDeleted, Formatted], &[BitsFlipped]) {
        cluster.until_leads(JAVA);
        cluster.damage_one(damage, is_full());
    }
    for damage in rows(&[OldCopyRestored], &[DirectoryDeleted, Moved]) {
        for kind in rows(&[JAVA], &[Kind::Kraftd]) {
            cluster.until_leads(kind);
            cluster.damage_one(damage, true);
        }
    }
    // The second copy of the vote is enough.
    let vote = cluster.metadata_dir(1).join("quorum-state");
    cluster.kill(1);
    fs::remove_file(&vote).expect("it has voted");
    cluster.start(1);
    cluster.until_more_work(2);
    cluster.until_caught_up();
    assert_eq!(cluster[1].lines_with(RECOVERING), [""; 0]);
    // Java runs beside the files of a repair, and then the copy is not trusted.
    cluster.damage_one(BitsFlipped, false);
    cluster.kill(1);
    cluster.spawn_as(1, JAVA);
    cluster[1].until_says(JAVA_STARTED);
    cluster.kill(1);
    fs::remove_file(&vote).expect("it has voted");
    cluster.spawn_as(1, Kind::Kraftd);
    cluster[1].until_says(phrase("its vote is lost"));
    cluster[1].until_says(RECOVERED);
    let epoch = cluster.until_led(&[]).epoch;
    assert!(epoch < JUMPED, "the loss of one voter needs no jump");
    // Both kraftd voters need the answer of Java, which must then accept their jump.
    cluster.damage_two(Moved);
    cluster.until_leads(Kind::Kraftd);
    cluster.until_caught_up();
    for damage in rows(&[OldCopyRestored], &[DirectoryDeleted]) {
        cluster.damage_two(damage);
    }
    cluster.verify();
}

/// Nodes 1 and 2 are kraftd. Each has an outdated backup.
fn start(voters: Voters, third: Kind) -> Loaded {
    let builder = Builder::quorum(voters, &[Kind::Kraftd, Kind::Kraftd, third]);
    // Without a leader, clients ask all controllers. Java refuses them until it has caught up.
    let error = (third == JAVA).then_some("UnsupportedVersionException");
    let mut cluster = Loaded::tolerating(error.unwrap_or_default(), builder, "4.4.0");
    for id in [1, 2] {
        cluster.until_caught_up();
        stop_and_back_up(&mut cluster, id);
        cluster.start(id);
    }
    cluster.until_more_work(12);
    cluster
}

impl Loaded {
    /// Node 1 recovers by itself, also if the leader is killed meanwhile.
    fn damage_one(&mut self, damage: Damage, kills_leader: bool) {
        eprintln!("node 1: {damage:?}");
        self.until_caught_up();
        self.kill(1);
        apply(self, 1, damage);
        let leader = self.until_led(&[1]).leader;
        let other = if leader == 2 { 3 } else { 2 };
        if kills_leader {
            // Without a new commit, the recovery lasts until the leader is killed.
            self.pause(other);
        }
        self.spawn_as(1, Kind::Kraftd);
        self[1].until_says(RECOVERING);
        if kills_leader {
            self.kill(leader);
            eprintln!("killed the leader, {:?} {leader}", self.kind(leader));
            // A voter that knows its vote counts towards that commit itself.
            if damage != BitsFlipped {
                assert_eq!(self[1].lines_with(RECOVERED), [""; 0]);
            }
            self.go_on(other);
            self.start(leader);
        }
        self[1].until_says(RECOVERED);
        self.until_more_work(2);
    }

    /// Nodes 1 and 2 jump to a new epoch and vote for the longest log. Copies do so by themselves;
    /// without their logs they wait until the operator accepts the loss on one of them.
    fn damage_two(&mut self, damage: Damage) {
        // Node 3 must have everything that is committed, or no copy of it would be left.
        self.until_caught_up();
        self.kill(1);
        self.until_more_work(2);
        let before = self.until_led(&[]).epoch;
        self.kill(2);
        // Otherwise they fetch its log before the election.
        let limit = Duration::from_secs(60);
        until("node 3 does not lead", limit, || {
            let mut node = connect(self.port(3), None).expect("it listens");
            describe_quorum_on(&mut node).is_none()
        });
        for id in [1, 2] {
            apply(self, id, damage);
            self.start(id);
        }
        if matches!(damage, DirectoryDeleted | Formatted) {
            self[2].until_says(phrase("a majority has lost records"));
            assert_eq!(self.view(), None);
            self.kill(1);
            self.spawn_kraftd(1, "--accept-lost-log");
        }
        for id in [1, 2] {
            self[id].until_says(RECOVERED);
        }
        let view = self.until_led(&[]);
        let (leader, epoch) = (view.leader, view.epoch);
        let kind = self.kind(leader);
        eprintln!("nodes 1 and 2: {damage:?} in epoch {before}, {kind:?} {leader} leads {epoch}");
        assert!(epoch > before.max(JUMPED), "no jump");
        assert!(leader == 3 || damage == Moved, "only node 3 has the log");
        self.until_caught_up();
        self.until_more_work(2);
    }
}

/// Makes the copy for [`OldCopyRestored`].
pub(super) fn stop_and_back_up(cluster: &mut Cluster, id: i32) {
    cluster.stop(id);
    copy(&cluster.log_dir(id), &cluster.path(&format!("backup-{id}")));
}

pub(super) fn apply(cluster: &mut Cluster, id: i32, damage: Damage) {
    let (root, dir) = (cluster.log_dir(id), cluster.metadata_dir(id));
    match damage {
        BothVotesDeleted => {
            for name in ["quorum-state", "kraftd-vote"] {
                fs::remove_file(dir.join(name)).expect("it has voted");
            }
        }
        DirectoryDeleted => fs::remove_dir_all(dir).expect("a directory"),
        BitsFlipped => {
            let log = dir.join("00000000000000000000.log");
            let mut bytes = fs::read(&log).expect("a log");
            let middle = bytes.len() / 2;
            bytes[middle..][..40].iter_mut().for_each(|it| *it ^= 4);
            fs::write(log, bytes).expect("a writable log");
        }
        OldCopyRestored => {
            fs::remove_dir_all(&root).expect("a directory");
            copy(&cluster.path(&format!("backup-{id}")), &root);
        }
        Moved => {
            let old = cluster.path("old-volume");
            fs::rename(&root, &old).expect("a directory");
            copy(&old, &root);
            fs::remove_dir_all(old).expect("a directory");
        }
        Formatted => cluster.wipe(id),
    }
}

pub(super) fn copy(from: &Path, to: &Path) {
    let ended = run(Command::new("cp").arg("-a").args([from, to]));
    assert_eq!(ended.code, Some(0), "{ended:?}");
}

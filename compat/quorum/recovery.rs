//! Voters whose directories are damaged, deleted, restored or moved while clients create topics.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use super::{Cluster, JAVA};
use crate::harness::{Kind, Quorum, Voters, is_full, rows, run, until};

pub(super) const RECOVERING: &str = "This node recovers before it votes again";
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
        cluster.quorum.until_caught_up();
        (1..=3).for_each(|id| cluster.quorum.kill(id));
        (1..=3).for_each(|id| apply(&mut cluster.quorum, id, damage));
        cluster.quorum.start_formatted();
        (1..=3).for_each(|id| cluster.quorum.server(id).until_says(RECOVERED));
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
    let quorum = &mut cluster.quorum;
    let vote = quorum.metadata_dir(1).join("quorum-state");
    quorum.kill(1);
    fs::remove_file(&vote).expect("it has voted");
    quorum.start(1);
    cluster.until_more_work(2);
    cluster.quorum.until_caught_up();
    assert_eq!(cluster.quorum.server(1).lines_with(RECOVERING), [""; 0]);
    // Java runs beside the files of a repair, and then the copy is not trusted.
    cluster.damage_one(BitsFlipped, false);
    let quorum = &mut cluster.quorum;
    quorum.kill(1);
    quorum.spawn(1, JAVA);
    quorum.server(1).until_says("Kafka Server started");
    quorum.kill(1);
    fs::remove_file(&vote).expect("it has voted");
    quorum.spawn(1, Kind::Kraftd);
    quorum.server(1).until_says("its vote is lost");
    quorum.server(1).until_says(RECOVERED);
    let epoch = quorum.until_led(&[]).epoch;
    assert!(epoch < JUMPED, "the loss of one voter needs no jump");
    // Both kraftd voters need the answer of Java, which must then accept their jump.
    cluster.damage_two(Moved);
    cluster.until_leads(Kind::Kraftd);
    cluster.quorum.until_caught_up();
    for damage in rows(&[OldCopyRestored], &[DirectoryDeleted]) {
        cluster.damage_two(damage);
    }
    cluster.verify();
}

/// Nodes 1 and 2 are kraftd. Each has an outdated backup.
fn start(voters: Voters, third: Kind) -> Cluster {
    let mut quorum = Quorum::new(voters, &[Kind::Kraftd, Kind::Kraftd, third], &[]);
    // Without a leader, clients ask all controllers. Java refuses them until it has caught up.
    quorum.tolerated = (third == JAVA).then_some("UnsupportedVersionException");
    let mut cluster = Cluster::start_on(quorum, "4.4.0");
    let quorum = &mut cluster.quorum;
    for id in [1, 2] {
        quorum.until_caught_up();
        quorum.stop(id);
        copy(&quorum.log_dir(id), &quorum.path(&format!("backup-{id}")));
        quorum.start(id);
    }
    cluster.until_more_work(12);
    cluster
}

impl Cluster {
    /// Node 1 recovers by itself, also if the leader is killed meanwhile.
    fn damage_one(&mut self, damage: Damage, kills_leader: bool) {
        eprintln!("node 1: {damage:?}");
        let quorum = &mut self.quorum;
        quorum.until_caught_up();
        quorum.kill(1);
        apply(quorum, 1, damage);
        let leader = quorum.until_led(&[1]).leader;
        let other = if leader == 2 { 3 } else { 2 };
        if kills_leader {
            // Without a new commit, the recovery lasts until the leader is killed.
            quorum.pause(other);
        }
        quorum.spawn(1, Kind::Kraftd);
        quorum.server(1).until_says(RECOVERING);
        if kills_leader {
            quorum.kill(leader);
            eprintln!("killed the leader, {:?} {leader}", quorum.kind(leader));
            // A voter that knows its vote counts towards that commit itself.
            if damage != BitsFlipped {
                assert_eq!(quorum.server(1).lines_with(RECOVERED), [""; 0]);
            }
            quorum.go_on(other);
            quorum.start(leader);
        }
        quorum.server(1).until_says(RECOVERED);
        self.until_more_work(2);
    }

    /// Nodes 1 and 2 jump to a new epoch and vote for the longest log. Copies do so by themselves;
    /// without their logs they wait until the operator accepts the loss on one of them.
    fn damage_two(&mut self, damage: Damage) {
        // Node 3 must have everything that is committed, or no copy of it would be left.
        self.quorum.until_caught_up();
        self.quorum.kill(1);
        self.until_more_work(2);
        let quorum = &mut self.quorum;
        let before = quorum.until_led(&[]).epoch;
        quorum.kill(2);
        // Otherwise they fetch its log before the election.
        let limit = Duration::from_secs(60);
        until("node 3 does not lead", limit, || quorum.view().is_none());
        for id in [1, 2] {
            apply(quorum, id, damage);
            quorum.start(id);
        }
        if matches!(damage, DirectoryDeleted | Formatted) {
            quorum.server(2).until_says("a majority has lost records");
            assert_eq!(quorum.view(), None);
            quorum.kill(1);
            quorum.spawn_kraftd(1, "--accept-lost-log");
        }
        for id in [1, 2] {
            quorum.server(id).until_says(RECOVERED);
        }
        let view = quorum.until_led(&[]);
        let (leader, epoch) = (view.leader, view.epoch);
        let kind = quorum.kind(leader);
        eprintln!("nodes 1 and 2: {damage:?} in epoch {before}, {kind:?} {leader} leads {epoch}");
        assert!(epoch > before.max(JUMPED), "no jump");
        assert!(leader == 3 || damage == Moved, "only node 3 has the log");
        quorum.until_caught_up();
        self.until_more_work(2);
    }
}

pub(super) fn apply(quorum: &mut Quorum, id: i32, damage: Damage) {
    let (root, dir) = (quorum.log_dir(id), quorum.metadata_dir(id));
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
            copy(&quorum.path(&format!("backup-{id}")), &root);
        }
        Moved => {
            let old = quorum.path("old-volume");
            fs::rename(&root, &old).expect("a directory");
            copy(&old, &root);
            fs::remove_dir_all(old).expect("a directory");
        }
        Formatted => quorum.wipe(id),
    }
}

pub(super) fn copy(from: &Path, to: &Path) {
    let ended = run(Command::new("cp").arg("-a").args([from, to]));
    assert_eq!(ended.code, Some(0), "{ended:?}");
}

//! Voters whose directories are damaged, deleted, restored or moved while clients create topics.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use kafka_protocol::messages::AlterClientQuotasRequest;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};

use super::{Cluster, JAVA, is_full};
use crate::harness::{Kind, Quorum, Voters, call, connect, run, until};

const RECOVERING: &str = "This node recovers before it votes again";
const RECOVERED: &str = "Recovery complete";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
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

const ALL: [Damage; 6] = [
    BothVotesDeleted,
    DirectoryDeleted,
    BitsFlipped,
    OldCopyRestored,
    Moved,
    Formatted,
];

#[test]
fn damaged_voter_rejoins_kraftd_voters() {
    let mut cluster = start(Voters::Dynamic, Kind::Kraftd);
    for damage in ALL {
        cluster.damage_one(damage, true);
    }
    let damages = [DirectoryDeleted, OldCopyRestored, Formatted];
    for damage in &damages[..if is_full() { 3 } else { 1 }] {
        cluster.damage_two(*damage);
    }
    for damage in [BothVotesDeleted, Moved] {
        cluster.quorum.until_caught_up();
        (1..=3).for_each(|id| cluster.quorum.kill(id));
        (1..=3).for_each(|id| apply(&mut cluster.quorum, id, damage));
        cluster.quorum.start_formatted();
        (1..=3).for_each(|id| cluster.quorum.server(id).until_says(RECOVERED));
        cluster.until_more_work(2);
    }
    cluster.verify();
}

#[test]
fn damaged_voter_rejoins_java_leader() {
    let mut cluster = start(Voters::Static, JAVA);
    for damage in ALL {
        cluster.until_leads(JAVA);
        cluster.damage_one(damage, is_full());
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
    cluster.verify();
}

/// Nodes 1 and 2 are kraftd. Each has a backup that lacks more than 10,000 records.
fn start(voters: Voters, third: Kind) -> Cluster {
    let mut cluster = Cluster::start(voters, &[Kind::Kraftd, Kind::Kraftd, third], &[], "4.4.0");
    let quorum = &mut cluster.quorum;
    for id in [1, 2] {
        quorum.until_caught_up();
        quorum.stop(id);
        copy(&quorum.log_dir(id), &quorum.path(&format!("backup-{id}")));
        quorum.start(id);
    }
    write_records(quorum);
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
        quorum.spawn(1, Kind::Kraftd);
        quorum.server(1).until_says(RECOVERING);
        if kills_leader {
            quorum.kill(leader);
            quorum.start(leader);
        }
        quorum.server(1).until_says(RECOVERED);
        self.until_more_work(2);
    }

    /// Nodes 1 and 2 elect no leader until the operator accepts the loss on one of them.
    fn damage_two(&mut self, damage: Damage) {
        eprintln!("nodes 1 and 2: {damage:?}");
        let quorum = &mut self.quorum;
        // Node 3 must have everything that is committed, or no copy of it would be left.
        quorum.kill(1);
        self.until_more_work(2);
        let quorum = &mut self.quorum;
        quorum.until_caught_up();
        for id in [2, 3] {
            quorum.kill(id);
        }
        quorum.start(3);
        for id in [1, 2] {
            apply(quorum, id, damage);
            quorum.start(id);
        }
        quorum.server(2).until_says("Recovery waits for the other");
        assert_eq!(quorum.view(), None);
        quorum.kill(1);
        quorum.spawn_kraftd(1, "--accept-lost-log");
        assert_eq!(quorum.until_led(&[]).leader, 3);
        quorum.server(2).until_says(RECOVERED);
        self.until_more_work(2);
    }
}

fn apply(quorum: &mut Quorum, id: i32, damage: Damage) {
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

fn copy(from: &Path, to: &Path) {
    let ended = run(Command::new("cp").arg("-a").args([from, to]));
    assert_eq!(ended.code, Some(0), "{ended:?}");
}

/// Writes 10,000 records that cost the broker little: quotas of clients.
fn write_records(quorum: &mut Quorum) {
    let entry = |number: i32| {
        let client = EntityData::default()
            .with_entity_type("client-id".into())
            .with_entity_name(Some(format!("client-{number}").into()));
        let rate = OpData::default().with_key("producer_byte_rate".into());
        EntryData::default()
            .with_entity(vec![client])
            .with_ops(vec![rate.with_value(1e6)])
    };
    for first in (0..10_000).step_by(1_000) {
        let entries = (first..first + 1_000).map(entry).collect();
        let request = AlterClientQuotasRequest::default().with_entries(entries);
        until("quotas are written", Duration::from_secs(60), || {
            let leader = quorum.until_led(&[]).leader;
            connect(quorum.member(leader).port, None)
                .and_then(|mut stream| call(&mut stream, 1, &request))
                .is_ok_and(|response| response.entries.iter().all(|it| it.error_code == 0))
        });
    }
}

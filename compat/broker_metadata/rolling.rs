//! Java's controller and an earlier kraftd replay the deletions of this one. `PREVIOUS` names the
//! earlier binary; without it, the two voters roll between Java and kraftd.

use std::process::Command;

use kraftd_core::image::ConfigResource;
use kraftd_core::types::features::ELR_VERSION;
use serde_json::Value;

use super::compared::{Compared, TIMEOUT};
use super::messages::{Messages, SHORT_RETENTION};
use crate::harness::{Kind, OLDEST, kraftd, release, run, until, until_ok};

const BROKERS: [i32; 2] = [11, 12];
const ROLLED: [i32; 2] = [1, 2];
const JAVA_VOTER: i32 = 3;
const MIN_ISR: (&str, &str) = ("min.insync.replicas", "2");

struct Roll {
    cluster: Compared,
    recreated: Vec<String>,
    /// The voters that run this kraftd.
    upgraded: Vec<i32>,
    topics: usize,
}

impl Roll {
    fn stop(&mut self, id: i32) {
        let faults = self.cluster[id].lines_with("Encountered ");
        assert!(
            !faults.iter().any(|line| line.contains(" fault")),
            "{faults:?}"
        );
        self.cluster.stop(id);
    }

    fn start(&mut self, id: i32) {
        let cluster = &mut self.cluster;
        let previous = std::env::var_os("PREVIOUS").filter(|path| !path.is_empty());
        match previous.filter(|_| id != JAVA_VOTER) {
            _ if self.upgraded.contains(&id) => cluster.spawn_as(id, Kind::Kraftd),
            Some(path) => {
                let mut command = Command::new(path);
                command.arg(cluster.config(id));
                cluster.spawn_command(id, Kind::Kraftd, command);
            }
            None => cluster.spawn_as(id, Kind::Java(release())),
        }
        cluster.until_caught_up();
    }

    /// Topics are deleted while the voter is down, and after its start.
    fn restart(&mut self, id: i32) {
        self.stop(id);
        self.delete_topics();
        self.start(id);
        self.delete_topics();
    }

    /// The third voter lacks the newest records, so only this one can win.
    fn elect(&mut self, wanted: i32) {
        let leader = self.cluster.leader();
        if leader != wanted {
            let third = (1..=3)
                .find(|id| ![leader, wanted].contains(id))
                .expect("three voters");
            self.stop(third);
            self.delete_topics();
            self.stop(leader);
            self.start(third);
            self.start(leader);
        }
        assert_eq!(self.cluster.leader(), wanted);
        self.delete_topics();
    }

    /// Only a name that this kraftd has deleted returns.
    fn delete_topics(&mut self) {
        self.topics += 1;
        let name = format!("topic{}", self.topics);
        until("an active controller", TIMEOUT, || {
            self.cluster
                .controller()
                .create(&name, &BROKERS, &[MIN_ISR, SHORT_RETENTION])
        });
        let mut controller = self.cluster.controller();
        assert!(controller.delete(&name));
        if self.upgraded.contains(&self.cluster.leader()) {
            assert!(controller.create(&name, &BROKERS, &[]));
            self.recreated.push(name);
        }
    }

    /// Deletes a topic whose second replica is an eligible leader.
    fn delete_with_eligible_replica(&mut self) {
        let (cluster, [_, second]) = (&mut self.cluster, BROKERS);
        assert!(
            cluster
                .controller()
                .create("eligible", &BROKERS, &[MIN_ISR])
        );
        cluster.stop(second);
        let image = cluster.image();
        let mut partitions = image
            .topic_by_name("eligible")
            .expect("a topic")
            .partitions();
        assert_eq!(image.features().level(ELR_VERSION) > 0, release() != OLDEST);
        assert_eq!(
            partitions.any(|(_, state)| state.elr() == [second]),
            release() != OLDEST
        );
        assert!(cluster.controller().delete("eligible"));
        cluster.start(second);
    }

    /// Each view shows one deletion, and no change of settings after it.
    fn check_views(&self) {
        let dir = self.cluster.log_dir(ROLLED[0]);
        let output = |words: &[&str]| run(kraftd().arg(words[0]).arg(&dir).args(&words[1..]));
        let history = output(&["history", "--json", "--topic", "eligible"]).out;
        let changes = Vec::from_iter(history.lines().flat_map(str::parse::<Value>));
        let is_deletion = |line: &&Value| line["type"] == "topic" && line["change"] == "removed";
        let deletions = changes.iter().filter(is_deletion).count();
        assert_eq!(deletions, ROLLED.len(), "{history}");
        // Each topic has one line for its creation, and one for its deletion.
        let (history, (key, _)) = (output(&["history", "--topic", "eligible"]).out, MIN_ISR);
        assert_eq!(history.matches(key).count(), 2 * ROLLED.len(), "{history}");
        let rehearsal = output(&["rehearse", "--json"]).out;
        assert!(rehearsal.contains(r#""different":0"#), "{rehearsal}");
    }
}

#[runs::with_suite]
fn deletions_survive_an_upgrade_and_the_way_back() {
    let voters = [Kind::Java(release()); 3];
    let mut roll = Roll {
        cluster: Compared::launch(&voters, &BROKERS),
        upgraded: Vec::new(),
        recreated: Vec::new(),
        topics: 0,
    };
    let kept = ConfigResource::topic("kept");
    assert!(
        roll.cluster
            .controller()
            .create(&kept.name, &BROKERS, &[MIN_ISR])
    );
    ROLLED.into_iter().for_each(|id| roll.restart(id));
    for id in ROLLED {
        roll.upgraded.push(id);
        roll.restart(id);
        roll.elect(id);
        roll.delete_with_eligible_replica();
    }
    while let Some(id) = roll.upgraded.pop() {
        roll.restart(id);
    }
    roll.elect(ROLLED[0]);
    roll.elect(JAVA_VOTER);
    roll.cluster.restart(BROKERS[0]);
    until_ok(TIMEOUT, || {
        let found = roll.cluster.disagreements();
        found
            .is_empty()
            .then_some(())
            .ok_or_else(|| format!("{found:#?}"))
    });
    let mut messages = Messages::default();
    roll.recreated
        .iter()
        .for_each(|topic| messages.write(&roll.cluster, topic));
    messages.count_losses(&mut roll.cluster);
    assert!(messages.acknowledged >= ROLLED.len() && messages.lost == 0);
    assert!(roll.cluster.image().config(&kept).is_some());
    roll.check_views();
    roll.stop(JAVA_VOTER);
}

//! Java's controller and an earlier kraftd replay the deletions of this one. `PREVIOUS` names the
//! earlier binary; without it, the two voters roll between Java and kraftd.

use std::process::Command;

use kraftd_core::image::ConfigResource;
use kraftd_core::types::features::ELR_VERSION;

use super::messages::{Messages, SHORT_RETENTION};
use super::site::{Site, TIMEOUT};
use crate::harness::{Kind, OLDEST, kraftd, release, run, until, until_ok};

const BROKERS: [i32; 2] = [11, 12];
const ROLLED: [i32; 2] = [1, 2];
const JAVA_VOTER: i32 = 3;
const MIN_ISR: (&str, &str) = ("min.insync.replicas", "2");

struct Roll {
    site: Site,
    recreated: Vec<String>,
    /// The voters that run this kraftd.
    upgraded: Vec<i32>,
    topics: usize,
}

impl Roll {
    fn stop(&mut self, id: i32) {
        let faults = self.site.quorum.server(id).lines_with("Encountered ");
        assert!(
            !faults.iter().any(|line| line.contains(" fault")),
            "{faults:?}"
        );
        self.site.quorum.stop(id);
    }

    fn start(&mut self, id: i32) {
        let quorum = &mut self.site.quorum;
        let previous = std::env::var_os("PREVIOUS").filter(|path| !path.is_empty());
        match previous.filter(|_| id != JAVA_VOTER) {
            _ if self.upgraded.contains(&id) => quorum.spawn(id, Kind::Kraftd),
            Some(path) => quorum.spawn_command(id, Command::new(path).arg(quorum.config(id))),
            None => quorum.spawn(id, Kind::Java(release())),
        }
        quorum.until_caught_up();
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
        let leader = self.site.quorum.until_led(&[]).leader;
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
        assert_eq!(self.site.quorum.until_led(&[]).leader, wanted);
        self.delete_topics();
    }

    /// Only a name that this kraftd has deleted returns.
    fn delete_topics(&mut self) {
        self.topics += 1;
        let name = format!("topic{}", self.topics);
        until("an active controller", TIMEOUT, || {
            self.site
                .controller()
                .create(&name, &BROKERS, &[MIN_ISR, SHORT_RETENTION])
        });
        let mut controller = self.site.controller();
        assert!(controller.delete(&name));
        if self
            .upgraded
            .contains(&self.site.quorum.until_led(&[]).leader)
        {
            assert!(controller.create(&name, &BROKERS, &[]));
            self.recreated.push(name);
        }
    }

    /// Deletes a topic whose second replica is an eligible leader.
    fn delete_with_eligible_replica(&mut self) {
        let (site, [_, second]) = (&mut self.site, BROKERS);
        assert!(site.controller().create("eligible", &BROKERS, &[MIN_ISR]));
        site.brokers.take(second).stop();
        let image = site.image();
        let mut partitions = image
            .topic_by_name("eligible")
            .expect("a topic")
            .partitions();
        assert_eq!(image.features().level(ELR_VERSION) > 0, release() != OLDEST);
        assert_eq!(
            partitions.any(|(_, state)| state.elr() == [second]),
            release() != OLDEST
        );
        assert!(site.controller().delete("eligible"));
        site.start_broker(second);
    }

    /// Each view shows one deletion, and no change of settings after it.
    fn check_views(&self) {
        let dir = self.site.quorum.log_dir(ROLLED[0]);
        let output = |words: &[&str]| run(kraftd().arg(words[0]).arg(&dir).args(&words[1..]));
        let history = output(&["history", "--topic", "eligible"]).out;
        let count = |text| history.matches(text).count();
        // Each topic has one line for its creation, and one for its deletion.
        let expected = [ROLLED.len(), 2 * ROLLED.len()];
        assert_eq!(
            ["eligible deleted", "min.insync.replicas"].map(count),
            expected,
            "{history}"
        );
        let rehearsal = output(&["rehearse", "--json"]).out;
        assert!(rehearsal.contains(r#""different":0"#), "{rehearsal}");
    }
}

#[runs::in_own_target]
fn deletions_survive_an_upgrade_and_the_way_back() {
    let voters = [Kind::Java(release()); 3];
    let mut roll = Roll {
        site: Site::start(&voters, &BROKERS),
        upgraded: Vec::new(),
        recreated: Vec::new(),
        topics: 0,
    };
    let kept = ConfigResource::topic("kept");
    assert!(
        roll.site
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
    roll.site.restart(BROKERS[0]);
    until_ok(TIMEOUT, || {
        let found = roll.site.disagreements();
        found
            .is_empty()
            .then_some(())
            .ok_or_else(|| format!("{found:#?}"))
    });
    let mut messages = Messages::default();
    roll.recreated
        .iter()
        .for_each(|topic| messages.write(&roll.site, topic));
    messages.count_losses(&mut roll.site);
    assert!(messages.acknowledged >= ROLLED.len() && messages.lost == 0);
    assert!(roll.site.image().config(&kept).is_some());
    roll.check_views();
    roll.stop(JAVA_VOTER);
}

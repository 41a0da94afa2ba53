//! An operator who does what `kraftd quorum` prints, until it finds nothing.

use std::time::Duration;

use serde_json::Value;

use super::hosts::{ALL, BROKER, CLONE, ODD, VOTERS};
use super::outcome::Outcome;
use super::play::copy;
use super::requests;
use super::scenario::{Cast, Mistake, Plot};
use super::stage::{ORDERS, OTHER, Stage, until};
use crate::harness::{Voters, hold, kraftd, phrase, release, run, run_java};

/// The operator acts only on a finding that outlasts an election.
const PAUSE: Duration = Duration::from_secs(2);
const TOPICS: [&str; 2] = [ORDERS, OTHER];
const LOOKS_MAX: usize = 25;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Remedy {
    KeepHistory,
    MoveLogAway,
    LostMajority,
    /// The same runbook, with the history that the node lacks.
    RecoverFromOther,
    FormatWithoutVoters,
    ReplaceVoter,
    CorrectList,
    Start,
    /// The runbook "Replace a voter", for a node that ends again after its start.
    NewDisk,
}

#[derive(Clone, Debug)]
struct Finding {
    check: String,
    node: i32,
    advice: String,
    commands: Vec<String>,
}

pub(super) struct Operator<'a> {
    stage: &'a mut Stage,
    /// Where there is a choice, the operator keeps the history with [`ORDERS`], or the other one.
    wants_orders: bool,
    pub(super) had_choice: bool,
    /// By the last report.
    has_leader: bool,
    /// Which of the [`TOPICS`] the log had that the operator chose.
    chosen: Option<[bool; 2]>,
    pub(super) done: Vec<(Remedy, i32)>,
}

impl<'a> Operator<'a> {
    /// Afterwards three voters work, and the broker has the history that the operator wants.
    pub(super) fn repair(stage: &'a mut Stage, wants_orders: bool) -> Self {
        let mut operator = Self {
            stage,
            wants_orders,
            had_choice: false,
            has_leader: false,
            chosen: None,
            done: Vec::new(),
        };
        let (mut earlier, mut report) = (Vec::<Finding>::new(), Value::Null);
        for look in 0..LOOKS_MAX {
            report = operator.report();
            let findings = findings(&report);
            let is_leaderless = |finding: &Finding| finding.check == "no-leader";
            operator.has_leader = !findings.iter().any(is_leaderless);
            if findings.is_empty() && !operator.stage.runs(CLONE) {
                return operator;
            }
            let lasts = |finding: &&Finding| {
                let mut earlier = earlier.iter();
                earlier.any(|old| (&old.check, old.node) == (&finding.check, finding.node))
            };
            let has_acted = findings
                .iter()
                .filter(lasts)
                .any(|finding| operator.follow(finding));
            earlier = if has_acted { Vec::new() } else { findings };
            if look > 0 {
                operator.stage.kill(CLONE);
            }
            hold(PAUSE);
        }
        panic!(
            "after {:?}, this remains: {}",
            operator.done, report["findings"]
        );
    }

    fn report(&self) -> Value {
        let addresses = VOTERS.map(|id| self.stage.hosts.address(id)).join(",");
        let ended = run(kraftd().args(["quorum", "--json", "--bootstrap-controller", &addresses]));
        serde_json::from_str(&ended.out).unwrap_or_else(|_| panic!("{ended:?}"))
    }

    fn remedy(&mut self, finding: &Finding) -> Option<Remedy> {
        let (node, says) = (finding.node, |text| finding.advice.contains(text));
        Some(match &*finding.check {
            _ if !VOTERS.contains(&node) => return None,
            "two-histories" if !finding.commands.is_empty() => {
                return (self.stage.cast == Cast::Kraftd).then_some(Remedy::KeepHistory);
            }
            _ if says(phrase("fatal fault"))
                && let Some(remedy) = self.after_fatal_fault(node) =>
            {
                remedy
            }
            _ if says(phrase("To keep it, follow \"Lost majority\"")) && self.wants(node) => {
                Remedy::LostMajority
            }
            _ if says(phrase("move its __cluster_metadata-0 away")) => match self.has_leader {
                true => Remedy::MoveLogAway,
                false if VOTERS.into_iter().all(|id| self.stage.runs(id)) => {
                    Remedy::RecoverFromOther
                }
                false => return None,
            },
            _ if says(phrase("format it with --no-initial-controllers")) => {
                Remedy::FormatWithoutVoters
            }
            _ if says(phrase("replace the voter")) => Remedy::ReplaceVoter,
            _ if says("controller.quorum.voters") && !self.stage.lists.is_empty() => {
                Remedy::CorrectList
            }
            "unreachable" if !self.stage.runs(node) => {
                let last_words = self.stage[node].lines_with("--no-initial-controllers");
                match self.done.contains(&(Remedy::Start, node)) {
                    _ if !last_words.is_empty() => Remedy::FormatWithoutVoters,
                    true => Remedy::NewDisk,
                    false => Remedy::Start,
                }
            }
            _ => {
                let is_drastic = ["format it", "remove", " away"].into_iter().any(says);
                assert!(!is_drastic, "no test follows {finding:?}");
                return None;
            }
        })
    }

    /// "Java voters" in docs/recovery.md.
    fn after_fatal_fault(&self, node: i32) -> Option<Remedy> {
        self.stage[node].lines_with(phrase("fatal fault")).first()?;
        let has_orders = |id| self.stage.log_has(id, ORDERS);
        match has_orders(node) {
            true => (!VOTERS.into_iter().all(has_orders)).then_some(Remedy::LostMajority),
            false => Some(Remedy::NewDisk),
        }
    }

    fn wants(&mut self, host: i32) -> bool {
        self.had_choice = true;
        let is_main = match self.has_same_topics() {
            true => host != ODD,
            false => self.stage.log_has(host, ORDERS),
        };
        is_main == self.wants_orders
    }

    /// The odd voter has led alone, and only idle records tell the histories apart.
    const fn has_same_topics(&self) -> bool {
        matches!(
            self.stage.scenario.plot,
            Plot::Mistake(Mistake::OutdatedList, _)
        )
    }

    fn topics_of(&self, host: i32) -> [bool; 2] {
        TOPICS.map(|topic| self.stage.log_has(host, topic))
    }

    /// Returns whether the finding has a remedy.
    fn follow(&mut self, finding: &Finding) -> bool {
        let (Some(remedy), node) = (self.remedy(finding), finding.node) else {
            return false;
        };
        self.done.push((remedy, node));
        match remedy {
            Remedy::KeepHistory => self.keep_history(&finding.commands),
            Remedy::LostMajority => self.recover_from(node),
            Remedy::RecoverFromOther => {
                let source = VOTERS.into_iter().find(|id| self.wants(*id));
                self.recover_from(source.expect("a voter with the other history"));
            }
            Remedy::ReplaceVoter => self.replace_voter(finding),
            Remedy::MoveLogAway => self.restart(node, |stage| {
                drop(stage.move_away(&stage.metadata_dir(node)))
            }),
            Remedy::NewDisk if self.stage.scenario.voters == Voters::Static => {
                self.restart(node, |stage| stage.set_up_disk(node))
            }
            Remedy::FormatWithoutVoters | Remedy::NewDisk => {
                self.restart(node, |stage| {
                    stage.format_with(node, &["--no-initial-controllers"])
                });
            }
            Remedy::CorrectList => {
                for changed in std::mem::take(&mut self.stage.lists).into_keys() {
                    self.restart(changed, |_| ());
                }
            }
            Remedy::Start => self.stage.boot_all(&[node]),
        }
        true
    }

    fn restart(&mut self, node: i32, change: impl FnOnce(&mut Stage)) {
        self.stage.shut_down(node);
        change(self.stage);
        self.stage.boot_all(&[node]);
    }

    fn replace_voter(&mut self, finding: &Finding) {
        let placeholder = format!("SERVER_PROPERTIES_OF_NODE_{}", finding.node);
        let config = self.stage.prepare(finding.node).display().to_string();
        for command in &finding.commands {
            let command = command.replace(&placeholder, &config);
            let args = command
                .strip_prefix("kafka-metadata-quorum.sh ")
                .expect("that tool");
            let args = Vec::from_iter(args.split(' '));
            let ended = run_java(
                release(),
                "org.apache.kafka.tools.MetadataQuorumCommand",
                &args,
            );
            assert_eq!(ended.code, Some(0), "{command}: {ended:?}");
        }
    }

    /// "Conflicting metadata logs" in docs/recovery.md.
    fn keep_history(&mut self, commands: &[String]) {
        let holder = |command: &str| command.rsplit([' ', '@']).nth(1)?.parse().ok();
        let mut offers = commands.iter();
        let command = offers.find(|command| self.wants(holder(command).expect("a voter")));
        let command = command.unwrap_or_else(|| panic!("the same history twice: {commands:?}"));
        self.chosen = holder(command).map(|id| self.topics_of(id));
        let mut stopped = self.stage.started_brokers();
        stopped.retain(|id| self.has_same_topics() || !(self.stage.runs(*id) && self.wants(*id)));
        for &broker in &stopped {
            self.stage.kill(broker);
            self.stage.move_away(&self.stage.metadata_dir(broker));
        }
        self.stage.lists.clear();
        for id in VOTERS {
            self.stage.shut_down(id);
            let command = command.replace(
                "SERVER_PROPERTIES",
                &self.stage.prepare(id).display().to_string(),
            );
            self.stage
                .boot_with(id, kraftd().args(command.split(' ').skip(1)));
        }
        self.stage.settle();
        stopped.into_iter().for_each(|id| self.stage.boot(id));
    }

    /// "Lost majority" in docs/guide/emergencies.md.
    fn recover_from(&mut self, source: i32) {
        self.chosen = Some(self.topics_of(source));
        let (brokers, stage) = (self.stage.started_brokers(), &mut *self.stage);
        stage.kill_all(&ALL);
        stage.lists.clear();
        let voters = VOTERS.map(|id| match stage.scenario.voters {
            Voters::Static => id.to_string(),
            Voters::Dynamic => format!("{id}@{}", stage.hosts.address(id)),
        });
        let (mut command, new) = (kraftd(), stage.path("new"));
        command
            .arg("recover")
            .arg(stage.log_dir(source))
            .arg("--to")
            .arg(&new);
        let ended = run(command.args(["--voters", &voters.join(",")]));
        assert_eq!(ended.code, Some(0), "{ended:?}");
        for id in VOTERS {
            stage.move_away(&stage.log_dir(id));
            copy(&new.join(format!("node-{id}")), &stage.log_dir(id));
        }
        stage.boot_all(&VOTERS);
        brokers.into_iter().for_each(|id| stage.boot(id));
    }

    /// The voters and the broker must have the chosen history, or else the one from before the
    /// repair.
    pub(super) fn check(&mut self, before: Outcome) {
        let (stage, done) = (&mut *self.stage, &self.done);
        assert_eq!(stage.settle().voters.len(), VOTERS.len(), "after {done:?}");
        // "After a loss" in docs/recovery.md: the voters have dropped records that the broker has.
        if self.chosen.is_none() && !before.broker_follows {
            stage.kill(BROKER);
            stage.move_away(&stage.metadata_dir(BROKER));
            stage.boot(BROKER);
        }
        stage.write_message("repaired", BROKER);
        let broker = stage.hosts.address(BROKER);
        let known @ [has_orders, _] = TOPICS.map(|topic| requests::knows(&broker, topic));
        assert_eq!(
            VOTERS.map(|id| self.topics_of(id)),
            [known; 3],
            "after {done:?}"
        );
        assert_eq!(self.chosen.unwrap_or(known), known, "after {done:?}");
        if before.keeps_topic && (self.wants_orders || has_orders) {
            assert!(self.stage.broker_has_orders(), "after {done:?}");
            until(&format!("orders after {done:?}"), || {
                requests::produce(&broker, ORDERS).is_some()
            });
        }
    }
}

fn findings(report: &Value) -> Vec<Finding> {
    let text = |value: &Value| value.as_str().expect("a text").to_owned();
    let list = |value: &Value| value.as_array().expect("a list").clone();
    Vec::from_iter(list(&report["findings"]).iter().map(|finding| Finding {
        check: text(&finding["check"]),
        node: finding["node"].as_i64().map_or(-1, |id| id as i32),
        advice: text(&finding["advice"]),
        commands: list(&finding["commands"]).iter().map(text).collect(),
    }))
}

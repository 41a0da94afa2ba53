//! The forecast of `kraftd can-stop` against real stops, and `kraftd plan` with Kafka's tool.
//!
//! The full form has five brokers, and 36 stops with and without ELR. `COMPAT_CONTROLLER=java`
//! lets Java's controller decide.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::types::SplitMix;
use serde_json::{Value, json};

use super::REASSIGN;
use super::cluster::builder;
use super::guard;
use super::status::eventually;
use crate::harness::{Cluster, Kind, Row, is_full, kraftd, phrase, start_in_terminal};

/// Name, number of replicas, and `min.insync.replicas`.
const TOPICS: [(&str, usize, usize); 5] = [
    ("a", 3, 2),
    ("b", 3, 1),
    ("c", 2, 1),
    ("d", 2, 2),
    ("e", 1, 2),
];
const PARTITIONS: usize = 4;

/// Each partition by name, with the `min.insync.replicas` of its topic.
type Rows = BTreeMap<String, (Row, usize)>;

#[runs::in_ci]
fn stops_end_as_forecast_and_plans_execute() {
    let (brokers, rounds, formats): (&[i32], _, &[&[&str]]) = match is_full() {
        true => (&[2, 3, 4, 5, 6], 12, &[&[], &["--release-version", "3.9"]]),
        false => (&[2, 3, 4], 1, &[&[]]),
    };
    if is_full() {
        guard::restart_all_at_once();
    }
    let mut rng = SplitMix::new(7);
    for format in formats {
        let mut scenario = Scenario {
            cluster: builder(Kind::under_test(), brokers).launch(format),
            brokers: brokers.to_vec(),
            topics: Vec::new(),
        };
        for round in 0..rounds {
            // The first topics allow a yes.
            if let Some(topic) = TOPICS.get(round / 2).filter(|_| round % 2 == 0) {
                scenario.create(*topic, &mut rng);
            }
            rng.shuffle(&mut scenario.brokers);
            scenario.round(round);
        }
        if is_full() {
            scenario.drain_and_roll_back();
        } else if matches!(Kind::under_test(), Kind::Kraftd) {
            guard::hold_and_release(
                &mut scenario.cluster,
                scenario.brokers[1],
                scenario.brokers[0],
            );
        }
    }
}

/// The session is so long that the broker would give up if it had to wait for it.
#[runs::in_long_form]
fn wait_outlasts_a_quick_restart_of_the_bootstrap_broker() {
    let mut cluster = builder(Kind::Kraftd, &[2, 3])
        // Without the controller's queries, the command has to look for sick brokers itself.
        .lines(&["broker.session.timeout.ms=600000\nkraftd.election.compare.ms=0"])
        .launch(&["--release-version", "3.9"]);
    cluster.create("t", "3,2", &["min.insync.replicas=1"]);
    cluster.stop(2);
    let mut command = kraftd();
    command
        .args(["can-stop", "--wait", "--node=3"])
        .args(["--bootstrap-server", &cluster.address(2)])
        .args(["--bootstrap-controller", &cluster.controller_addresses()]);
    let mut waiting = start_in_terminal(command);
    waiting.until_says(&format!("{} 2", phrase("Wait for broker")));
    cluster.start(2);
    assert_eq!(waiting.until_ends().code(), Some(0));
}

struct Scenario {
    cluster: Cluster,
    brokers: Vec<i32>,
    topics: Vec<(&'static str, usize)>,
}

fn joined(ids: &[i32]) -> String {
    Vec::from_iter(ids.iter().map(i32::to_string)).join(",")
}

fn is_writable((row, minimum): &(Row, usize)) -> bool {
    row.leader.is_some() && row.isr.len() >= row.replicas.len().min(*minimum)
}

impl Scenario {
    fn create(&mut self, (name, size, minimum): (&'static str, usize, usize), rng: &mut SplitMix) {
        let lists = (0..PARTITIONS).map(|_| {
            rng.shuffle(&mut self.brokers);
            joined(&self.brokers[..size])
        });
        let lists = Vec::from_iter(lists).join(";");
        let config = format!("min.insync.replicas={minimum}");
        self.cluster.create(name, &lists, &[&config]);
        self.topics.push((name, minimum));
    }

    fn rows(&mut self) -> Result<Rows, String> {
        let mut all = Rows::new();
        for (name, minimum) in &self.topics {
            for row in self.cluster.rows(name)? {
                all.insert(format!("{name}-{}", row.index), (row, *minimum));
            }
        }
        Ok(all)
    }

    #[track_caller]
    fn until(&mut self, holds: impl Fn(&Rows) -> bool) -> Rows {
        eventually(|| {
            let rows = self.rows()?;
            if holds(&rows) {
                Ok(rows)
            } else {
                Err(format!("{rows:?}"))
            }
        })
    }

    fn until_in_sync(&mut self) -> Rows {
        let total = self.topics.len() * PARTITIONS;
        self.until(|rows| rows.len() == total && rows.values().all(|it| it.0.is_all_in_sync()))
    }

    /// One broker, two at once, or a second one during a reassignment to the first.
    fn round(&mut self, number: usize) {
        let (rows, ids) = (self.until_in_sync(), self.brokers.clone());
        let stopped = &ids[..if number % 4 < 2 { 1 + number % 2 } else { 2 }];
        if number % 4 < 2 {
            self.stop(stopped, &rows);
        } else {
            let mut rows = self.stop(&stopped[..1], &rows);
            let is_movable =
                |row: &Row| row.replicas.contains(&ids[1]) && !row.replicas.contains(&ids[0]);
            if let Some((name, (row, _))) = rows.clone().iter().rfind(|it| is_movable(&it.1.0)) {
                let target = joined(&[&ids[..1], &row.replicas[1..]].concat());
                let index = row.index.to_string();
                self.cluster.job("reassign", &[&name[..1], &index, &target]);
                rows = self.until(|rows| rows[name].0.replicas.contains(&ids[0]));
                println!("{name} is being reassigned");
            }
            self.stop(&stopped[1..], &rows);
        }
        if is_full() {
            self.cluster.start_all(stopped);
        }
    }

    /// Asks, stops the brokers whatever the answer is, and returns the new state.
    fn stop(&mut self, ids: &[i32], before: &Rows) -> Rows {
        let answer = eventually(|| {
            let ended =
                self.cluster
                    .kraftd(&["can-stop", "--json", "--all", "--node", &joined(ids)]);
            let answer: Value = ended.out.parse().map_err(|_| format!("{ended:?}"))?;
            let is_sure = answer["silent"] == json!([]) && answer["answer"] != "unknown";
            // On a busy machine, a cold follower can leave an ISR for a moment.
            let was_whole = before.values().all(|(row, _)| row.is_all_in_sync());
            let has_changed = was_whole && answer["waitFor"] != json!([]);
            (is_sure && !has_changed).then_some(answer).ok_or(ended.out)
        });
        println!("forecast: {answer}");
        let mut wanted = before.clone();
        for change in answer["changes"].as_array().expect("a list") {
            let name = change["partition"].as_str().expect("a name");
            let row = &mut wanted.get_mut(name).expect("a known partition").0;
            row.leader = serde_json::from_value(change["leader"].clone()).expect("an id");
            row.isr = serde_json::from_value(change["isr"].clone()).expect("ids");
            row.isr.sort_unstable();
        }
        for id in ids {
            self.cluster.stop(*id);
        }
        let after = self.until(|rows| {
            wanted.iter().all(|(name, (wanted, _))| {
                let real = &rows[name].0;
                // Without ELR, the broker that stops last stays in the ISR.
                let is_last = wanted.leader.is_none() && wanted.isr.len() > 1;
                let keeps_last = is_last && matches!(real.isr[..], [id] if ids.contains(&id));
                real.leader == wanted.leader && (real.isr == wanted.isr || keeps_last)
            })
        });
        let (mut offline, mut rejecting) = (BTreeSet::new(), BTreeSet::new());
        for (name, new) in &after {
            if before[name].0.leader.is_some() && new.0.leader.is_none() {
                offline.insert(name);
            } else if is_writable(&before[name]) && !is_writable(new) {
                rejecting.insert(name);
            }
        }
        assert_eq!(
            answer["outcomes"]["goesOffline"],
            json!(offline),
            "{answer}"
        );
        assert_eq!(
            answer["outcomes"]["stopsWrites"],
            json!(rejecting),
            "{answer}"
        );
        let is_harmless = offline.is_empty() && rejecting.is_empty();
        let delays = answer["counts"]["delaysRecovery"] != 0;
        assert_eq!(
            answer["answer"] == "yes",
            is_harmless && !delays,
            "{answer}"
        );
        println!("stop of {ids:?}: {} {}", answer["answer"], answer["counts"]);
        after
    }

    fn drain_and_roll_back(&mut self) {
        let lists = |rows: &Rows| Vec::from_iter(rows.values().map(|it| it.0.replicas.clone()));
        let (before, dir) = (lists(&self.until_in_sync()), self.cluster.path(""));
        let back = dir.join("back.json").display().to_string();
        let removal = ["can-stop", "--node=2", "--remove"];
        assert_eq!(self.cluster.kraftd(&removal).code, Some(2));
        let planned = self
            .cluster
            .kraftd(&["plan", "--drain=2", "--rollback", &back]);
        assert_eq!(planned.code, Some(0), "{planned:?}");
        let file = self.cluster.write("plan.json", &planned.out);
        self.cluster
            .tool(REASSIGN, &["--execute", "--reassignment-json-file", &file]);
        let left = self
            .cluster
            .kraftd(&[&removal[..], &["--wait=50s"]].concat());
        assert_eq!(left.code, Some(0), "{left:?}");
        self.until(|rows| rows.values().all(|it| !it.0.replicas.contains(&2)));
        self.cluster
            .tool(REASSIGN, &["--execute", "--reassignment-json-file", &back]);
        self.until(|rows| lists(rows) == before);
    }
}

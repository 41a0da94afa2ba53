//! The steps of "Lost majority".

use std::fs;

use super::files::METADATA;
use super::record::Answer;
use super::trial::{Trial, copy};
use crate::harness::{Block, block};

const COMPARE: Block = block("emergencies.md", "Lost majority", 0);
const RECOVER: Block = block("emergencies.md", "Lost majority", 1);
const APPLY: Block = block("emergencies.md", "Lost majority", 2);
const COPY_BACK: Block = block("emergencies.md", "Stray partitions", 1);

/// The variables of one pass through the steps.
#[derive(Clone, Copy)]
pub(super) struct Recovery {
    pub(super) source: i32,
    pub(super) other: i32,
    pub(super) folder: &'static str,
}

impl Recovery {
    /// The cure for a quorum that runs with too little metadata: all steps with the directory of
    /// `source`, and then "Stray partitions".
    pub(super) fn cure(trial: &mut Trial, source: i32) {
        let recovery = Self {
            source,
            other: source,
            folder: "cure",
        };
        let (brokers, voters) = (trial.brokers.clone(), trial.voters.clone());
        trial.stop(&brokers);
        trial.stop(&voters);
        recovery.write(trial).expect("new directories");
        for id in voters {
            let answer = recovery.apply(trial, &[id]);
            if trial.refuses(&answer, "--accept-loss") {
                let accept = r#"kraftd apply "cure/node-$ID" "$CONFIG" --accept-loss"#;
                trial.command(accept, id, &[]).expect("a stopped voter");
            }
        }
        if !trial.strays().is_empty() {
            brokers.into_iter().for_each(|id| restore_strays(trial, id));
        }
        start(trial);
    }

    fn step(self, trial: &mut Trial, script: &str) -> Answer {
        let [source, other] = [self.source, self.other].map(|id| trial.cluster.log_dir(id));
        let variables = [
            ("SOURCE", &*source.to_string_lossy()),
            ("OTHER", &other.to_string_lossy()),
            ("VOTERS", &trial.cluster.voter_list(&trial.voters)),
            ("NEW", self.folder),
        ];
        trial.command(script, self.source, &variables)
    }

    /// Step 2: takes the other copy as the source if the report says that it is newer.
    pub(super) fn compare(mut self, trial: &mut Trial) -> Self {
        let script = COMPARE.text();
        self.step(trial, &script).expect("a report");
        let report = self.step(trial, &format!("{} --json", script.trim_end()));
        if !report.expect("a document").contains(r#""newerCopy":null"#) {
            (self.source, self.other) = (self.other, self.source);
        }
        self
    }

    /// Step 3.
    pub(super) fn write(self, trial: &mut Trial) -> Answer {
        self.step(trial, &RECOVER.text())
    }

    /// Step 5, until a voter refuses.
    pub(super) fn apply(self, trial: &mut Trial, ids: &[i32]) -> Answer {
        // `NEW` itself is the folder of a single voter. The operator gives it the block's path.
        let folder = trial.cluster.path(self.folder);
        if let [id] = trial.voters[..]
            && folder.join("meta.properties").exists()
        {
            let moved = trial.cluster.path("single");
            fs::rename(&folder, &moved).expect("a folder");
            copy(&moved, &folder.join(format!("node-{id}")));
        }
        let apply = |id: &i32| trial.step(APPLY, *id, &[("NEW", self.folder)]);
        ids.iter().map(apply).collect()
    }
}

fn restore_strays(trial: &mut Trial, broker: i32) {
    let away = format!(r#"mv "$DIR/{METADATA}" "wrong-$ID""#);
    trial.command(&away, broker, &[]).expect("a metadata log");
    let strays = trial.cluster.log_dir(broker).join("*-stray");
    let answer = trial.step(COPY_BACK, broker, &[("STRAYS", &strays.to_string_lossy())]);
    assert_eq!(answer.as_deref(), Ok(""), "the loop skips no folder");
}

/// Step 6, for the nodes that do not run. The final check reports a node that does not serve.
pub(super) fn start(trial: &mut Trial) {
    for mut ids in [trial.voters.clone(), trial.brokers.clone()] {
        ids.retain(|id| !trial.cluster.runs(*id));
        drop(trial.start(&ids));
    }
}

//! The steps of "Move with a short stop" and of "Go back with a short stop".

use std::fs;
use std::time::Duration;

use super::files::{ADMIN, CONTROLLERS, METADATA};
use super::record::Answer;
use super::recovery::start;
use super::trial::{Trial, copy};
use crate::harness::{Block, block, now, until};

const CHECK: Block = block("combined-nodes.md", "Move with a short stop", 0);
const WRITE: Block = block("combined-nodes.md", "Move with a short stop", 1);
const APPLY: Block = block("combined-nodes.md", "Move with a short stop", 2);

/// The variables of one pass through the steps.
#[derive(Clone)]
pub(super) struct Move {
    /// The nodes whose files are copied.
    sources: Vec<i32>,
    pub(super) voters: Vec<i32>,
    options: String,
    folder: &'static str,
}

/// A run takes its epoch from the seconds of the clock.
pub(super) fn until_later_epoch() {
    let start = now();
    until("a later second", Duration::from_secs(60), || {
        start.elapsed().as_secs() >= 1
    });
}

impl Move {
    /// Step 2 for `size` new controllers, which get the administrator's login.
    pub(super) fn out(trial: &mut Trial, size: usize) -> Self {
        let file = trial.broker_login(ADMIN);
        let login = [
            "kraftd.broker.client.listener=CLIENT".to_owned(),
            format!("kraftd.broker.client.config={}", file.display()),
        ];
        Self::out_with(trial, size, &login)
    }

    /// The same with the two settings of another login.
    pub(super) fn out_with(trial: &mut Trial, size: usize, login: &[String]) -> Self {
        let (voters, cluster) = (&CONTROLLERS[..size], &trial.cluster);
        let own = voters.iter().flat_map(|id| {
            [
                format!("{id}:log.dirs={}", cluster.log_dir(*id).display()),
                format!("{id}:kraftd.http.listener={}", cluster.http_address(*id)),
            ]
        });
        let settings = own.chain(login.iter().cloned());
        let options = Vec::from_iter(settings.map(|setting| format!("--override {setting}")));
        let way = Self {
            sources: trial.brokers.clone(),
            voters: voters.to_vec(),
            options: options.join(" "),
            folder: "new",
        };
        way.check(trial)
    }

    /// Step 2 of the way back.
    pub(super) fn back(trial: &mut Trial) -> Self {
        fs::rename(trial.cluster.path("old"), trial.cluster.path("older")).expect("copies");
        let way = Self {
            sources: [&trial.brokers[..], &trial.voters].concat(),
            voters: trial.brokers.clone(),
            options: String::new(),
            folder: "back",
        };
        way.check(trial)
    }

    fn check(self, trial: &mut Trial) -> Self {
        trial.save_profile();
        for id in &self.sources {
            let to = trial.cluster.path(&format!("old/{id}/server.properties"));
            copy(&trial.cluster.config_path(*id), &to);
        }
        self.step(trial, CHECK, self.voters[0])
            .expect("valid files");
        self
    }

    fn step(&self, trial: &mut Trial, block: Block, id: i32) -> Answer {
        let variables = [
            ("VOTERS", &*trial.cluster.voter_list(&self.voters)),
            ("OPTIONS", &self.options),
            ("NEW", self.folder),
        ];
        trial.step(block, id, &variables)
    }

    /// The same variables, with another `NEW`.
    pub(super) fn to(&self, folder: &'static str) -> Self {
        Self {
            folder,
            ..self.clone()
        }
    }

    /// Step 3.
    pub(super) fn stop(&self, trial: &mut Trial) {
        trial.stop(&trial.brokers.clone());
        trial.stop(&CONTROLLERS);
    }

    /// The first half of step 4. It replaces earlier copies.
    pub(super) fn copy(&self, trial: &mut Trial) {
        trial.note("> copy the directories".to_owned());
        for id in &self.sources {
            let folder = trial.cluster.path(&format!("old/{id}"));
            if folder.join(METADATA).exists() {
                fs::remove_dir_all(folder.join(METADATA)).expect("a folder");
            }
            for name in ["meta.properties", METADATA] {
                copy(&trial.cluster.log_dir(*id).join(name), &folder.join(name));
            }
        }
    }

    /// The second half of step 4.
    pub(super) fn write(&self, trial: &mut Trial) -> Answer {
        self.step(trial, WRITE, self.voters[0])
    }

    /// Steps 3 and 4.
    pub(super) fn prepare(&self, trial: &mut Trial) {
        self.stop(trial);
        self.copy(trial);
        self.write(trial).expect("new folders");
    }

    /// Step 5, until a node refuses.
    pub(super) fn apply(&self, trial: &mut Trial, ids: &[i32]) -> Answer {
        trial.voters.clone_from(&self.voters);
        ids.iter().map(|id| self.step(trial, APPLY, *id)).collect()
    }

    /// Step 5 on the new controllers, and then on the brokers.
    pub(super) fn apply_all(&self, trial: &mut Trial) -> Answer {
        let mut ids = self.voters.clone();
        ids.retain(|id| CONTROLLERS.contains(id));
        ids.extend(&trial.brokers);
        self.apply(trial, &ids)
    }

    /// Steps 3 to 6.
    pub(super) fn finish(&self, trial: &mut Trial) {
        self.prepare(trial);
        self.apply_all(trial).expect("stopped nodes");
        start(trial);
    }
}

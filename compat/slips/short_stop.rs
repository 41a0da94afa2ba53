//! The steps of "Move with a short stop" and of "Go back with a short stop".

use std::fs;
use std::time::Duration;

use super::files::{ADMIN, CONTROLLERS, METADATA};
use super::guide::{Block, block};
use super::record::Answer;
use super::recovery::start;
use super::site::{Site, copy};
use crate::harness::{now, until};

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
    pub(super) fn out(site: &mut Site, size: usize) -> Self {
        let file = site.files.broker_login(ADMIN);
        let login = [
            "kraftd.broker.client.listener=CLIENT".to_owned(),
            format!("kraftd.broker.client.config={}", file.display()),
        ];
        Self::out_with(site, size, &login)
    }

    /// The same with the two settings of another login.
    pub(super) fn out_with(site: &mut Site, size: usize, login: &[String]) -> Self {
        let (voters, files) = (&CONTROLLERS[..size], &site.files);
        let own = voters.iter().flat_map(|id| {
            [
                format!("{id}:log.dirs={}", files.dir(*id).display()),
                format!("{id}:kraftd.http.listener={}", files.http_address(*id)),
            ]
        });
        let settings = own.chain(login.iter().cloned());
        let options = Vec::from_iter(settings.map(|setting| format!("--override {setting}")));
        let way = Self {
            sources: site.brokers.clone(),
            voters: voters.to_vec(),
            options: options.join(" "),
            folder: "new",
        };
        way.check(site)
    }

    /// Step 2 of the way back.
    pub(super) fn back(site: &mut Site) -> Self {
        fs::rename(site.files.path("old"), site.files.path("older")).expect("copies");
        let way = Self {
            sources: [&site.brokers[..], &site.voters].concat(),
            voters: site.brokers.clone(),
            options: String::new(),
            folder: "back",
        };
        way.check(site)
    }

    fn check(self, site: &mut Site) -> Self {
        site.save_profile();
        for id in &self.sources {
            let to = site.files.path(&format!("old/{id}/server.properties"));
            copy(&site.files.config(*id), &to);
        }
        self.step(site, CHECK, self.voters[0]).expect("valid files");
        self
    }

    fn step(&self, site: &mut Site, block: Block, id: i32) -> Answer {
        let variables = [
            ("VOTERS", &*site.files.voters(&self.voters)),
            ("OPTIONS", &self.options),
            ("NEW", self.folder),
        ];
        site.step(block, id, &variables)
    }

    /// The same variables, with another `NEW`.
    pub(super) fn to(&self, folder: &'static str) -> Self {
        Self {
            folder,
            ..self.clone()
        }
    }

    /// Step 3.
    pub(super) fn stop(&self, site: &mut Site) {
        site.stop(&site.brokers.clone());
        site.stop(&CONTROLLERS);
    }

    /// The first half of step 4. It replaces earlier copies.
    pub(super) fn copy(&self, site: &mut Site) {
        site.note("> copy the directories".to_owned());
        for id in &self.sources {
            let folder = site.files.path(&format!("old/{id}"));
            if folder.join(METADATA).exists() {
                fs::remove_dir_all(folder.join(METADATA)).expect("a folder");
            }
            for name in ["meta.properties", METADATA] {
                copy(&site.files.dir(*id).join(name), &folder.join(name));
            }
        }
    }

    /// The second half of step 4.
    pub(super) fn write(&self, site: &mut Site) -> Answer {
        self.step(site, WRITE, self.voters[0])
    }

    /// Steps 3 and 4.
    pub(super) fn prepare(&self, site: &mut Site) {
        self.stop(site);
        self.copy(site);
        self.write(site).expect("new folders");
    }

    /// Step 5, until a node refuses.
    pub(super) fn apply(&self, site: &mut Site, ids: &[i32]) -> Answer {
        site.voters.clone_from(&self.voters);
        ids.iter().map(|id| self.step(site, APPLY, *id)).collect()
    }

    /// Step 5 on the new controllers, and then on the brokers.
    pub(super) fn apply_all(&self, site: &mut Site) -> Answer {
        let mut ids = self.voters.clone();
        ids.retain(|id| CONTROLLERS.contains(id));
        ids.extend(&site.brokers);
        self.apply(site, &ids)
    }

    /// Steps 3 to 6.
    pub(super) fn finish(&self, site: &mut Site) {
        self.prepare(site);
        self.apply_all(site).expect("stopped nodes");
        start(site);
    }
}

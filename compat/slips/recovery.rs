//! The steps of "Lost majority".

use std::fs;

use super::files::METADATA;
use super::guide::{Block, block};
use super::record::Answer;
use super::site::{Site, copy};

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
    pub(super) fn cure(site: &mut Site, source: i32) {
        let recovery = Self {
            source,
            other: source,
            folder: "cure",
        };
        let (brokers, voters) = (site.brokers.clone(), site.voters.clone());
        site.stop(&brokers);
        site.stop(&voters);
        recovery.write(site).expect("new directories");
        for id in voters {
            let answer = recovery.apply(site, &[id]);
            if site.refuses(&answer, "--accept-loss") {
                let accept = r#"kraftd apply "cure/node-$ID" "$CONFIG" --accept-loss"#;
                site.command(accept, id, &[]).expect("a stopped voter");
            }
        }
        if !site.strays().is_empty() {
            brokers.into_iter().for_each(|id| restore_strays(site, id));
        }
        start(site);
    }

    fn step(self, site: &mut Site, block: Block) -> Answer {
        let [source, other] = [self.source, self.other].map(|id| site.files.dir(id));
        let variables = [
            ("SOURCE", &*source.to_string_lossy()),
            ("OTHER", &other.to_string_lossy()),
            ("VOTERS", &site.files.voters(&site.voters)),
            ("NEW", self.folder),
        ];
        site.step(block, self.source, &variables)
    }

    /// Step 2: takes the other copy as the source if the report says that it is newer.
    pub(super) fn compare(mut self, site: &mut Site) -> Self {
        let report = self.step(site, COMPARE).expect("a report");
        if report.contains("is newer") {
            (self.source, self.other) = (self.other, self.source);
        }
        self
    }

    /// Step 3.
    pub(super) fn write(self, site: &mut Site) -> Answer {
        self.step(site, RECOVER)
    }

    /// Step 5, until a voter refuses.
    pub(super) fn apply(self, site: &mut Site, ids: &[i32]) -> Answer {
        // `NEW` itself is the folder of a single voter. The operator gives it the block's path.
        let folder = site.files.path(self.folder);
        if let [id] = site.voters[..]
            && folder.join("meta.properties").exists()
        {
            let moved = site.files.path("single");
            fs::rename(&folder, &moved).expect("a folder");
            copy(&moved, &folder.join(format!("node-{id}")));
        }
        let apply = |id: &i32| site.step(APPLY, *id, &[("NEW", self.folder)]);
        ids.iter().map(apply).collect()
    }
}

fn restore_strays(site: &mut Site, broker: i32) {
    let away = format!(r#"mv "$DIR/{METADATA}" "wrong-$ID""#);
    site.command(&away, broker, &[]).expect("a metadata log");
    let strays = site.files.dir(broker).join("*-stray");
    let answer = site.step(COPY_BACK, broker, &[("STRAYS", &strays.to_string_lossy())]);
    assert_eq!(answer.as_deref(), Ok(""), "the loop skips no folder");
}

/// Step 6, for the nodes that do not run. The final check reports a node that does not serve.
pub(super) fn start(site: &mut Site) {
    for mut ids in [site.voters.clone(), site.brokers.clone()] {
        ids.retain(|id| !site.runs(*id));
        drop(site.start(&ids));
    }
}

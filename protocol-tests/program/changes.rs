//! `kraftd diff DIR --from X --to Y`, compared with changes computed from the records between:
//! created topics, changed configurations, moved leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use kraftd_core::records::Record;
use kraftd_core::types::Uuid;
use kraftd_harness::fixture::{files, metadata_folders, metadata_records};
use kraftd_test_support::fixtures;
use serde_json::Value;

use crate::setup::program::output;

/// The part of the metadata that the test compares.
#[derive(Clone, Default)]
struct Facts {
    topics: BTreeMap<Uuid, String>,
    leaders: BTreeMap<(Uuid, i32), i32>,
    configs: BTreeMap<(i8, String, String), String>,
    /// The state before the open transaction.
    before: Option<Box<Self>>,
}

impl Facts {
    fn apply(&mut self, record: &Record) {
        match record {
            Record::Topic(it) => {
                self.topics.insert(it.topic_id, it.name.clone());
            }
            Record::RemoveTopic(it) => {
                let name = self.topics.remove(&it.topic_id).unwrap_or_default();
                self.leaders.retain(|(topic, _), _| *topic != it.topic_id);
                self.configs
                    .retain(|(kind, of, _), _| *kind != 2 || *of != name);
            }
            Record::Partition(it) => {
                self.leaders
                    .insert((it.topic_id, it.partition_id), it.leader);
            }
            Record::PartitionChange(it) if it.leader != -2 => {
                self.leaders
                    .insert((it.topic_id, it.partition_id), it.leader);
            }
            Record::Config(it) => {
                let key = (it.resource_type, it.resource_name.clone(), it.name.clone());
                match &it.value {
                    Some(value) => self.configs.insert(key, value.clone()),
                    None => self.configs.remove(&key),
                };
            }
            Record::BeginTransaction(_) => self.before = Some(Box::new(self.clone())),
            Record::EndTransaction(_) => self.before = None,
            Record::AbortTransaction(_) => {
                if let Some(before) = self.before.take() {
                    *self = *before;
                }
            }
            _ => {}
        }
    }

    fn settled(&self) -> &Self {
        self.before.as_deref().unwrap_or(self)
    }
}

/// Lines such as `topic added topics/byName/a`, one per change.
type Lines = BTreeSet<String>;

fn expected(before: &Facts, after: &Facts) -> Lines {
    let (before, after) = (before.settled(), after.settled());
    let mut lines = Lines::new();
    let by_name = |facts: &Facts| -> BTreeMap<String, Uuid> {
        let topics = facts.topics.iter();
        topics.map(|(id, name)| (name.clone(), *id)).collect()
    };
    let (old, new) = (by_name(before), by_name(after));
    for name in old.keys().chain(new.keys()) {
        let change = match (old.get(name), new.get(name)) {
            (None, _) => "added",
            (_, None) => "removed",
            (old, new) if old != new => "changed",
            _ => continue,
        };
        lines.insert(format!("topic {change} topics/byName/{name}"));
    }
    for (key, leader) in &after.leaders {
        if let Some(was) = before.leaders.get(key)
            && was != leader
        {
            let path = format!("topics/byName/{}/{}", after.topics[&key.0], key.1);
            lines.insert(format!("leader {path} {was} -> {leader}"));
        }
    }
    for key in before.configs.keys().chain(after.configs.keys()) {
        let (was, is) = (before.configs.get(key), after.configs.get(key));
        if was != is {
            let kind = match key.0 {
                2 => "TOPIC",
                4 => "BROKER",
                16 => "CLIENT_METRICS",
                32 => "GROUP",
                other => panic!("type {other}"),
            };
            let of = if key.1.is_empty() { "" } else { ":" };
            let path = format!("configs/{kind}{of}{}/{}", key.1, key.2);
            lines.insert(format!("config {path} {was:?} -> {is:?}"));
        }
    }
    lines
}

fn reported(document: &Value) -> Lines {
    let mut lines = Lines::new();
    for change in document["changes"].as_array().unwrap() {
        let path = change["path"].as_str().unwrap();
        let (before, after) = (&change["before"], &change["after"]);
        match change["type"].as_str().unwrap() {
            "topic" => {
                let change = change["change"].as_str().unwrap();
                lines.insert(format!("topic {change} {path}"));
            }
            "partition" if !before["leader"].is_null() && !after["leader"].is_null() => {
                let (was, is) = (&before["leader"], &after["leader"]);
                lines.insert(format!("leader {path} {was} -> {is}"));
            }
            "config" => {
                let (was, is) = (before.as_str(), after.as_str());
                lines.insert(format!("config {path} {was:?} -> {is:?}"));
            }
            _ => {}
        }
    }
    lines
}

/// Every recorded log directory whose log starts at offset 0, with its records.
fn logs() -> Vec<(PathBuf, Vec<(i64, Record)>)> {
    let folders = metadata_folders(&["full", "lived"]).into_iter();
    let logs = folders.filter(|folder| folder.join("00000000000000000000.log").exists());
    logs.map(|folder| {
        let segments = files(&folder).into_iter();
        let segments = segments.filter(|path| path.extension().is_some_and(|it| it == "log"));
        let records = segments.flat_map(|path| metadata_records(&path));
        let records = records.map(|(offset, record)| (offset.0, record.record));
        (folder.parent().unwrap().to_owned(), records.collect())
    })
    .collect()
}

fn diff(dir: &Path, from: i64, to: i64) -> Value {
    let (dir, from, to) = (dir.to_str().unwrap(), from.to_string(), to.to_string());
    let range = ["diff", dir, "--from", &from, "--to", &to];
    let ended = output(&[&range[..], &["--json", "--show-secrets"]].concat());
    serde_json::from_str(&ended.assert(0, "").out).unwrap()
}

#[test]
fn diff_lists_exactly_the_changes_between_two_offsets() {
    let mut with_all_three = 0;
    for (dir, records) in logs() {
        let last = records.last().unwrap().0;
        for (from, to) in [(0, 4), (1, 2), (2, 3), (1, 4), (4, 1)] {
            let (from, to) = (last * from / 4, last * to / 4);
            let until = |end: i64| {
                let mut facts = Facts::default();
                let mut applied = records.iter().take_while(|(offset, _)| *offset <= end);
                applied.by_ref().for_each(|(_, record)| facts.apply(record));
                facts
            };
            let expected = expected(&until(from), &until(to));
            let reported = reported(&diff(&dir, from, to));
            assert_eq!(reported, expected, "{} from {from} to {to}", dir.display());
            let has = |what: &str| reported.iter().any(|line| line.starts_with(what));
            if has("topic added") && has("config ") && has("leader ") {
                with_all_three += 1;
            }
        }
    }
    assert!(
        with_all_three >= 6,
        "{with_all_three} with a topic, a config and a leader"
    );
}

#[test]
fn offset_outside_the_log_rejected_with_its_range() {
    let (dir, records) = logs().remove(0);
    let last = records.last().unwrap().0;
    for at in ["1000000", "2001-01-01"] {
        let ended = output(&["state", dir.to_str().unwrap(), "--at", at]);
        ended.assert(1, &format!(" 0 to {}", last.max(0)));
        assert!(ended.out.is_empty());
        assert_eq!(ended.err.lines().count(), 1, "{ended:?}");
    }
}

#[test]
fn unsupported_metadata_version_rejected_with_offset() {
    let dir = fixtures().join("3.9.2/old-levels/raised");
    output(&["state", dir.to_str().unwrap(), "--at", "32"])
        .assert(1, "FEATURE_LEVEL_RECORD at offset")
        .assert(1, "metadata.version");
}

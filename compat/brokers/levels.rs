//! Responses and records at every metadata.version, compared with those of a Java controller that
//! was formatted at the same level (`fixtures/4.4.0/levels`).

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use serde_json::Value;

use crate::harness::{Builder, CONTROLLER, Driver, Kind, Voters, rows};

/// The recorded tables, with the session timeout of brokers.
const OUTCOMES: Table = Table {
    file: "fixtures/4.4.0/levels/outcomes.tsv",
    session_ms: 600_000,
    line: "",
};
const SESSIONS: Table = Table {
    file: "fixtures/4.4.0/levels/sessions.tsv",
    session_ms: 2_000,
    line: "",
};
const DOWNGRADE: Table = Table {
    file: "fixtures/4.4.0/levels/downgrade.tsv",
    session_ms: 600_000,
    line: "leader.imbalance.check.interval.seconds=1",
};
const DIRECTORIES: Table = Table {
    file: "fixtures/4.4.0/levels/directories.tsv",
    session_ms: 600_000,
    // Otherwise a replica that comes online is elected at once.
    line: "kraftd.trusted.disk.brokers=*",
};

/// The first level with eligible leader replicas and the last one.
const LEVELS_OF_DOWNGRADE: [u16; 2] = [26, 33];

#[derive(Clone, Copy)]
struct Table {
    file: &'static str,
    session_ms: u32,
    /// An additional line of the controller's configuration.
    line: &'static str,
}

/// The levels that 4.4 supports in production.
pub(crate) const LEVELS: std::ops::RangeInclusive<u16> = 7..=33;

/// Names of the levels, by number.
const NAMES: [&str; 27] = [
    "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2",
    "3.7-IV0", "3.7-IV1", "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0",
    "4.0-IV1", "4.0-IV2", "4.0-IV3", "4.1-IV0", "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0",
    "4.4-IV0", "4.4-IV1", "4.4-IV2",
];

/// A level's name.
pub(crate) fn name(level: u16) -> &'static str {
    NAMES[usize::from(level - LEVELS.start())]
}

impl Table {
    fn path(self) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join(self.file)
    }
}

/// Java's responses and records at `level`, in order, as (case, outcome).
fn recorded(table: Table, level: u16) -> Vec<(String, String)> {
    let text = fs::read_to_string(table.path()).expect("a recorded table");
    let lines = text
        .lines()
        .map(|line| line.split('\t').collect::<Vec<_>>());
    let at_level = lines.filter(|cells| contains(cells[4], level));
    at_level
        .map(|cells| (cells[0].to_owned(), cells[5..].join("\t")))
        .collect()
}

/// Ranges such as `7,9-11`.
fn contains(ranges: &str, level: u16) -> bool {
    ranges.split(',').any(|range| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let bound = |text: &str| text.parse::<u16>().expect("a level");
        (bound(first)..=bound(last)).contains(&level)
    })
}

/// Sends the requests of a table to a new controller at `level` and returns the differences.
fn differences(table: Table, level: u16, driver: &mut Driver) -> Vec<String> {
    let lines = [
        // Only requests write records.
        "metadata.max.idle.interval.ms=0",
        &format!("broker.session.timeout.ms={}", table.session_ms),
        // These brokers have no logs to compare.
        "kraftd.election.compare.ms=0",
        table.line,
    ];
    let builder = Builder::single(Voters::Static, Kind::under_test());
    let cluster = builder.lines(&lines).launch(&["-r", name(level)]);
    let outcomes = cluster.path("outcomes.tsv");
    let port = cluster.port(CONTROLLER).to_string();
    let words = [
        "levels".to_owned(),
        "localhost".to_owned(),
        port,
        cluster.metadata_dir(CONTROLLER).display().to_string(),
        table.path().display().to_string(),
        outcomes.display().to_string(),
    ];
    driver.job(&words.each_ref().map(String::as_str));
    let outcomes = fs::read_to_string(outcomes).expect("a table");
    let found: Vec<(&str, &str)> = outcomes
        .lines()
        .map(|line| line.split_once('\t').expect("a case and its outcome"))
        .collect();
    let expected = recorded(table, level);
    assert_eq!(expected.len(), found.len());
    let pairs = expected.iter().zip(found);
    pairs
        .filter(|((case, java), (other_case, kraftd))| {
            assert_eq!(case, other_case);
            sorted(java) != sorted(kraftd)
        })
        .map(|((case, java), (_, kraftd))| format!("{case}\n  - {java}\n  + {kraftd}"))
        .collect()
}

/// An outcome with the lists in its response sorted: Java's are in the order of hash maps.
fn sorted(outcome: &str) -> String {
    let (response, records) = outcome.split_once('\t').expect("a response and records");
    match serde_json::from_str::<Value>(response) {
        Ok(mut value) => {
            sort(&mut value);
            format!("{value}\t{records}")
        }
        Err(_) => outcome.to_owned(),
    }
}

/// Sorts every list of objects.
fn sort(value: &mut Value) {
    match value {
        Value::Array(items) => {
            items.iter_mut().for_each(sort);
            if items.iter().all(Value::is_object) {
                items.sort_by_key(Value::to_string);
            }
        }
        Value::Object(fields) => fields.values_mut().for_each(sort),
        _ => {}
    }
}

#[runs::in_ci]
fn responses_and_records_match_java_at_every_level() {
    compare(OUTCOMES, LEVELS.collect());
}

#[runs::in_ci]
fn expired_brokers_return_like_with_java() {
    // Without and with eligible leader replicas in records, and with the feature enabled.
    compare(SESSIONS, rows(&[33], &[22, 25]));
}

/// kraftd follows Java 3.9 here, and the recording is of Java 4.4.
#[runs::in_ci]
fn expired_brokers_return_like_with_java_except_for_quick_restarts_before_4_0() {
    let differences = differences(SESSIONS, 7, &mut Driver::start()).join("\n");
    let [case, java, kraftd] = differences.lines().collect::<Vec<_>>()[..] else {
        panic!("{differences}");
    };
    assert_eq!(
        case,
        "a new incarnation while the session of the old one lives"
    );
    assert!(java.contains(r#""errorCode":101,"#), "{java}");
    assert!(kraftd.contains(r#""errorCode":0,"#), "{kraftd}");
}

#[runs::in_ci]
fn records_after_elr_downgrade_match_java() {
    compare(DOWNGRADE, LEVELS_OF_DOWNGRADE.to_vec());
}

#[runs::in_ci]
fn directories_match_java_except_where_java_elects_an_offline_replica() {
    let mut driver = Driver::start();
    // Without and with eligible leader replicas.
    for level in rows(&[33], &[22]) {
        let differences = differences(DIRECTORIES, level, &mut driver);
        let cases = differences.iter().map(|difference| {
            let [case, java, kraftd] = difference.lines().collect::<Vec<_>>()[..] else {
                panic!("{difference}");
            };
            let elects = |outcome: &str| outcome.contains(r#""leader":2"#);
            assert!(elects(java) && !elects(kraftd), "{difference}");
            case
        });
        let mut expected = vec![
            "t-1 is named for the failed directory",
            "t-2 is named for an online and the failed directory",
        ];
        if level == 33 {
            expected.push("v is named for the failed directory before its reassignment ends");
        }
        assert_eq!(cases.collect::<Vec<_>>(), expected, "level {level}");
    }
}

fn compare(table: Table, levels: Vec<u16>) {
    let todo = Mutex::new(levels);
    let wrong: Mutex<BTreeMap<String, Vec<u16>>> = Mutex::default();
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                let mut driver = Driver::start();
                loop {
                    let next = todo.lock().expect("no thread panics").pop();
                    let Some(level) = next else {
                        return;
                    };
                    for difference in differences(table, level, &mut driver) {
                        let mut wrong = wrong.lock().expect("no thread panics");
                        wrong.entry(difference).or_default().push(level);
                    }
                }
            });
        }
    });
    let wrong = wrong.into_inner().expect("no thread panics");
    let lines: Vec<String> = wrong
        .iter()
        .map(|(difference, levels)| format!("levels {levels:?}: {difference}"))
        .collect();
    assert!(
        lines.is_empty(),
        "{} outcomes differ: - Java, + kraftd\n{}",
        lines.len(),
        lines.join("\n")
    );
}

//! Kafka's image classes must get the same image from kraftd's log, however they group its batches.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use kraftd_core::records::batch::Batch;
use kraftd_core::records::{Record, VersionedRecord};
use kraftd_core::types::features::{KRAFT_VERSION, METADATA_VERSION};
use kraftd_harness::differential::requests::Request;
use serde_json::Value;

use super::number;
use crate::differential::generate::Generator;
use crate::differential::run::AUTHORIZER;
use crate::differential::side::Side;
use crate::differential::step::Step;
use crate::harness::{CONTROLLER, Driver, Kind, OLDEST, Release};

/// Each phase has a few related kinds of requests.
const PHASES: usize = 120;
/// The numbers of simultaneous requests within a phase. These can share a batch.
const WAVES: [usize; 10] = [1, 1, 4, 1, 2, 6, 1, 1, 3, 4];
const WIDTH: &str = "8";
const LEVEL_OF_OLDEST: i16 = 21;

const LINES: [&str; 4] = [
    "metadata.max.idle.interval.ms=0",
    "broker.session.timeout.ms=36000000",
    "delegation.token.secret.key=a secret",
    // No process listens at the ports of these brokers.
    "kraftd.election.compare.ms=0",
];

/// Simultaneous requests race, so a seed can miss a rare record. Further seeds then follow.
const EXTRA_SEEDS_MAX: u64 = 30;
/// The logs of each release must have these records.
const REQUIRED: &str = "ACCESS_CONTROL_ENTRY BROKER_REGISTRATION_CHANGE CLIENT_QUOTA CONFIG \
    DELEGATION_TOKEN FEATURE_LEVEL PARTITION PARTITION_CHANGE PRODUCER_IDS REGISTER_BROKER \
    REGISTER_CONTROLLER REMOVE_ACCESS_CONTROL_ENTRY REMOVE_DELEGATION_TOKEN REMOVE_TOPIC \
    REMOVE_USER_SCRAM_CREDENTIAL TOPIC UNREGISTER_BROKER USER_SCRAM_CREDENTIAL";

type Log = Vec<Vec<VersionedRecord>>;

/// Brokers of 3.9 keep the cluster from the levels that their classes cannot read.
fn next_step(generator: &mut Generator, release: Release) -> Step {
    let mut step = generator.next();
    match &mut step.request {
        Request::BrokerRegistration(body) if release == OLDEST => {
            let known = [METADATA_VERSION, KRAFT_VERSION];
            body.features
                .retain(|feature| known.contains(&feature.name.as_str()));
            for feature in &mut body.features {
                feature.max_supported_version = feature.max_supported_version.min(LEVEL_OF_OLDEST);
            }
        }
        Request::UpdateFeatures(body) if release == OLDEST => {
            body.feature_updates
                .retain(|update| update.feature.as_str() == METADATA_VERSION);
            for update in &mut body.feature_updates {
                update.max_version_level = update.max_version_level.min(LEVEL_OF_OLDEST);
            }
        }
        _ => {}
    }
    step
}

fn write_log(seed: u64, release: Release) -> Side {
    let level = if release == OLDEST {
        "3.9"
    } else {
        ["4.0", "4.4"][seed as usize % 2]
    };
    let lines = Vec::from_iter(LINES.into_iter().chain(AUTHORIZER).map(str::to_owned));
    let mut side = Side::start(Kind::under_test(), &lines, &["--release-version", level]);
    let mut generator = Generator::new(seed);
    for _ in 0..PHASES {
        generator.focus();
        for size in WAVES {
            let size = if generator.has_plans() { 1 } else { size };
            let steps = Vec::from_iter((0..size).map(|_| next_step(&mut generator, release)));
            for (step, body) in steps.iter().zip(side.call_at_once(&steps)) {
                let response = body.and_then(|body| step.read(body).ok());
                generator.after(step, &response.unwrap_or(Value::Null), &side.new_records());
            }
        }
    }
    side
}

/// Without the marks of transactions, which a broker's loader keeps from the delta.
fn read_log(side: &Side) -> Log {
    let segment = side
        .cluster
        .metadata_dir(CONTROLLER)
        .join(format!("{:020}.log", 0));
    let (mut bytes, mut log) = (Bytes::from(fs::read(segment).expect("a log")), Log::new());
    while let Some(batch) = Batch::take_from(&mut bytes).expect("whole batches") {
        if !batch.is_control() {
            let records = batch
                .metadata_records()
                .map(|(_, read)| read.expect("a record"));
            log.push(
                records
                    .filter(|written| !written.record.is_transaction_mark())
                    .collect(),
            );
        }
    }
    log.retain(|batch| !batch.is_empty());
    log
}

/// Whether docs/differences.md lists this result of the run.
fn is_listed(part: &str, run: &[Vec<VersionedRecord>]) -> bool {
    let mut records = run.iter().flatten().map(|written| &written.record);
    // KAFKA-20774
    part == "missing users"
        && records.any(|record| matches!(record, Record::RemoveUserScramCredential(_)))
}

/// Returns the shortest run for each part of the image that has an unlisted difference.
fn judge(seed: u64, release: Release, missing: &mut BTreeSet<String>) -> Vec<String> {
    let side = write_log(seed, release);
    let (log, file) = (read_log(&side), side.cluster.path("batches"));
    for written in log.iter().flatten() {
        missing.remove(written.record.name());
    }
    let text = |written: &VersionedRecord| BASE64_STANDARD.encode(written.encode().expect("valid"));
    let lines = log
        .iter()
        .map(|batch| Vec::from_iter(batch.iter().map(text)).join(" ") + "\n");
    fs::write(&file, String::from_iter(lines)).expect("a writable directory");
    let found = Driver::start_on(release, "").job(&["groupings", &file.to_string_lossy(), WIDTH]);
    let (mut listed, mut unlisted) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
    for line in &found {
        let [first, end, part] = Vec::from_iter(line.splitn(3, ' '))[..] else {
            panic!("{line}");
        };
        let [first, end] = [first, end].map(|index| index.parse::<usize>().expect("a number"));
        match is_listed(part, &log[first..end]) {
            true => *listed.entry(part).or_insert(0) += 1,
            false => unlisted.entry(part).or_default().push(&log[first..end]),
        }
    }
    println!(
        "Kafka {release}, seed {seed}: {} batches, listed differences {listed:?}",
        log.len()
    );
    let reports = unlisted.into_iter().map(|(part, runs)| {
        let shortest = runs.iter().min_by_key(|run| run.len()).expect("a run");
        let records = shortest.iter().flatten().map(VersionedRecord::text);
        let (count, records) = (runs.len(), Vec::from_iter(records).join("\n  "));
        format!("Kafka {release}, seed {seed}: {part}: {count} runs differ, such as\n  {records}")
    });
    reports.collect()
}

#[runs::in_ci]
fn image_does_not_depend_on_the_grouping_of_batches() {
    let (first, mut reports) = (number("SEED", 1), Vec::new());
    for release in [OLDEST, "4.4.0"] {
        let required = REQUIRED.split(' ').map(|name| format!("{name}_RECORD"));
        let (mut missing, end) = (BTreeSet::from_iter(required), first + number("SEEDS", 1));
        for seed in first..end + EXTRA_SEEDS_MAX {
            if seed < end || !missing.is_empty() {
                reports.extend(judge(seed, release, &mut missing));
            }
        }
        reports.extend(
            missing
                .iter()
                .map(|name| format!("Kafka {release}: no request wrote a {name}")),
        );
    }
    assert!(reports.is_empty(), "{}", reports.join("\n"));
}

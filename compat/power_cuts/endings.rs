//! Compares what a cut has erased with what `kraftd history` and `kraftd status` say about it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::powered::{Powered, TIMEOUT};
use crate::harness::{findings, items, until_ok};

/// The JSON documents of a command, which a failover can interrupt.
fn documents(cluster: &Powered, words: &[&str]) -> Vec<Value> {
    until_ok(TIMEOUT, || {
        let ended = cluster.kraftd(&[words, &["--json"]].concat());
        let stream = serde_json::Deserializer::from_str(&ended.out).into_iter();
        let found: Vec<Value> = stream.collect::<Result<_, _>>().expect("JSON");
        (!found.is_empty()).then_some(found).ok_or(ended.err)
    })
}

/// The replicas of each partition's comparisons since an offset of the metadata.
fn compared(cluster: &Powered, offset: i64) -> BTreeMap<String, Vec<Value>> {
    let mut all = BTreeMap::<String, Vec<Value>>::new();
    for change in documents(
        cluster,
        &[
            "history",
            "--type",
            "partition",
            "--since",
            &offset.to_string(),
        ],
    ) {
        let path = change["path"].as_str().expect("a path");
        let name = path.trim_start_matches("topics/byName/").replace('/', "-");
        all.entry(name)
            .or_default()
            .extend(items(&change["comparison"]["replicas"]).cloned());
    }
    all
}

/// Prints the cause of each loss since `offset`, and returns the faults.
pub(super) fn judge(cluster: &Powered, offset: i64, shortened: &[String]) -> Vec<String> {
    let status = documents(cluster, &["status", "--all"]).remove(0);
    let named = findings(&status, "possible-loss").flat_map(|found| items(&found["partitions"]));
    let named = BTreeSet::from_iter(named.filter_map(Value::as_str));
    let (mut faults, mut counts) = (Vec::new(), BTreeMap::<&str, usize>::new());
    if findings(&status, "transactions-at-risk").next().is_none() {
        faults.push("status does not point to the guide".to_owned());
    }
    let mut compared = compared(cluster, offset);
    for name in shortened {
        compared.entry(name.clone()).or_default();
    }
    for (name, replicas) in compared {
        let has = |result: &&str| replicas.iter().any(|replica| replica["result"] == *result);
        let gravest = ["unproven", "silent", "unfinished", "down", "answered"]
            .into_iter()
            .find(has);
        let (result, has_lost) = (gravest.unwrap_or("not compared"), shortened.contains(&name));
        *counts.entry(result).or_default() += 1;
        if has_lost {
            println!("  {name} has lost records: {}", Value::from(replicas));
        }
        if has_lost && !matches!(result, "unproven" | "down") {
            faults.push(format!("{name} has lost records with the result {result}"));
        }
        if (has_lost || result == "unproven") && !named.contains(name.as_str()) {
            faults.push(format!("status does not name {name}"));
        }
    }
    println!("  partitions by their gravest result: {counts:?}");
    faults
}

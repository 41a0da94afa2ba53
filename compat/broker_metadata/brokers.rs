//! Real brokers under requests without pauses, and with restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rustix::process::Signal;

use super::beliefs::{Disagreement, Subject};
use super::compared::Compared;
use super::number;
use super::workload::{BROKERS, LASTING, Workload};
use crate::harness::{Kind, comes_true, release};

const REQUESTS: u64 = 2_000;
/// After so many requests, the brokers are compared with the controller.
const ROUND: u64 = 400;
/// A disagreement that lasts so long is no delay.
const SETTLING: Duration = Duration::from_secs(30);

/// Sends requests until the workload has sent `end`, and a message now and then.
fn send(cluster: &mut Compared, workload: &mut Workload, is_forwarded: bool, end: u64) {
    let mut peer = match is_forwarded {
        true => cluster.broker(BROKERS[0]),
        false => cluster.controller(),
    };
    workload.do_all_brokers_run = cluster.started_brokers() == BROKERS;
    while workload.sent < end {
        workload.burst(&mut peer);
        if let Some(topic) = LASTING.get(workload.sent as usize % 12) {
            workload.messages.try_write(cluster, topic, 20);
        }
    }
}

fn lasting_disagreements(cluster: &mut Compared) -> Vec<Disagreement> {
    cluster.until_applied();
    let mut lasting = Vec::new();
    comes_true(SETTLING, || {
        lasting = cluster.disagreements();
        lasting.is_empty()
    });
    lasting
}

/// Returns the disagreements and the number of lost messages.
fn play(kind: Kind, requests: u64) -> (BTreeSet<Disagreement>, usize) {
    let mut cluster = Compared::launch(&[kind], &BROKERS);
    let (mut workload, mut found) = (Workload::new(number("SEED", 1)), BTreeSet::new());
    for topic in LASTING {
        assert!(cluster.controller().create(topic, &BROKERS, &[]));
    }
    for round in 0..requests.div_ceil(ROUND) {
        let id = BROKERS[(round as usize + 1) % BROKERS.len()];
        send(&mut cluster, &mut workload, true, round * ROUND + ROUND / 2);
        let mut stopping = cluster.take(id);
        stopping.signal(Signal::TERM);
        send(&mut cluster, &mut workload, false, (round + 1) * ROUND);
        stopping.until_ends();
        cluster.start(id);
        found.extend(lasting_disagreements(&mut cluster));
        for topic in workload.keeping() {
            (0..10).for_each(|_| workload.messages.write(&cluster, &topic));
        }
        workload.messages.count_losses(&mut cluster);
    }
    let mut counts = BTreeMap::new();
    for disagreement in &found {
        *counts.entry(disagreement.subject).or_insert(0) += 1;
        println!("{disagreement:?}");
    }
    let Workload {
        sent,
        succeeded,
        messages,
        ..
    } = workload;
    println!(
        "{kind:?}, brokers of {}: {succeeded} of {sent} requests succeeded, {} disagreements \
         {counts:?}, {} of {} acknowledged messages are lost",
        release(),
        found.len(),
        messages.lost,
        messages.acknowledged
    );
    assert!(succeeded > sent / 2);
    (found, messages.lost)
}

/// Whether docs/differences.md lists the disagreement.
fn is_listed(disagreement: &Disagreement) -> bool {
    // KAFKA-20774
    disagreement.subject == Subject::User && disagreement.at_broker.is_none()
}

#[runs::in_promises]
fn brokers_agree_with_kraftd_after_a_restart() {
    expect_agreement(ROUND);
}

#[runs::with_suite]
fn brokers_agree_with_kraftd_and_keep_all_messages() {
    expect_agreement(number("COUNT", REQUESTS));
}

fn expect_agreement(requests: u64) {
    let (mut found, lost) = play(Kind::Kraftd, requests);
    found.retain(|disagreement| !is_listed(disagreement));
    assert_eq!((found, lost), (BTreeSet::new(), 0));
}

/// Shows that the judge can fail, and that kraftd's further records are still needed.
#[runs::with_suite]
fn brokers_inherit_settings_under_java() {
    let (found, _) = play(Kind::Java(release()), number("COUNT", REQUESTS));
    assert!(found.iter().any(|one| one.subject == Subject::TopicSetting));
}

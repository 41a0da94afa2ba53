//! The shutdown guard with real brokers. With `COMPAT_CONTROLLER=java`, the full form measures the
//! same restarts without a guard.

use std::time::Duration;

use regex::Regex;
use rustix::process::Signal;

use super::cluster::{DEFAULT_SESSION, builder};
use super::status::{CONFIGS, expect_finding};
use crate::harness::{Cluster, Kind, Row, mentions, phrase, until};

const BROKERS: [i32; 3] = [2, 3, 4];
const ROUNDS: usize = 3;

fn set_limit(cluster: &mut Cluster, ms: u32) {
    let words = "--alter --entity-type brokers --entity-default --add-config";
    let words = format!("{words} kraftd.shutdown.guard.ms={ms}");
    cluster.tool(CONFIGS, &Vec::from_iter(words.split(' ')));
}

/// Topic `a` has three replicas and a minimum of two, and broker `stopped` does not run.
pub(super) fn hold_and_release(cluster: &mut Cluster, waiting: i32, stopped: i32) {
    set_limit(cluster, 120_000);
    cluster[waiting].signal(Signal::TERM);
    expect_finding(cluster, "shutdown-held", |held| {
        held["brokers"][0] == waiting
            && mentions(&held["text"], &format!("broker {stopped}"))
            && mentions(&held["text"], "a-0")
    });
    let address = cluster.address(waiting);
    (cluster.driver).job(&["produce", &address, "a", "40", "idempotent"]);
    assert!(cluster[waiting].is_running());
    set_limit(cluster, 0);
    cluster[waiting].until_ends();
    assert!(cluster.kraftd(&["status"]).out.contains("[guard-off]"));
    for (entity, value, why) in [
        ("--entity-default", "-1", phrase("it must be")),
        (
            "--entity-name=1",
            "5",
            phrase("it can only be set as a cluster-wide default"),
        ),
    ] {
        let words = format!(
            "--bootstrap-controller={} --alter --entity-type=brokers {entity} \
             --add-config=kraftd.shutdown.guard.ms={value}",
            cluster.controller_addresses()
        );
        let ended = (cluster.driver).tool(CONFIGS, &Vec::from_iter(words.split(' ')));
        let text = [ended.out, ended.err].concat().join("\n");
        assert!(ended.code != 0 && text.contains(why), "{text}");
    }
}

/// SIGTERM to all brokers under load; each starts again when it has ended.
pub(super) fn restart_all_at_once() {
    let mut cluster = builder(Kind::under_test(), &BROKERS)
        // With a short session, one pause of a busy JVM fences a broker, despite any guard.
        .lines(&[DEFAULT_SESSION])
        .launch(&[]);
    let addresses = cluster.addresses(&BROKERS);
    let (replicas, config) = ("2,3,4;3,4,2;4,2,3", "min.insync.replicas=2");
    (cluster.driver).job(&["create-assigned", &addresses, "t", replicas, config]);
    set_limit(&mut cluster, 120_000);
    (cluster.driver).job(&["numbered", &addresses, "t", "3", "20"]);
    for _ in 0..ROUNDS {
        longest_wait(&mut cluster);
        let mut left = Vec::from(BROKERS);
        left.iter().for_each(|id| cluster[*id].signal(Signal::TERM));
        until("all brokers have ended", Duration::from_secs(300), || {
            left.retain(|id| {
                let runs = cluster[*id].is_running();
                if !runs {
                    cluster.spawn(*id);
                }
                runs
            });
            left.is_empty()
        });
        BROKERS.into_iter().for_each(|id| cluster.until_started(id));
        cluster.until_rows("all are in sync", "t", Row::is_all_in_sync);
        println!("longest wait of a write: {} ms", longest_wait(&mut cluster));
    }
    let (log, isr) = (
        cluster.kraftd(&["dump"]).out,
        Regex::new(r#"isr"?[=:] ?\[([^]]*)]"#),
    );
    let isr = isr.expect("a valid pattern");
    let sizes = isr.captures_iter(&log).map(|it| it[1].split(',').count());
    let sizes = Vec::from_iter(sizes);
    let below = sizes.iter().filter(|it| **it < 2).count();
    println!("{below} of {} ISRs are below the minimum", sizes.len());
    assert!(sizes.len() > 3 * ROUNDS, "{log}");
    assert_eq!(below == 0, matches!(Kind::under_test(), Kind::Kraftd));
}

/// Since the last call. Returns once the messages that were sent before this call are acknowledged.
fn longest_wait(cluster: &mut Cluster) -> String {
    cluster.driver.job(&["numbered-longest"]).concat()
}

//! "Two histories" in docs/recovery.md, with a Java broker of the release in `KAFKA`. Each choice
//! is a long row.

use std::fs;
use std::time::Duration;

use crate::harness::{BROKER, Kind, Quorum, Voters, kraftd, release, rows, run, until};

const TIMEOUT: Duration = Duration::from_secs(60);

fn list_voters(quorum: &mut Quorum, ids: &[i32]) {
    let voters = ids
        .iter()
        .map(|id| format!("{id}@localhost:{}", quorum.member(*id).proxy));
    let voters = Vec::from_iter(voters).join(",");
    quorum.add_line(&format!("controller.quorum.voters={voters}"));
}

#[test]
fn broker_works_with_the_chosen_history() {
    for keeps_old in rows(&[], &[true, false]) {
        let mut quorum = Quorum::new(Voters::Static, &[Kind::Kraftd; 3], &[]);
        (1..=3).for_each(|id| quorum.format(id, &[]));
        list_voters(&mut quorum, &[1]);
        quorum.start(1);
        quorum.start_broker(release());
        let (mut driver, address) = (quorum.start_driver(), quorum.broker_address());
        driver.job(&["create-assigned", &address, "orders", "100"]);
        driver.job(&["send", &address, "orders", "before"]);
        quorum.broker.take().expect("a broker").stop();
        quorum.stop(1);
        list_voters(&mut quorum, &[1, 2, 3]);
        (2..=3).for_each(|id| quorum.start(id));
        quorum.until_caught_up();
        quorum.start(1);
        (1..=3).for_each(|id| quorum.server(id).until_says("different histories"));

        let at = format!("--bootstrap-controller={}", quorum.controller_addresses());
        let report = run(kraftd().args(["status", &at])).out;
        assert!(report.contains("Voter 1 has 1 topic"), "{report}");
        let mut values = report
            .lines()
            .filter_map(|it| it.split_once("--keep-history "));
        let (_, value) = values.nth(usize::from(!keeps_old)).expect("two commands");
        let metadata = quorum.broker_dir(BROKER).join("__cluster_metadata-0");
        fs::rename(metadata, quorum.path("moved")).expect("a directory");
        for id in 1..=3 {
            quorum.stop(id);
            quorum.spawn_kraftd(id, &format!("--keep-history={value}"));
        }
        until("a healthy quorum", TIMEOUT, || {
            run(kraftd().args(["quorum", &at])).code == Some(0)
        });
        let mut broker = quorum.spawn_broker(BROKER, release());
        broker.until_says("Kafka Server started");
        if !keeps_old {
            let mut folders = fs::read_dir(quorum.broker_dir(BROKER))
                .expect("a directory")
                .flatten();
            assert!(folders.any(|it| it.file_name().to_string_lossy().ends_with("-stray")));
            driver.job(&["create-assigned", &address, "orders", "100"]);
        }
        driver.job(&["send", &address, "orders", "after"]);
        let expected = &["before", "after"][usize::from(!keeps_old)..];
        assert_eq!(driver.job(&["read", &address, "orders"]), expected);
    }
}

//! Disks below the level of the warning that grow fast.

use super::*;

/// 1 % of the disk in 4 s, from 40 % on.
const STEADY: Model = Model {
    disks: |at| only_first(at, 40 * GB + at.second * GB / 4, &[]),
    ..CALM
};

#[test]
fn disk_that_is_full_in_minutes_is_a_problem_once_the_growth_is_confirmed() {
    let mut watch = Watch::new("---");
    assert_eq!(watch.run(25, &STEADY), NONE);
    watch.expect(
        "disk-growing",
        "If a recent burst goes on, it will be full in 3 min",
    );

    assert_eq!(watch.run(10, &STEADY), ["disk-filling"]);
    watch.expect(
        "disk-filling",
        "At the present rate, it will be full in 3 min",
    );
    assert_eq!(
        watch.cluster.finding("disk-filling").severity,
        Severity::Critical
    );
}

#[test]
fn command_watches_until_it_has_confirmed_the_growth() {
    let mut watch = Watch::quick();
    assert_eq!(watch.run(3, &STEADY), NONE);
    assert_eq!(watch.wait(), MeasuringWait::Long);

    assert_eq!(watch.run(11, &STEADY), ["disk-filling"]);
    assert!(watch.wait() < MeasuringWait::Long);
}

/// A bulk load fills a topic up to its `retention.bytes`, and the first deletion takes some time.
#[test]
fn bulk_load_does_not_shorten_the_confirmation_of_later_growth() {
    let model = Model {
        disks: |at| {
            let bulk = if at.second < 3 { 0 } else { 68 * GB };
            only_first(at, GB + bulk + (at.second % 33) * GB / 4, &[])
        },
        ..CALM
    };
    assert_eq!(Watch::new("---").run(60, &model), NONE);
}

#[test]
fn burst_and_growth_that_retention_deletes_are_no_problem() {
    let burst = Model {
        disks: |at| {
            only_first(
                at,
                GB + 10 * GB * (at.second - 3).clamp(0, 4) + at.second,
                &[],
            )
        },
        ..CALM
    };
    let sawtooth = Model {
        disks: |at| only_first(at, 60 * GB + GB * (at.second % 11), &[]),
        ..CALM
    };

    for model in [burst, sawtooth] {
        assert_eq!(Watch::new("---").run(300, &model), NONE);
        assert_eq!(Watch::quick().run(14, &model), NONE);
    }
}

/// Whether the disk is a problem, after each second. Equal neighbours count once.
fn phases(mut watch: Watch, seconds: u64, model: &Model) -> Vec<bool> {
    let mut phases = Vec::from_iter((0..seconds).map(|_| watch.run(1, model) == ["disk-filling"]));
    phases.dedup();
    phases
}

#[test]
fn confirmed_growth_stays_a_problem_while_it_is_uneven() {
    // Producers stall for 12 s.
    let pause = Model {
        disks: |at| {
            let seconds_of_growth = at.second - (at.second - 45).clamp(0, 12);
            only_first(at, 40 * GB + seconds_of_growth * GB / 4, &[])
        },
        ..CALM
    };
    // Another topic gets a burst.
    let burst = Model {
        disks: |at| {
            let burst = if at.second < 50 { 0 } else { 12 * GB };
            only_first(at, 40 * GB + at.second * GB / 4 + burst, &[])
        },
        ..CALM
    };
    // Retention deletes a little more than the growth between two queries.
    let small_deletion = Model {
        disks: |at| {
            let deleted = if at.second < 50 { 0 } else { 3 * GB / 2 };
            only_first(at, 40 * GB + at.second * GB / 4 - deleted, &[])
        },
        ..CALM
    };
    // The forecast moves from below 5 minutes to 7, and back.
    let slowdown = Model {
        disks: |at| {
            let saved = (at.second - 45).clamp(0, 30) * GB / 8;
            only_first(at, 40 * GB + at.second * GB / 4 - saved, &[])
        },
        ..CALM
    };

    let scenarios = [pause, burst, small_deletion, slowdown];
    let found = scenarios.map(|model| phases(Watch::new("---"), 130, &model));
    assert_eq!(found, [[false, true]; 4].map(Vec::from));
}

#[test]
fn confirmed_growth_ends_when_it_stops_or_a_deletion_takes_it_back() {
    let stop = Model {
        disks: |at| only_first(at, 40 * GB + at.second.min(50) * GB / 4, &[]),
        ..CALM
    };
    assert_eq!(phases(Watch::new("---"), 85, &stop), [false, true, false]);

    let deletion = Model {
        disks: |at| only_first(at, 40 * GB + (at.second % 50) * GB / 4, &[]),
        ..CALM
    };
    assert_eq!(
        phases(Watch::new("---"), 56, &deletion),
        [false, true, false]
    );
}

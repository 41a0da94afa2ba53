//! All scenarios. `T` selects some by parts of their names.
//! `MISTAKES=record` plays Java's side instead, and `MISTAKES=outcomes` follows no remedy.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::{env, fs};

use super::hosts::{BROKER, Hosts};
use super::outcome::{HEADER, Outcome, WATCH, fixture, recorded};
use super::remedies::Operator;
use super::scenario::{Cast, Mistake, Plot, Scenario};
use super::stage::{ORDERS, Stage};
use crate::harness::{Report, Scenarios};

/// A scenario mostly waits.
const JOBS: usize = 6;

/// The row of "Where kraftd can do worse" in docs/differences.md that allows this outcome.
fn exception(stage: &Stage, own: Outcome, java: Outcome) -> Option<&'static str> {
    let with_broker = Outcome {
        broker_follows: true,
        ..own
    };
    let only_lacks_broker = stage.cast == Cast::OddKraftd && with_broker.compare(java).is_ge();

    match stage.scenario.plot {
        Plot::Mistake(Mistake::OldVolumeRetiredBroker, _) if own.keeps_topic => {
            Some("a voter has another metadata log than the leader")
        }
        Plot::Mistake(Mistake::GrownInWrongOrder, _) if only_lacks_broker => {
            Some("a broker lists only that voter")
        }
        Plot::Mistake(Mistake::OldVolumeAndRestarts | Mistake::SnapshotOfSecondCopy, _)
            if only_lacks_broker && !own.keeps_topic && stage.log_has(BROKER, ORDERS) =>
        {
            Some("a broker has committed metadata that the quorum has lost")
        }
        _ => None,
    }
}

fn play_all(
    casts: fn(Scenario) -> Vec<Cast>,
    play: impl Fn(Scenario, Cast) -> String + Sync,
) -> Report {
    let suite = Scenario::all().into_iter().flat_map(|scenario| {
        let casts = casts(scenario).into_iter();
        casts.map(move |cast| (format!("{scenario}/{cast:?}"), (scenario, cast)))
    });
    Scenarios::select(suite, |_| true).play_together(JOBS, |(scenario, cast)| play(scenario, cast))
}

fn play(scenario: Scenario, cast: Cast) -> (Stage, Outcome) {
    let mut stage = Stage::new(scenario, cast, Hosts::namespaces());
    stage.play();
    let outcome = Outcome::watch(&mut stage, WATCH);
    (stage, outcome)
}

fn record() -> Report {
    let outcomes = Mutex::new(recorded());
    play_all(
        |_| vec![Cast::Java],
        |scenario, cast| {
            let (_, outcome) = play(scenario, cast);
            println!("{scenario}\t{outcome}");
            let mut outcomes = outcomes.lock().expect("no panic");
            outcomes.insert(scenario.to_string(), outcome);
            let lines = outcomes
                .iter()
                .map(|(scenario, outcome)| format!("{scenario}\t{outcome}\n"));
            let text = format!("{HEADER}\n{}", String::from_iter(lines));
            fs::write(fixture(), text).expect("a writable fixture");
            "recorded".to_owned()
        },
    )
}

/// Where the operator has a choice, the scenario plays again for the other history.
fn follow_remedies(mut stage: Stage, outcome: Outcome, wants_orders: bool) {
    let (scenario, cast) = (stage.scenario, stage.cast);
    let mut operator = Operator::repair(&mut stage, wants_orders);
    operator.check(outcome);
    println!("repaired\t{scenario}/{cast:?}\t{:?}", operator.done);
    if operator.had_choice && wants_orders {
        drop(stage);
        let (stage, outcome) = play(scenario, cast);
        follow_remedies(stage, outcome, false);
    }
}

fn compare(follows_remedies: bool) -> Report {
    let (java, tally) = (recorded(), Mutex::new(BTreeMap::<_, usize>::new()));
    let report = play_all(Scenario::casts, |scenario, cast| {
        let java = java[&scenario.to_string()];
        let (stage, own) = play(scenario, cast);
        let verdict = match own.compare(java) {
            Ordering::Greater => "better",
            Ordering::Equal => "equal",
            Ordering::Less => "worse",
        };
        println!("{verdict}\t{scenario}/{cast:?}\t{own}\tJava:\t{java}");
        *tally.lock().expect("no panic").entry(verdict).or_default() += 1;

        // The remedies change the logs, so look at them first.
        let table = include_str!("../../docs/differences.md");
        let is_listed = exception(&stage, own, java).is_some_and(|row| table.contains(row));
        if follows_remedies && matches!(scenario.plot, Plot::Mistake(..)) {
            follow_remedies(stage, own, true);
        }
        assert!(own.compare(java).is_ge() || is_listed, "worse than Java");
        verdict.to_owned()
    });
    println!("{:?}", tally.into_inner().expect("no panic"));
    report
}

#[runs::with_suite]
fn quorum_is_never_worse_than_javas() {
    println!("{HEADER}");
    let report = match &*env::var("MISTAKES").unwrap_or_default() {
        "record" => record(),
        "outcomes" => compare(false),
        "" => compare(true),
        other => panic!("MISTAKES={other} is neither `record` nor `outcomes`"),
    };
    report.expect_passed();
}

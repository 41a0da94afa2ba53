//! All scenes, for `make quorum-twins`. `SCENES` selects some by parts of their names.
//! `MISTAKES=record` plays Java's side instead, and `MISTAKES=outcomes` follows no remedy.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::{env, fs, thread};

use super::hosts::Hosts;
use super::outcome::{HEADER, Outcome, WATCH, fixture, recorded};
use super::remedies::Operator;
use super::scene::{Cast, Mistake, Plot, Scene};
use super::stage::Stage;

/// A scene mostly waits.
const JOBS: usize = 6;

/// The row of "Where kraftd can do worse" in docs/differences.md that allows this outcome.
fn exception(scene: Scene, cast: Cast, own: Outcome, java: Outcome) -> Option<&'static str> {
    let with_broker = Outcome {
        broker_follows: true,
        ..own
    };
    match scene.plot {
        Plot::Mistake(Mistake::OldVolumeRetiredBroker, _) if own.keeps_topic => {
            Some("a voter has another metadata log than the leader")
        }
        Plot::Mistake(Mistake::GrownInWrongOrder, _)
            if cast == Cast::OddKraftd && with_broker.compare(java).is_ge() =>
        {
            Some("a broker lists only that voter")
        }
        _ => None,
    }
}

/// Each play has a thread of its own, because a thread stays in the network of its scene. Returns
/// the names of those that fail.
fn play_all(casts: fn(Scene) -> Vec<Cast>, play: impl Fn(Scene, Cast) + Sync) -> Vec<String> {
    let parts = env::var("SCENES").unwrap_or_default();
    let plays = Scene::all().into_iter().flat_map(|scene| {
        let casts = casts(scene).into_iter();
        casts.map(move |cast| (format!("{scene}/{cast:?}"), scene, cast))
    });
    let plays =
        Vec::from_iter(plays.filter(|(name, ..)| parts.split(' ').any(|part| name.contains(part))));
    assert!(!plays.is_empty(), "no scene has {parts} in its name");
    let (plays, failed, play) = (Mutex::new(plays.into_iter()), Mutex::new(Vec::new()), &play);
    let next = || plays.lock().expect("no panic").next();
    let jobs = env::var("JOBS").ok().and_then(|jobs| jobs.parse().ok());
    thread::scope(|scope| {
        for _ in 0..jobs.unwrap_or(JOBS) {
            scope.spawn(|| {
                while let Some((name, scene, cast)) = next() {
                    let player = thread::Builder::new().name(name.clone());
                    let player = player.spawn_scoped(scope, move || play(scene, cast));
                    if player.expect("a thread").join().is_err() {
                        failed.lock().expect("no panic").push(name);
                    }
                }
            });
        }
    });
    failed.into_inner().expect("no panic")
}

fn play(scene: Scene, cast: Cast) -> (Stage, Outcome) {
    let mut stage = Stage::new(scene, cast, Hosts::namespaces());
    stage.play();
    let outcome = Outcome::watch(&mut stage, WATCH);
    (stage, outcome)
}

fn record() -> Vec<String> {
    let outcomes = Mutex::new(recorded());
    play_all(
        |_| vec![Cast::Java],
        |scene, cast| {
            let (_, outcome) = play(scene, cast);
            println!("{scene}\t{outcome}");
            let mut outcomes = outcomes.lock().expect("no panic");
            outcomes.insert(scene.to_string(), outcome);
            let lines = outcomes
                .iter()
                .map(|(scene, outcome)| format!("{scene}\t{outcome}\n"));
            let text = format!("{HEADER}\n{}", String::from_iter(lines));
            fs::write(fixture(), text).expect("a writable fixture");
        },
    )
}

/// Where the operator has a choice, the scene plays again for the other history.
fn follow_remedies(mut stage: Stage, outcome: Outcome, wants_orders: bool) {
    let (scene, cast) = (stage.scene, stage.cast);
    let mut operator = Operator::repair(&mut stage, wants_orders);
    operator.check(outcome);
    println!("repaired\t{scene}/{cast:?}\t{:?}", operator.done);
    if operator.had_choice && wants_orders {
        drop(stage);
        let (stage, outcome) = play(scene, cast);
        follow_remedies(stage, outcome, false);
    }
}

fn compare(follows_remedies: bool) -> Vec<String> {
    let (java, tally) = (recorded(), Mutex::new(BTreeMap::<_, usize>::new()));
    let failed = play_all(Scene::casts, |scene, cast| {
        let java = java[&scene.to_string()];
        let (stage, own) = play(scene, cast);
        let verdict = match own.compare(java) {
            Ordering::Greater => "better",
            Ordering::Equal => "equal",
            Ordering::Less => "worse",
        };
        println!("{verdict}\t{scene}/{cast:?}\t{own}\tJava:\t{java}");
        *tally.lock().expect("no panic").entry(verdict).or_default() += 1;
        if follows_remedies && matches!(scene.plot, Plot::Mistake(..)) {
            follow_remedies(stage, own, true);
        }
        let table = include_str!("../../docs/differences.md");
        let is_listed = exception(scene, cast, own, java).is_some_and(|row| table.contains(row));
        assert!(own.compare(java).is_ge() || is_listed, "worse than Java");
    });
    println!("{:?}", tally.into_inner().expect("no panic"));
    failed
}

#[test]
fn quorum_is_never_worse_than_javas() {
    println!("{HEADER}");
    let failed = match &*env::var("MISTAKES").unwrap_or_default() {
        "record" => record(),
        "outcomes" => compare(false),
        "" => compare(true),
        other => panic!("MISTAKES={other} is neither `record` nor `outcomes`"),
    };
    assert!(failed.is_empty(), "SCENES=\"{}\" fail", failed.join(" "));
}

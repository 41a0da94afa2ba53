//! Selects the scenarios of a suite by `SCENARIOS`, plays them, and reports each by its name.
//! `make system-tests` and `make bench` fill that variable from `T`.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::{env, thread};

use super::timeout::now;

/// The selected scenarios, each with its name.
pub(crate) struct Scenarios<T>(Vec<(String, T)>);

struct Played {
    name: String,
    /// Its line of the output.
    row: String,
    has_passed: bool,
}

/// The played scenarios, in the order of their suite.
#[must_use = "a failed scenario fails the test only in `expect_passed`"]
pub(crate) struct Report(Vec<Played>);

pub(crate) fn load_average() -> String {
    let text = std::fs::read_to_string("/proc/loadavg").expect("Linux");
    Vec::from_iter(text.split(' ').take(3)).join(" ")
}

impl<T> Scenarios<T> {
    /// Takes the scenarios whose names contain a word of `SCENARIOS`, or else those that
    /// `is_default` accepts. A word that selects nothing fails the test.
    #[track_caller]
    pub(crate) fn select(
        suite: impl IntoIterator<Item = (String, T)>,
        is_default: impl Fn(&str) -> bool,
    ) -> Self {
        let (mut scenarios, words) = (
            Vec::from_iter(suite),
            env::var("SCENARIOS").unwrap_or_default(),
        );
        let words = Vec::from_iter(words.split_whitespace());
        for word in &words {
            let is_known = scenarios.iter().any(|(name, _)| name.contains(word));
            assert!(is_known, "T: no scenario has {word:?} in its name");
        }
        scenarios.retain(|(name, _)| match words.is_empty() {
            true => is_default(name),
            false => words.iter().any(|word| name.contains(word)),
        });
        assert!(!scenarios.is_empty(), "no scenario plays by default: set T");
        Self(scenarios)
    }

    /// Keeps the share of one test, if several tests play a suite.
    pub(crate) fn share(mut self, is_own: impl Fn(&T) -> bool) -> Self {
        self.0.retain(|(_, scenario)| is_own(scenario));
        self
    }

    /// `play` returns the figures of a scenario. It fails by a panic, and the next scenario still
    /// plays.
    pub(crate) fn play_in_turn(self, mut play: impl FnMut(T) -> String) -> Report {
        let played = |(name, scenario)| play_one(name, || play(scenario));
        Report(self.0.into_iter().map(played).collect())
    }

    /// The same for `JOBS` scenarios at once. Each gets a new thread with its name, because a
    /// thread stays in the network namespace of its scenario.
    pub(crate) fn play_together(
        self,
        default_jobs: usize,
        play: impl Fn(T) -> String + Sync,
    ) -> Report
    where
        T: Send,
    {
        let jobs = env::var("JOBS").ok().and_then(|jobs| jobs.parse().ok());
        let waiting = Mutex::new(self.0.into_iter().enumerate());
        let next = || waiting.lock().expect("no panic").next();
        let (done, play) = (Mutex::new(BTreeMap::new()), &play);
        thread::scope(|scope| {
            for _ in 0..jobs.unwrap_or(default_jobs).max(1) {
                scope.spawn(|| {
                    while let Some((position, (name, scenario))) = next() {
                        let player = thread::Builder::new().name(name.clone());
                        let player =
                            player.spawn_scoped(scope, || play_one(name, || play(scenario)));
                        let played = player.expect("a thread").join().expect("a caught panic");
                        done.lock().expect("no panic").insert(position, played);
                    }
                });
            }
        });
        Report(done.into_inner().expect("no panic").into_values().collect())
    }
}

fn play_one(name: String, play: impl FnOnce() -> String) -> Played {
    let (start, result) = (now(), catch_unwind(AssertUnwindSafe(play)));
    let (time, load) = (start.elapsed(), load_average());
    let row = match &result {
        Ok(figures) => format!("{name}: {figures} ({time:.0?}, load {load})"),
        // The list of failures at the end of a run finds the scenario by these words.
        Err(_) => format!("{name}: FAILED after {time:.0?} (load {load})"),
    };
    println!("{row}");
    Played {
        name,
        row,
        has_passed: result.is_ok(),
    }
}

impl Report {
    /// Repeats the lines of all scenarios, without the output between them.
    pub(crate) fn print(&self, title: &str) {
        println!("\n{title}");
        self.0
            .iter()
            .for_each(|scenario| println!("{}", scenario.row));
    }

    #[track_caller]
    pub(crate) fn expect_passed(self) {
        let failed = self.0.into_iter().filter(|scenario| !scenario.has_passed);
        let names = Vec::from_iter(failed.map(|scenario| scenario.name));
        assert!(names.is_empty(), "T={} fail", names.join(","));
    }
}

//! Tests a random sample of the mutants of the core with cargo-mutants.
//!
//! cargo-mutants has no seed. So `--iterate` skips all but the next mutants of a shuffled list,
//! until enough of them have compiled.

use std::fs;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::path::{Path, absolute};
use std::process::{Command, Stdio};

use crate::commands::{Outcome, command, copy_tree, empty_dir, output};

const MODULES: [&str; 4] = ["raft", "node", "controller", "image"];
const CAUGHT_PERCENT_MIN: usize = 85;

/// A mutant can allocate without end. `tidy` would catch the length of a mutated line.
const RUNNER: &str = r#"[target."cfg(all())"]
runner = ["bash", "-c", """ulimit -v 8000000
case $0 in */out/sim-*) exec $0 --seeds 40;; *) exec $0 --skip tidy::;; esac"""]
"#;

#[derive(Default)]
struct Tally {
    /// A timeout counts as caught.
    caught: usize,
    missed: Vec<String>,
}

impl Tally {
    fn viable(&self) -> usize {
        self.caught + self.missed.len()
    }

    fn add(&mut self, results: &Path) -> Outcome {
        let read = |name| fs::read_to_string(results.join(name));
        self.caught += read("caught.txt")?.lines().count() + read("timeout.txt")?.lines().count();
        self.missed
            .extend(read("missed.txt")?.lines().map(str::to_owned));
        Ok(())
    }
}

fn mutate(home: &Path, options: &str) -> Command {
    let mut cargo = command(&format!(
        "cargo mutants --dir tree --package kraftd-core {options}"
    ));
    cargo.args(MODULES.map(|module| format!("--file=src/core/{module}/**")));
    cargo
        .current_dir(home)
        .env("CARGO_TARGET_DIR", home.join("build"));
    cargo
}

pub(crate) fn sample(count: usize, seed: u32) -> Outcome {
    println!("make mutants: SEED={seed}");
    let home = absolute("target/mutants")?;
    copy_tree(Path::new("."), &home.join("tree"))?;
    empty_dir(&home.join("tree/.cargo"))?;
    fs::write(home.join("tree/.cargo/config.toml"), RUNNER)?;
    let mut baseline = command("cargo test");
    baseline
        .current_dir(home.join("tree"))
        .env("CARGO_TARGET_DIR", home.join("build"));
    output(baseline.stdout(Stdio::inherit()), &[0])?;
    let listed = output(&mut mutate(&home, "--list"), &[0])?;
    let mut all = Vec::from_iter(listed.lines());
    all.sort_by_cached_key(|name| {
        BuildHasherDefault::<DefaultHasher>::new().hash_one((seed, name))
    });

    let (results, mut tally, mut drawn) = (home.join("mutants.out"), Tally::default(), 0);
    while tally.viable() < count && drawn < all.len() {
        let end = all.len().min(drawn + count - tally.viable());
        let skipped = [&all[..drawn], &all[end..]].concat();
        empty_dir(&results)?;
        fs::write(results.join("previously_caught.txt"), skipped.join("\n"))?;
        // Its own baseline would time only the tests of the core.
        let options = "--in-place --output . --iterate --test-workspace true --baseline skip \
                       --timeout 1800";
        output(mutate(&home, options).stdout(Stdio::inherit()), &[0, 2, 3])?;
        tally.add(&results)?;
        fs::write(home.join("missed.txt"), tally.missed.join("\n"))?;
        drawn = end;
    }
    let percent = 100 * tally.caught / tally.viable().max(1);
    println!(
        "{} caught, {} missed (target/mutants/missed.txt), {} unviable: {percent} %",
        tally.caught,
        tally.missed.len(),
        drawn - tally.viable()
    );
    match percent >= CAUGHT_PERCENT_MIN {
        true => Ok(()),
        false => Err(format!("The tests must catch at least {CAUGHT_PERCENT_MIN} %.").into()),
    }
}

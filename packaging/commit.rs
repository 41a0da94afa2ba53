//! The build script: sets `KRAFTD_COMMIT`, unless the environment has.

use std::process::Command;

fn git(words: &[&str]) -> Option<String> {
    let output = Command::new("git").args(words).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

fn main() {
    println!("cargo::rerun-if-env-changed=KRAFTD_COMMIT");
    // A debug build names no commit: each new one would compile everything again.
    let is_release = std::env::var("PROFILE").is_ok_and(|it| it == "release");
    let own = || {
        // The sources may be inside another repository.
        git(&["ls-files", "--error-unmatch", "packaging/commit.rs"])?;
        let log = git(&["rev-parse", "--git-path", "logs/HEAD"])?;
        println!("cargo::rerun-if-changed={log}\ncargo::rerun-if-changed=src");
        // By default, the length of the hash depends on how many objects the clone has.
        git(&[
            "describe",
            "--always",
            "--dirty",
            "--exclude=*",
            "--abbrev=8",
        ])
    };
    let commit = std::env::var("KRAFTD_COMMIT")
        .ok()
        .or_else(|| match is_release {
            true => own(),
            false => Some("debug".to_owned()),
        });
    println!(
        "cargo::rustc-env=KRAFTD_COMMIT={}",
        commit.as_deref().unwrap_or("unknown")
    );
}

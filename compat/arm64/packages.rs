//! The packages, as Debian's tools and those for images see them.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use super::{LARGE_PAGES, SMALL_PAGES, arm64_binary, dist, emulated};
use crate::harness::run;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Runs a script that must succeed, with the folder of the packages in `DIST`. Returns its output.
#[track_caller]
fn sh(dir: &TempDir, script: &str) -> String {
    let mut shell = Command::new("sh");
    shell.current_dir(dir).env("DIST", dist());
    let ended = run(shell.args(["-ec", script]));
    assert_eq!(ended.code, Some(0), "{script}: {ended:?}");
    ended.out
}

#[track_caller]
fn expect_same_file(found: &Path, expected: &Path) {
    let [found_bytes, expected_bytes] = [found, expected].map(|it| fs::read(it).expect("a file"));
    assert!(
        found_bytes == expected_bytes,
        "{found:?} is not {expected:?}"
    );
}

#[runs::with_suite]
fn debian_package_has_the_arm64_binary() {
    let dir = TempDir::new().expect("a temporary directory");
    sh(&dir, r#"cd "$DIST"; sha256sum --check SHA256SUMS"#);

    let package = format!(r#""$DIST"/arm64/kraftd_{VERSION}_arm64.deb"#);
    let architecture = sh(&dir, &format!("dpkg-deb --field {package} Architecture"));
    assert_eq!(architecture.trim(), "arm64");

    sh(&dir, &format!("dpkg-deb --extract {package} ."));
    let program = dir.path().join("usr/bin/kraftd");
    expect_same_file(&program, &arm64_binary());
    let ended = run(emulated(&program, SMALL_PAGES).arg("--version"));
    assert!(ended.out.contains(VERSION), "{ended:?}");
}

/// A kernel cannot load segments that are aligned to less than its page size.
#[runs::with_suite]
fn segments_fit_the_largest_pages() {
    let headers = run(Command::new("readelf").arg("-lW").arg(arm64_binary())).out;
    let segments = Vec::from_iter(headers.lines().filter(|line| line.contains("LOAD")));

    let alignment = format!(" {LARGE_PAGES:#x}");
    let are_aligned = segments.iter().all(|line| line.ends_with(&alignment));
    assert!(!segments.is_empty() && are_aligned, "{headers}");
}

#[runs::with_suite]
fn image_has_the_binary_of_each_platform() {
    for (architecture, binary) in [("amd64", dist().join("kraftd")), ("arm64", arm64_binary())] {
        let dir = TempDir::new().expect("a temporary directory");
        let source = r#"oci-archive:"$DIST"/kraftd-image.tar"#;

        // A copy of the whole index, as to a registry, and then a pull of one platform.
        sh(&dir, &format!("skopeo copy --all {source} oci:all:tag"));
        let pull = format!("skopeo --override-arch {architecture} copy oci:all:tag oci:one:tag");
        sh(&dir, &pull);

        let config: Value = sh(&dir, "skopeo inspect oci:one:tag")
            .parse()
            .expect("JSON");
        assert_eq!(config["Architecture"], architecture);
        sh(&dir, "umoci unpack --rootless --image one:tag bundle");
        expect_same_file(&dir.path().join("bundle/rootfs/usr/bin/kraftd"), &binary);
    }
}

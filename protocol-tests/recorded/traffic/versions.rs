//! A table of the API versions that each release sends to controllers. `make golden` writes it
//! from the recordings.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use kraftd_test_support::golden::assert_golden;
use kraftd_test_support::recording::{RELEASES, frames};

use crate::recorded::compare::Sent;

fn table() -> String {
    let mut rows: BTreeMap<String, BTreeMap<&str, BTreeSet<i16>>> = BTreeMap::new();
    for release in RELEASES {
        for life in ["broker", "voter"] {
            let requests = frames(release, life).into_iter().map(|(frame, _)| frame);
            for frame in requests.filter(|frame| frame.is_request) {
                let mut note = |api, version| {
                    let row: &mut BTreeMap<_, BTreeSet<_>> = rows.entry(api).or_default();
                    row.entry(release).or_default().insert(version);
                };
                if frame.api == "Envelope" {
                    let inner = Sent::parse(&Sent::parse(&frame.bytes).forwarded());
                    note(format!("{} in an Envelope", inner.api), inner.version);
                }
                note(frame.api, frame.version);
            }
        }
    }
    let mut text = format!("{:<44}", "API");
    for release in RELEASES {
        write!(text, "{release:>8}").unwrap();
    }
    text.push('\n');
    for (api, releases) in rows {
        write!(text, "{api:<44}").unwrap();
        for release in RELEASES {
            let versions = releases.get(release).into_iter().flatten();
            let cell: Vec<String> = versions.map(i16::to_string).collect();
            let cell = if cell.is_empty() {
                "-".to_owned()
            } else {
                cell.join(",")
            };
            write!(text, "{cell:>8}").unwrap();
        }
        text.push('\n');
    }
    text
}

#[test]
fn table_has_the_versions_of_every_release() {
    assert_golden("protocol-tests/recorded/traffic/versions.txt", &table());
}

//! The parts of the manual and of the alerts that follow from the table of checks.

use std::fs;

use kraftd_diagnosis::Check;
use kraftd_diagnosis::checks::table::GENERAL_ALERT;
use kraftd_diagnosis::facts::needs::Need;

use crate::tidy::root;

const ALERTS: &str = "docs/monitoring/alerts.yml";

/// The file must have `expected` between `start` and `end`; `make golden` puts it there.
fn assert_part(file: &str, start: &str, end: &str, expected: &str) {
    let text = fs::read_to_string(root().join(file)).unwrap();
    let (before, rest) = text.split_once(start).unwrap();
    let (present, after) = rest.split_once(end).unwrap();
    match std::env::var_os("GOLDEN") {
        Some(_) => fs::write(
            root().join(file),
            [before, start, expected, end, after].concat(),
        )
        .unwrap(),
        None => assert_eq!(present, expected, "`make golden` rewrites {file}"),
    }
}

#[test]
fn each_problem_has_an_alert() {
    let alerts = fs::read_to_string(root().join(ALERTS)).unwrap();
    let mut with_own = Vec::new();
    for check in Check::ALL {
        let Some(alert) = check.alert() else {
            assert!(check.is_advice(), "{check} has no alert");
            continue;
        };
        assert!(
            alerts.contains(&format!("- alert: {alert}\n")),
            "{alert} of {check}"
        );
        with_own.extend((!check.is_advice() && alert != GENERAL_ALERT).then(|| check.name()));
    }
    for severities in [r#"="critical""#, r#"=~"degraded|unknown""#] {
        assert_part(
            ALERTS,
            &format!("{{severity{severities}, check!~\""),
            "\"",
            &with_own.join("|"),
        );
    }
}

#[test]
fn manual_has_the_needs_of_each_check() {
    let rows = Need::ALL.iter().map(|need| {
        let checks = Check::ALL
            .iter()
            .filter(|check| check.needs().contains(need));
        let names = Vec::from_iter(checks.map(|check| format!("`{check}`")));
        format!("\n| {} | {} |", need.title(), names.join(", "))
    });
    let head = "| not checked | the checks that need these facts |\n|---|---|";
    assert_part("docs/status.md", head, "\n\n", &String::from_iter(rows));
}

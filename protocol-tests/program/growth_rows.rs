//! `make growth` has a row for each command and each route.

use std::fs;

use kraftd_harness::growth::rows;
use kraftd_test_support::root;
use regex::Regex;

use crate::setup::program::output;

/// The first group of each match of `pattern`.
fn found(pattern: &str, text: &str) -> Vec<String> {
    let pattern = Regex::new(pattern).unwrap();
    let matches = pattern.captures_iter(text);
    matches.map(|groups| groups[1].to_owned()).collect()
}

fn source(path: &str) -> String {
    fs::read_to_string(root().join("src/inspection/http").join(path)).unwrap()
}

#[test]
fn each_command_has_a_row() {
    let mut commands = found(r"(?m)^  ([a-z-]+)  ", &output(&["--help"]).out);
    assert!(commands.contains(&"status".to_owned()), "{commands:?}");

    let all = rows::ALL.concat();
    commands.retain(|command| !all.iter().any(|row| row.split(' ').next() == Some(command)));
    assert_eq!(commands, [""; 0], "add them to harness/growth/rows.rs");
}

#[test]
fn each_route_and_view_has_a_row() {
    let page = source("page/mod.rs");
    let mut routes = found(r#""(/[a-z0-9/.-]*)""#, &(source("routes.rs") + &page));
    let (_, views) = page.split_once("\nfn view(").unwrap();
    let views = found(r#"(?m)^        "([a-z-]+)" =>"#, views);
    assert!(routes.contains(&"/metrics".to_owned()) && views.contains(&"topic".to_owned()));
    routes.extend(views.iter().map(|view| format!("/?view={view}")));

    // A route that ends with a slash takes a selector.
    routes.retain(|route| {
        let mut rests = rows::ROUTES
            .iter()
            .filter_map(|row| row.strip_prefix(route));
        !rests.any(|rest| rest.is_empty() || rest.starts_with(['?', '&']) || route.ends_with('/'))
    });
    assert_eq!(routes, [""; 0], "add them to harness/growth/rows.rs");
}

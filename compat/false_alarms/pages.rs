//! Reads the status of each kraftd voter and of an observer, several times a second.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::Duration;

use serde_json::Value;

use crate::harness::{Cluster, Kind, Server, free_port, hold, http_get, items, until_ok};

pub(super) const TIMEOUT: Duration = Duration::from_secs(180);
const INTERVAL: Duration = Duration::from_millis(250);

/// What makes two findings alike.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct FindingKind {
    check: String,
    severity: String,
    is_recurring: bool,
}

/// The first example of each kind of finding, with the name of its page.
type Seen = Mutex<BTreeMap<FindingKind, String>>;

pub(super) struct Pages {
    ports: Vec<u16>,
    seen: Arc<Seen>,
    observer: Option<Server>,
}

fn status(port: u16) -> Value {
    let body = http_get(port, "/api/v1/status").map(|(_, body)| body);
    body.and_then(|body| body.parse().ok()).unwrap_or_default()
}

/// Ends once [`Pages`] is dropped.
fn keep_reading(page: &str, port: u16, seen: &Weak<Seen>) {
    while let Some(seen) = seen.upgrade() {
        for found in items(&status(port)["findings"]) {
            let text = |key: &str| found[key].as_str().unwrap_or_default().to_owned();
            let kind = FindingKind {
                check: text("check"),
                severity: text("severity"),
                is_recurring: found["absentSince"].is_string(),
            };
            let example = format!("{page}: {} {}", text("text"), text("advice"));

            let mut seen = seen.lock().expect("no panic");
            seen.entry(kind).or_insert(example);
        }
        hold(INTERVAL);
    }
}

impl Pages {
    /// The voters need not run yet.
    pub(super) fn of_voters(cluster: &Cluster) -> Self {
        let mut pages = Self {
            ports: Vec::new(),
            seen: Arc::default(),
            observer: None,
        };
        for id in cluster.controllers() {
            if cluster.kind(id) == Kind::Kraftd {
                pages.add(format!("voter {id}"), cluster.http_port(id));
            }
        }
        pages
    }

    pub(super) fn add_observer(&mut self, cluster: &Cluster) {
        let port = free_port();
        self.add("observer".to_owned(), port);

        let mut observe = cluster.command(&["observe", "--http", &format!("127.0.0.1:{port}")]);
        observe.arg("--override=kraftd.http.anonymous=all");
        observe.arg("--dir").arg(cluster.path("observer"));
        self.observer = Some(Server::start("observer", &mut observe));
    }

    fn add(&mut self, page: String, port: u16) {
        self.ports.push(port);
        let seen = Arc::downgrade(&self.seen);
        thread::spawn(move || keep_reading(&page, port, &seen));
    }

    /// Waits until each page shows such a status at the same time.
    #[track_caller]
    pub(super) fn until_all(&self, what: &str, holds: impl Fn(&Value) -> bool) {
        until_ok(TIMEOUT, || {
            let mut statuses = self.ports.iter().map(|port| status(*port));
            match statuses.find(|status| !holds(status)) {
                Some(status) => Err(format!("waiting for {what}: {status}")),
                None => Ok(()),
            }
        });
    }

    /// Waits for the end of an operation, and judges all findings since the last one: each problem
    /// must be among `true_checks`, and none may be Critical or count as recurring.
    #[track_caller]
    pub(super) fn expect_only(&mut self, operation: &str, true_checks: &[&str]) {
        self.until_all(operation, |status| status["verdict"] == "healthy");

        let seen = std::mem::take(&mut *self.seen.lock().expect("no panic"));
        let mut wrong = Vec::new();
        for (kind, example) in seen {
            let line = format!("{} {}, {example}", kind.severity, kind.check);
            println!("{operation}: {line}");

            let is_true = if kind.severity == "advice" {
                !is_alarming_advice(&kind.check)
            } else {
                true_checks.contains(&&*kind.check)
            };
            if !is_true || kind.severity == "critical" || kind.is_recurring {
                wrong.push(line);
            }
        }
        assert!(wrong.is_empty(), "during {operation}: {wrong:#?}");
    }
}

/// Whether the advice reports a loss or a failure, and so not a weakness of the scenario's cluster.
fn is_alarming_advice(name: &str) -> bool {
    let check = kraftd_diagnosis::Check::from_name(name).expect("a known check");
    check.reports_message_loss()
        || ["reassignment-stuck", "flapping", "broker-restarting"].contains(&name)
}

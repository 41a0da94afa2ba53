//! Valid and invalid logins, step by step on raw connections. kraftd must respond as Java's
//! controller did in the fixture, which `make fixtures WHAT=secure` records.

mod client;
mod scram;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use client::play;

use super::node::Node;
use crate::harness::tls::Clients;
use crate::harness::{Kind, Timeout};

/// Cases that run at once: most of their time is a delay.
const AT_ONCE: usize = 12;
/// The listener whose sessions last 3 s.
const SESSION_LISTENER: &str = "SESSION";
/// A busy machine can make the right answer late, so such a case is repeated for this long.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Answers of kraftd that are meant to differ, by case.
const ALLOWED: [(&str, &str); 7] = [
    // No delay, because the client has not tried any credentials.
    ("frame too large", "none; closed"),
    ("frame below zero", "none; closed"),
    ("TLS to a listener with SASL", "none; closed"),
    // Java fails inside its own code here, and answers nothing.
    (
        "SCRAM: proof of wrong length",
        "0 [PLAIN,SCRAM-SHA-512]; 58 Authentication failed during authentication due to invalid \
         credentials with SASL mechanism SCRAM-SHA-512; closed, late",
    ),
    // certificate_required (RFC 8446) in place of bad_certificate.
    ("TLS: no certificate", "ok; alert 116; closed"),
    // handshake_failure in place of protocol_version: TLS 1.1 has no list of signature algorithms.
    ("TLS 1.1", "alert 40; closed"),
    // A Java client without TLS would take an alert for the length of an answer.
    ("request without TLS", "none; closed"),
];

#[runs::in_ci]
fn logins_are_answered_as_by_javas_controller() {
    let kind = Kind::under_test();
    let table = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/4.4.0/secure/cases.tsv");
    let text = fs::read_to_string(&table).expect("a fixture");
    let cases: Vec<Case<'_>> = text.lines().filter_map(Case::parse).collect();
    let node = Node::start(kind);
    let is_recording = std::env::var("SECURE_CASES").as_deref() == Ok("record");

    // Sessions expire, so their cases do not wait for the processor behind the SCRAM and TLS cases.
    let (with_session, others): (Vec<_>, Vec<_>) = cases
        .iter()
        .partition(|case| case.listener == SESSION_LISTENER);
    let mut answers = play_all(&node, &others, kind);
    answers.extend(play_all(&node, &with_session, kind));

    if is_recording {
        assert_ne!(kind, Kind::Kraftd, "fixtures are recorded from Java");
        fs::write(&table, filled_in(&text, &answers)).expect("a writable checkout");
        return;
    }
    let differences: String = cases
        .iter()
        .filter(|case| answers[case.name] != case.expected(kind))
        .map(|case| {
            let (expected, found) = (case.expected(kind), &answers[case.name]);
            format!("{} ({})\n- {expected}\n+ {found}\n", case.name, case.steps)
        })
        .collect();
    assert!(
        differences.is_empty(),
        "- expected, + {kind:?}\n{differences}"
    );
}

/// A line of the table.
struct Case<'a> {
    name: &'a str,
    listener: &'a str,
    steps: &'a str,
    /// Java's answer.
    answer: &'a str,
}

impl<'a> Case<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        if line.starts_with('#') {
            return None;
        }
        let fields: Vec<&str> = line.split('\t').collect();
        let [name, listener, steps, answer] = fields[..] else {
            panic!("not a case: {line}");
        };
        Some(Self {
            name,
            listener,
            steps,
            answer,
        })
    }

    fn expected(&self, kind: Kind) -> &str {
        let mut allowed = ALLOWED.iter();
        match allowed.find(|(name, _)| kind == Kind::Kraftd && *name == self.name) {
            Some((_, answer)) => answer,
            None => self.answer,
        }
    }
}

fn filled_in(text: &str, answers: &BTreeMap<&str, String>) -> String {
    let line = |line: &str| match Case::parse(line) {
        None => format!("{line}\n"),
        Some(case) => {
            let fields = [case.name, case.listener, case.steps, &answers[case.name]];
            fields.join("\t") + "\n"
        }
    };
    text.lines().map(line).collect()
}

/// Returns the answer to each case, by its name.
fn play_all<'a>(node: &Node, cases: &[&Case<'a>], kind: Kind) -> BTreeMap<&'a str, String> {
    let clients = Clients::new(node.path("").as_path());
    let pending = Mutex::new(cases.iter());
    let answers = Mutex::new(BTreeMap::new());

    let work = || {
        loop {
            let next = pending.lock().expect("no player panics").next();
            let Some(case) = next else { return };

            let expected = case.expected(kind);
            let expects_close = expected.contains("; closed");
            let port = node.port(case.listener);
            let answer =
                answer_on_time(expected, || play(port, case.steps, expects_close, &clients));
            answers
                .lock()
                .expect("no player panics")
                .insert(case.name, answer);
        }
    };
    thread::scope(|scope| {
        for _ in 0..AT_ONCE {
            scope.spawn(work);
        }
    });

    answers.into_inner().expect("no player panics")
}

/// Plays a case again only if its answer was right in all but an unexpected delay. A busy machine
/// causes such delays, but neither a wrong result nor the lack of a delay.
fn answer_on_time(expected: &str, mut play_case: impl FnMut() -> String) -> String {
    let mut timeout = Timeout::new(TIMEOUT);
    loop {
        let answer = play_case();
        let is_only_late = answer.strip_suffix(", late") == Some(expected);
        if !is_only_late || !timeout.lasts() {
            return answer;
        }
    }
}

#[runs::in_ci]
fn only_a_right_answer_that_is_late_is_played_again() {
    let result_of = |expected, answers: [&str; 2]| {
        let mut answers = answers.into_iter();
        answer_on_time(expected, || {
            answers.next().expect("at most two plays").to_owned()
        })
    };
    let denied = "58; closed, late";

    assert_eq!(
        result_of("0; open", ["0; open, late", "0; open"]),
        "0; open"
    );
    assert_eq!(result_of(denied, ["0; open", denied]), "0; open");
    assert_eq!(
        result_of(denied, ["0; open, late", denied]),
        "0; open, late"
    );
    assert_eq!(result_of(denied, ["58; closed", denied]), "58; closed");
}

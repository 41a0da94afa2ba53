//! One cluster gets one answer: from the commands, from the page of each node, and in the metrics.

mod accepted;
pub(in crate::program) mod broker;
mod clients_port;
mod less_evidence;
mod site;

use std::collections::BTreeSet;
use std::time::Duration;

use kraftd_harness::ports::free_port;
use kraftd_harness::process::{WAIT_MAX, poll};
use serde_json::Value;

use self::site::{HEALTHY, Setup, Site, VIEWS, View};

struct Scenario {
    setup: Setup,
    /// The checks that find a problem.
    problems: &'static [&'static str],
    /// `status` for one of these brokers must not say "Healthy".
    troubled_brokers: &'static [i32],
    can_leader_stop: bool,
    /// The problems in the views from the brokers, if they differ.
    without_log: Option<&'static [&'static str]>,
    /// Only a view at the listener of the clients can know the problems.
    is_of_clients: bool,
    /// The views from the brokers lack something, or do not understand it.
    is_incomplete: bool,
}

const CALM: Scenario = Scenario {
    setup: HEALTHY,
    problems: &[],
    troubled_brokers: &[],
    can_leader_stop: true,
    without_log: None,
    is_of_clients: false,
    is_incomplete: false,
};

fn problems(status: &Value) -> BTreeSet<&str> {
    let findings = status["findings"].as_array().into_iter().flatten();
    let problems = findings.filter(|finding| finding["severity"] != "advice");
    BTreeSet::from_iter(problems.filter_map(|finding| finding["check"].as_str()))
}

/// Whether `status` has each finding of `other`, advice too, or lists its check as unchecked.
fn covers(status: &Value, other: &Value) -> bool {
    let checks = |document: &Value| {
        let findings = document["findings"].as_array().unwrap().iter();
        Vec::from_iter(findings.map(|finding| finding["check"].clone()))
    };
    let (found, unchecked) = (
        checks(status),
        status["uncheckedChecks"].as_array().unwrap(),
    );
    checks(other).iter().all(|check| {
        check == "partial-view"
            || check == "newer-kafka"
            || found.contains(check)
            || unchecked.contains(check)
    })
}

/// In all scenarios, each node runs, no disk has failed, and no replica advances.
fn has_false_premise(status: &Value) -> bool {
    status["findings"]
        .as_array()
        .unwrap()
        .iter()
        .any(|finding| {
            let actions = finding["actions"].as_array().unwrap();
            ["start-broker", "repair-directory", "wait"]
                .iter()
                .any(|name| actions.iter().any(|action| action == name))
                || finding["advice"].as_str().unwrap().contains("Start ")
        })
}

impl Scenario {
    /// The first answer of this view that does not fit the scenario.
    fn wrong_answer(&self, site: &Site, view: View) -> Option<String> {
        let status = site.document(view, "status", "");
        let lacks_log = matches!(view, View::ClientCommand | View::ClientObserver);
        // Without --bootstrap-server, a command still probes the registered listeners.
        let probes = view == View::Command && self.problems == ["listener-unreachable"];
        let has_brokers = view == View::CommandWithBrokers || lacks_log;
        let is_blind = self.is_of_clients && !has_brokers && !probes;
        let is_denied = has_brokers && site.brokers[0].denies;
        let expected = self
            .without_log
            .filter(|_| lacks_log || is_denied)
            .unwrap_or(self.problems);
        let expected = BTreeSet::from_iter(expected.iter().copied().filter(|_| !is_blind));
        let is_complete = !(is_denied || (lacks_log && self.is_incomplete));
        if problems(&status) != expected
            || has_false_premise(&status)
            || status["complete"] != is_complete
        {
            return Some(format!("{status:#}"));
        }
        let reference = site.document(View::Leader, "status", "");
        if !covers(&status, &reference) || !covers(&reference, &status) {
            return Some(format!("{status:#} differs from {reference:#}"));
        }
        if let Some(client) = site.client(view) {
            let metrics = client.get("/metrics").body;
            let has = |check| metrics.contains(&format!("kraftd_findings{{check=\"{check}\""));
            let verdict = format!("kraftd_verdict{{verdict={}}} 1", status["verdict"]);
            let gap = format!("\nkraftd_view_incomplete {}", u8::from(!is_complete));
            if !problems(&status).iter().all(has)
                || !metrics.contains(&verdict)
                || !metrics.contains(&gap)
            {
                return Some(metrics);
            }
        }
        for id in self.troubled_brokers {
            let status = site.document(view, "status", &format!("broker={id}"));
            if status["verdict"] == "healthy" {
                return Some(format!("{status:#}"));
            }
        }
        let stop = site.document(view, "can-stop", &format!("node={}", site.leader));
        let admits_gap = stop["text"]
            .to_string()
            .contains("connections between voters");
        let expected = if is_denied {
            "unknown"
        } else if self.can_leader_stop || (lacks_log && admits_gap) {
            "yes"
        } else {
            "no"
        };
        let warns = stop["text"].to_string().contains("may fail meanwhile");
        (stop["answer"] != expected || warns != self.problems.contains(&"disk-filling"))
            .then(|| format!("{stop:#}"))
    }

    fn play(&self) -> Site {
        let site = Site::start(self.setup);
        for view in VIEWS {
            let mut wrong = None;
            poll(WAIT_MAX, || {
                wrong = self.wrong_answer(&site, view);
                wrong.is_none().then_some(())
            });
            assert!(wrong.is_none(), "{view:?}: {}", wrong.unwrap_or_default());
        }
        site
    }
}

#[test]
fn healthy_cluster() {
    CALM.play();
}

#[test]
fn broken_link_between_the_followers() {
    let scenario = Scenario {
        setup: Setup {
            last_voter: |ports, follower| ports[follower] = free_port(),
            ..HEALTHY
        },
        problems: &["broken-link"],
        without_log: Some(&[]),
        can_leader_stop: false,
        ..CALM
    };
    scenario.play();
}

#[test]
fn stale_voter_set() {
    let scenario = Scenario {
        setup: Setup {
            last_voter: |ports, _| ports.push(free_port()),
            ..HEALTHY
        },
        problems: &["stale-voter-set"],
        without_log: Some(&[]),
        can_leader_stop: false,
        ..CALM
    };
    scenario.play();
}

#[test]
fn broker_without_an_authorizer() {
    let scenario = Scenario {
        setup: Setup {
            brokers: |[.., last]| last.file[0] = "authorizer.class.name=",
            ..HEALTHY
        },
        problems: &["authorizer-missing"],
        troubled_brokers: &[14],

        ..CALM
    };
    scenario.play();
}

#[test]
fn thirty_two_full_disks() {
    let scenario = Scenario {
        setup: Setup {
            brokers: |all| {
                for broker in all {
                    (broker.volumes, broker.used_percent) = (8, 95);
                }
            },
            ..HEALTHY
        },
        problems: &["disk-filling"],
        troubled_brokers: &[11, 14],

        ..CALM
    };
    scenario.play();
}

#[test]
fn observer_without_access_to_the_brokers() {
    let scenario = Scenario {
        setup: Setup {
            brokers: |[.., last]| last.used_percent = 99,
            observer: &["--override=kraftd.broker.client.listener=OTHER"],
            ..HEALTHY
        },
        problems: &["disk-filling"],
        troubled_brokers: &[14],

        ..CALM
    };
    scenario.play();
}

#[test]
fn broker_that_takes_seconds_for_each_response() {
    let site = Site::start(Setup {
        brokers: |[.., last]| last.delay = Duration::from_millis(2_500),
        ..HEALTHY
    });

    for view in [View::CommandWithBrokers, View::Leader, View::Command] {
        let named = poll(WAIT_MAX, || {
            let status = site.document(view, "status", "");
            let mut findings = status["findings"].as_array()?.iter();
            let found = findings.find(|found| found["check"] == "broker-unresponsive")?;
            Some(found["brokers"].to_string())
        });
        assert_eq!(named.as_deref(), Some("[14]"), "{view:?}");
    }
}

#[test]
fn delay_on_all_links_to_the_brokers_is_no_problem() {
    let site = Site::start(Setup {
        brokers: |all| {
            for broker in all {
                broker.delay = Duration::from_millis(300);
            }
        },
        ..HEALTHY
    });

    let status = site.document(View::CommandWithBrokers, "status", "");
    let unchecked = status["uncheckedChecks"].to_string();
    assert!(!unchecked.contains("broker-unresponsive"), "{status:#}");
    assert!(
        !problems(&status).contains("broker-unresponsive"),
        "{status:#}"
    );
}

#[test]
fn wrong_advertised_port() {
    let scenario = Scenario {
        setup: Setup {
            brokers: |[.., last]| last.advertised_port = free_port(),
            ..HEALTHY
        },
        problems: &["listener-unreachable"],
        without_log: Some(&["listener-unreachable", "partial-view"]),
        is_of_clients: true,
        is_incomplete: true,
        ..CALM
    };
    let status = scenario.play().document(View::ClientCommand, "status", "");
    assert_eq!(status["findings"][0]["check"], "listener-unreachable");
}

#[test]
fn heartbeats_that_are_rarer_than_the_session() {
    let scenario = Scenario {
        setup: Setup {
            brokers: |[.., last]| {
                last.file.push("broker.heartbeat.interval.ms=700000");
                last.is_fenced = true;
            },
            ..HEALTHY
        },
        problems: &["setting-conflict", "broker-cut-off"],
        troubled_brokers: &[14],
        ..CALM
    };
    scenario.play();
}

#[test]
fn fenced_broker_that_still_leads_cannot_stop() {
    let site = Site::start(Setup {
        brokers: |[.., last]| last.is_cut_off = true,
        ..HEALTHY
    });
    let service = "its own Metadata response names it as the leader of orders-4";

    // Only a view with access to the brokers can ask that broker.
    for (view, answer, text) in [
        (View::CommandWithBrokers, "no", service),
        (View::ClientCommand, "no", service),
        (View::Leader, "no", service),
        (View::Observer, "no", service),
        (View::Command, "unknown", "is fenced, but seems to run"),
    ] {
        let mut stop = Value::Null;
        let is_right = poll(WAIT_MAX, || {
            stop = site.document(view, "can-stop", "node=14");
            (stop["answer"] == answer && stop["text"].to_string().contains(text)).then_some(())
        });
        assert!(is_right.is_some(), "{view:?}: {stop:#}");
    }

    let status = site.document(View::CommandWithBrokers, "status", "");
    let finding = &status["findings"][0];
    assert_eq!(status["partitions"]["offline"], 1);
    assert_eq!(finding["severity"], "critical");
    assert!(
        finding["advice"].to_string().contains(service),
        "{status:#}"
    );
}

#[test]
fn brokers_at_a_newer_level() {
    let scenario = Scenario {
        setup: Setup {
            brokers: |all| all.iter_mut().for_each(|broker| broker.level = Some(99)),
            ..HEALTHY
        },
        is_incomplete: true,
        ..CALM
    };
    scenario.play();
}

#[test]
fn login_that_the_brokers_deny() {
    let scenario = Scenario {
        setup: Setup {
            brokers: |all| all.iter_mut().for_each(|broker| broker.denies = true),
            ..HEALTHY
        },
        without_log: Some(&["partial-view"]),
        is_incomplete: true,
        ..CALM
    };
    let site = scenario.play();
    // A denial is an answer, in the leader's report too.
    let unchecked = |view| {
        let status = site.document(view, "status", "");
        let checks = status["uncheckedChecks"].as_array().unwrap().clone();
        ["disk-filling", "listener-unreachable"].map(|name| checks.contains(&name.into()))
    };
    for view in VIEWS {
        poll(WAIT_MAX, || {
            (unchecked(view) == [true, false]).then_some(())
        });
        assert_eq!(unchecked(view), [true, false], "{view:?}");
    }
}

//! The function of each rule in the table of checks.

use super::table::Rule;
use crate::acceptance::Acceptance;
use crate::context::{Context, frozen};
use crate::facts::subject::Subject;
use crate::facts::survey::{Scope, Survey};
use crate::finding::Finding;

/// What a rule reads.
#[derive(Clone, Copy)]
pub(crate) struct Input<'a> {
    pub(crate) subject: &'a Subject<'a>,
    pub(crate) context: &'a Context,
    pub(crate) survey: &'a Survey,
    pub(crate) acceptance: &'a Acceptance,
}

/// When a rule runs, and which of its findings a question about one topic or broker gets.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    /// Also without metadata. Its findings concern every question.
    Always,
    /// The rule selects its findings itself.
    Selects,
    /// Those that name the topic or the broker.
    Named,
}

type Run = fn(Input<'_>, &mut Vec<Finding>);

macro_rules! rules {
    ($($rule:ident $reach:ident $run:expr;)*) => {
        // A new rule does not compile without its row.
        const _: fn(Rule) = |rule| match rule { $(Rule::$rule)|* => () };

        const RULES: &[(Rule, Reach, Run)] = &[$((Rule::$rule, Reach::$reach, $run),)*];
    };
}

// The rules run in this order. Each may change the findings of those before it.
rules! {
    Quorum Always |at, all| all.extend(super::quorum::findings(at.subject.facts, at.subject.now));
    Source Always |at, all| all.extend(super::source::findings(at.subject));
    Agreement Always |at, all| all.extend(super::agreement::findings(at.subject));
    Trouble Selects |at, all| all.extend(super::trouble::findings(at.subject, at.survey));
    Frozen Selects |at, all| all.extend(frozen::findings(at.subject, &at.context.lost_brokers));
    Topics Selects |at, all| {
        all.extend(super::topics::findings(at.subject, at.survey, at.acceptance));
    };
    Moves Named |at, all| all.extend(super::moves::findings(at.subject, at.survey));
    Cluster Named |at, all| all.extend(super::cluster::findings(at.subject));
    Settings Named |at, all| all.extend(super::settings::findings(at.subject));
    Safeguards Named |at, all| all.extend(super::rules::findings(at.subject));
    Upgrades Named |at, all| all.extend(super::upgrades::findings(at.subject));
    Outages Named |at, all| all.extend(super::outages::findings(at.subject));
    Responses Selects |at, all| all.extend(super::outages::unresponsive::findings(at.subject));
    Conflicts Selects |at, all| all.extend(super::conflicts::findings(at.subject));
    VoterLists Selects |at, all| all.extend(super::voter_lists::finding(at.subject));
    Limits Selects |at, all| all.extend(super::limits::findings(at.subject));
    InForce Selects |at, all| all.extend(super::in_force::findings(at.subject));
    Listeners Selects |at, all| super::listeners::add_findings(at.subject, at.acceptance, all);
    Causes Selects |at, all| super::causes::connect(at.subject, all);
    SecondProcess Selects |at, all| super::second_process::add_findings(at.subject, all);
}

pub(crate) fn run_rules(input: Input<'_>) -> Vec<Finding> {
    let (subject, mut all) = (input.subject, Vec::new());
    let is_named = |found: &Finding| match subject.scope {
        Scope::Cluster => true,
        Scope::Topic(name) => found.topics.iter().any(|topic| **topic == *name),
        Scope::Broker(id) => found.brokers.contains(&id),
    };
    for &(rule, reach, run) in RULES {
        if reach != Reach::Always && !subject.facts.source.has_metadata() {
            continue;
        }
        let earlier = all.len();
        run(input, &mut all);
        let new = all.split_off(earlier);
        // A newer controller can report any check of itself.
        let is_own = |found: &Finding| found.check.rules().contains(&rule) || rule == Rule::Quorum;
        debug_assert!(new.iter().all(is_own), "{rule:?} is missing in a row");
        all.extend(
            new.into_iter()
                .filter(|found| reach != Reach::Named || is_named(found)),
        );
    }
    all
}

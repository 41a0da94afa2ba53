//! Runs all diagnostic rules in a fixed order. A rule is a function that adds findings; `table.rs`
//! says which rules report each check.

use super::table::Rule;
use crate::acceptance::Acceptance;
use crate::context::{OperationContext, frozen};
use crate::facts::subject::Subject;
use crate::facts::survey::{PartitionSurvey, Scope};
use crate::finding::Finding;

/// The input of every rule: the facts about the cluster, and the data that is derived from them
/// once and shared by all rules.
#[derive(Clone, Copy)]
pub(crate) struct RuleInput<'a> {
    pub(crate) subject: &'a Subject<'a>,
    pub(crate) context: &'a OperationContext,
    pub(crate) survey: &'a PartitionSurvey,
    pub(crate) acceptance: &'a Acceptance,
}

/// Whether a rule needs the cluster's metadata, and how its findings are filtered if the user asks
/// about one topic or broker (the scope).
#[derive(Clone, Copy, PartialEq, Eq)]
enum ScopeFilter {
    /// The rule runs even without metadata, and all of its findings are kept.
    Always,
    /// The rule needs metadata, and itself omits the findings outside the scope.
    ByRule,
    /// The rule needs metadata. Only its findings that name the topic or the broker are kept.
    ByName,
}

/// Runs one rule, which adds its findings to those of the earlier rules.
type RuleFn = fn(RuleInput<'_>, &mut Vec<Finding>);

macro_rules! rules {
    ($($rule:ident $filter:ident $run:expr;)*) => {
        // This exhaustive match fails to compile if a variant of `Rule` is missing from the list.
        const _: fn(Rule) = |rule| match rule { $(Rule::$rule)|* => () };

        const RULES: &[(Rule, ScopeFilter, RuleFn)] =
            &[$((Rule::$rule, ScopeFilter::$filter, $run),)*];
    };
}

// The rules run in this order. Each may change the findings of those before it.
rules! {
    Quorum Always |input, out| {
        out.extend(super::quorum::findings(input.subject.facts, input.subject.now));
    };
    Source Always |input, out| out.extend(super::source::findings(input.subject));
    Agreement Always |input, out| out.extend(super::agreement::findings(input.subject));
    Unhealthy ByRule |input, out| {
        out.extend(super::unhealthy_partitions::findings(input.subject, input.survey));
    };
    Frozen ByRule |input, out| {
        out.extend(frozen::findings(input.subject, &input.context.lost_brokers));
    };
    Topics ByRule |input, out| {
        out.extend(super::topics::findings(input.subject, input.survey, input.acceptance));
    };
    Moves ByName |input, out| out.extend(super::moves::findings(input.subject, input.survey));
    Cluster ByName |input, out| out.extend(super::cluster::findings(input.subject));
    Settings ByName |input, out| out.extend(super::settings::findings(input.subject));
    Protections ByName |input, out| out.extend(super::rules::findings(input.subject));
    Upgrades ByName |input, out| out.extend(super::upgrades::findings(input.subject));
    Outages ByName |input, out| out.extend(super::outages::findings(input.subject));
    Responses ByRule |input, out| out.extend(super::outages::unresponsive::findings(input.subject));
    Conflicts ByRule |input, out| out.extend(super::conflicts::findings(input.subject));
    VoterLists ByRule |input, out| out.extend(super::voter_lists::findings(input.subject));
    Limits ByRule |input, out| out.extend(super::limits::findings(input.subject));
    Effective ByRule |input, out| out.extend(super::effective_configs::findings(input.subject));
    Listeners ByRule |input, out| {
        super::listeners::add_findings(input.subject, input.acceptance, out);
    };
    Causes ByRule |input, out| super::causes::link_causes_to_problems(input.subject, out);
    SecondProcess ByRule |input, out| super::second_process::add_findings(input.subject, out);
}

/// Runs all rules, and returns their findings for the requested scope.
pub(crate) fn run_rules(input: RuleInput<'_>) -> Vec<Finding> {
    let subject = input.subject;
    let mentions_scope = |finding: &Finding| match subject.scope {
        Scope::Cluster => true,
        Scope::Topic(name) => finding.topics.iter().any(|topic| **topic == *name),
        Scope::Broker(id) => finding.brokers.contains(&id),
    };

    let mut findings = Vec::new();
    for &(rule, filter, run_rule) in RULES {
        if filter != ScopeFilter::Always && !subject.facts.source.has_metadata() {
            continue;
        }
        if subject.facts.source.is_drill && !super::drill::applies(rule) {
            continue;
        }

        let earlier_count = findings.len();
        run_rule(input, &mut findings);
        let new_findings = findings.split_off(earlier_count);

        // Assert that the table of checks lists this rule for each check that the rule has
        // reported. The quorum rule is exempt: it forwards the controllers' own findings, and a
        // newer controller can report any check.
        let is_declared =
            |finding: &Finding| finding.check.rules().contains(&rule) || rule == Rule::Quorum;
        debug_assert!(
            new_findings.iter().all(is_declared),
            "{rule:?} is missing in a row"
        );

        let is_in_scope =
            |finding: &Finding| filter != ScopeFilter::ByName || mentions_scope(finding);
        findings.extend(new_findings.into_iter().filter(is_in_scope));
    }
    findings
}

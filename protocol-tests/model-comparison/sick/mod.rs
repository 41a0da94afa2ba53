//! Twins with sick brokers: `kraftd.sick.broker.action=failover` against Java's rules, by the time
//! in which a partition takes no `acks=all` writes.

mod play;
mod scenario;

use std::collections::BTreeMap;

use kraftd_core::keys::{COMPARE_MS, PROTECTIONS, SICK_ACTION};
use play::{Moment, play};

use crate::controller::settings;
use crate::play::{COMPARE_TICKS, Stage};
use crate::scenario::Variant;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Equal,
    Better,
    Trial,
    OtherLeader,
    MissedChange,
    LostAppends,
    Worse,
}

/// The rows in `docs/protection-rules.md` for the verdicts between `Better` and `Worse`.
const ROWS: [&str; 4] = [
    "| with `failover`, a broker is still unreachable during its probation",
    "| with `failover`, a second failure follows the election of a new leader",
    "| with `failover`, a broker with working data files applies no metadata",
    "| with `failover`, a partition moves from a hung broker that could still write it",
];

/// A leader that would not notice keeps a partition that commits, if the controller can see that.
fn verdict_on_appends(ours: &[Moment], has_login: bool) -> Verdict {
    let verdicts = ours
        .windows(3)
        .filter(|three| three[2].drops_appends)
        .map(
            |three| match has_login && three[0].takes_writes && three[1].takes_writes {
                true => Verdict::Worse,
                false => Verdict::LostAppends,
            },
        );
    verdicts.max().unwrap_or(Verdict::Equal)
}

/// Followers have joined the ISR under the other leader, and a later fault stops them again.
fn is_worse_only_after_a_return(ours: &[Moment], java: &[Moment]) -> bool {
    let outage = |all: &[Moment]| all.iter().filter(|moment| !moment.takes_writes).count();
    let listed = ours.iter().rposition(|moment| moment.is_leader_listed);
    listed.is_some_and(|end| outage(&ours[..end]) <= outage(java) + COMPARE_TICKS)
}

fn verdict(ours: &[Moment], java: &[Moment]) -> Verdict {
    let outage = |all: &[Moment]| all.iter().filter(|it| !it.takes_writes).count();
    let is_worse_without = |is_excused: fn(&Moment, &Moment) -> bool| {
        let counts = |it: &(&Moment, &Moment)| !it.0.takes_writes && !is_excused(it.0, it.1);
        ours.iter().zip(java).filter(counts).count() > outage(java) + COMPARE_TICKS
    };
    if outage(ours) + COMPARE_TICKS < outage(java) {
        Verdict::Better
    } else if !is_worse_without(|_, _| false) {
        Verdict::Equal
    } else if !is_worse_without(|it, _| it.is_leader_listed) {
        Verdict::Trial
    } else if !is_worse_without(|it, java| it.leader != java.leader) {
        Verdict::OtherLeader
    } else if !is_worse_without(|it, java| {
        it.leader != java.leader || it.is_leader_listed || it.is_unknown
    }) {
        Verdict::MissedChange
    } else if is_worse_only_after_a_return(ours, java) {
        Verdict::OtherLeader
    } else {
        Verdict::Worse
    }
}

/// The leader in each tick; a letter if it takes no writes.
fn picture(moments: &[Moment]) -> String {
    let sign =
        |it: &Moment| [b"-abc", b"-123"][usize::from(it.takes_writes)][it.leader.max(0) as usize];
    moments.iter().map(sign).map(char::from).collect()
}

#[test]
fn failover_is_worse_than_java_only_in_the_listed_exceptions() {
    let strides = match std::env::var("COMPARISON_STEPS") {
        Ok(_) => [1, 7, 3_001],
        Err(_) => [3, 307, 60_013],
    };
    let (java, mut tally) = (settings(&[(PROTECTIONS, "false")]), BTreeMap::new());
    let scenarios = [1, 2, 3].map(scenario::scenarios);
    let variants = Variant::all().filter(|it| it.has_directory_ids && !it.allows_unclean);
    let variants = variants.flat_map(|it| [(it, false), (it, true)]);
    for (phase, (variant, has_login)) in variants.enumerate() {
        let mut lines = vec![(PROTECTIONS, "false"), (SICK_ACTION, "failover")];
        lines.extend((!has_login).then_some((COMPARE_MS, "0")));
        let kraftd = settings(&lines);
        let stage = Stage::new(variant, &java);
        let all = scenarios.iter().zip(strides);
        for steps in
            all.flat_map(|(all, stride)| all.iter().skip(1_877 * phase % stride).step_by(stride))
        {
            let [ours, java] = [&kraftd, &java].map(|it| play(&stage, it, steps));
            let of_partition = |at: usize| {
                let is_unavoidable = java[at].iter().any(|moment| moment.drops_appends);
                let appends = if is_unavoidable { &[][..] } else { &ours[at] };
                verdict(&ours[at], &java[at]).max(verdict_on_appends(appends, has_login))
            };
            let verdicts = (0..3).map(|at| (of_partition(at), at));
            let (verdict, at) = verdicts.max().expect("three partitions");
            // The other exceptions need a second fault.
            assert!(
                steps.len() > 1
                    || verdict <= Verdict::Trial
                    || (!has_login && verdict == Verdict::LostAppends),
                "{steps:?} {variant:?}"
            );
            *tally.entry(verdict).or_insert(0) += 1;
            if verdict > Verdict::Better {
                let [ours, java] = [&ours[at], &java[at]].map(|it| picture(it));
                println!(
                    "{verdict:?} {steps:?}; {variant:?}; login: {has_login}\n  {ours}\n  {java}"
                );
            }
        }
    }
    println!("{tally:?}");
    let table = include_str!("../../../docs/protection-rules.md");
    assert!(ROWS.iter().all(|it| table.contains(it)));
    assert!(tally.contains_key(&Verdict::Better) && !tally.contains_key(&Verdict::Worse));
}

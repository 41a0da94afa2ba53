//! Twins for the quorum: three real voters and a Java broker meet a mistake on one voter, or in the
//! files. The outcome is compared with the recorded one of Java's controllers. Then an operator
//! follows the remedies of `kraftd quorum`.

mod hosts;
mod outcome;
mod play;
mod remedies;
mod requests;
mod scenario;
mod stage;
mod table;

use self::hosts::{Hosts, ODD};
use self::outcome::{Outcome, WATCH, recorded};
use self::remedies::{Operator, Remedy};
use self::scenario::{Cast, MOMENTS, Mistake, Plot, Scenario};
use self::stage::Stage;
use crate::harness::{Voters, phrase};

/// Plays a scenario that needs no namespaces. Pauses do not count beside other tests.
fn play(voters: Voters, mistake: Mistake, logged: &str) -> Vec<Remedy> {
    let plot = Plot::Mistake(mistake, MOMENTS[0]);
    let scenario = Scenario { voters, plot };
    let mut stage = Stage::new(scenario, Cast::Kraftd, Hosts::loopback());
    stage.play();
    stage[ODD].until_says(logged);
    let (own, java) = (
        Outcome::awaited(&mut stage, WATCH / 4),
        recorded()[&scenario.to_string()],
    );
    assert!(
        own.keeps_topic && own.facts() >= java.facts(),
        "{own:?}, but Java {java:?}"
    );
    let mut operator = Operator::repair(&mut stage, true);
    operator.check(own);
    Vec::from_iter(operator.done.iter().map(|(remedy, _)| *remedy))
}

#[runs::in_ci]
fn old_volume_stops_only_its_voter() {
    let done = play(
        Voters::Static,
        Mistake::OldVolumeLowerEpoch,
        phrase("the other voters continue"),
    );
    assert_eq!(done, [Remedy::MoveLogAway]);
}

#[runs::in_ci]
fn standalone_voter_yields_and_is_replaced() {
    let done = play(
        Voters::Dynamic,
        Mistake::FormattedStandalone,
        phrase("another quorum"),
    );
    assert_eq!(done, [Remedy::FormatWithoutVoters, Remedy::ReplaceVoter]);
}

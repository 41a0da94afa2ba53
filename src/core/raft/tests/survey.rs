//! What node 1 concludes from two equal rounds.
//!
//! A round has one word for each controller, from node 1 on:
//!
//! | word | controller |
//! |---|---|
//! | `S9`, `V9`, `C9`, `L9` | kraftd with no mark, *vote*, *copy* or *lost*; its log ends at 9 |
//! | `S9:12` | the same, with the voters 1 and 2 instead of all controllers |
//! | `J9`, `R` | Java, which grants the pre-vote for this log, or refuses it |
//! | `O9` | Java without the pre-vote, which requested votes for this log |
//! | `-`, `B` | a silent voter, a silent bootstrap server |

use super::rounds::view;
use super::*;
use crate::raft::extensions::recovery::evidence::{QueryRound, RecoveryBlocker};

pub(super) const NONE: RecoveryOptions = RecoveryOptions {
    accept_lost_vote: false,
    accept_lost_log: false,
    accepted_log: None,
    is_restored: false,
    keep_history: None,
};
pub(super) const VOTE: RecoveryOptions = RecoveryOptions {
    accept_lost_vote: true,
    ..NONE
};
pub(super) const LOG: RecoveryOptions = RecoveryOptions {
    accept_lost_log: true,
    ..NONE
};

fn round(words: &str) -> QueryRound {
    let mut round = QueryRound::default();
    let all = &"123456789"[..words.split(' ').count()];
    for (id, word) in (1..).zip(words.split(' ')) {
        let (word, voters) = word.split_once(':').unwrap_or((word, all));
        let (kind, end) = word.split_at(1);
        let log = (Epoch(5), Offset(end.parse().unwrap_or(0)));
        let peer = PeerName::Node(NodeId(id));
        match kind {
            "J" => drop(round.granted.insert(peer, log)),
            "R" => drop(round.undecided.insert(peer)),
            "B" => drop(
                round
                    .silent
                    .insert(PeerName::Bootstrap(id as usize), "a:1".into()),
            ),
            "-" | "O" => {
                round.silent.insert(peer, "a:1".into());
                let heard = (kind == "O").then_some((NodeId(id), log));
                round.unconfirmed.extend(heard);
            }
            _ => {
                let marks = [
                    LossSeverity::None,
                    LossSeverity::Vote,
                    LossSeverity::Copy,
                    LossSeverity::Lost,
                ];
                let mut view = view(id, marks["SVCL".find(kind).unwrap()], log.1.0);
                let voter = |digit: u8| VoterView {
                    key: key(i32::from(digit - b'0')),
                    endpoint: None,
                    silent_ms: None,
                };
                view.voters = voters.bytes().map(voter).collect();
                round.reports.push(view.into());
            }
        }
    }
    round
}

fn outcome(round: &QueryRound, options: RecoveryOptions) -> String {
    let survey = match round.derive_evidence(key(1), options) {
        Ok(survey) => survey,
        Err(RecoveryBlocker::Silent { option, .. }) => {
            return format!("needs {}", option.unwrap_or("a majority"));
        }
        Err(RecoveryBlocker::Undecided(_)) => return "Undecided".into(),
        Err(RecoveryBlocker::LostMajority(_)) => return "LostMajority".into(),
        Err(other) => return format!("{other:?}"),
    };
    let proof = ["proven", "unproven"][usize::from(survey.is_unproven)];
    let mut text = format!("{} {proof}", survey.longest.1);
    for peer in survey.given_up {
        text += &match peer {
            PeerName::Node(id) | PeerName::Moved(id) => format!(" -{id}"),
            PeerName::Bootstrap(_) => " -B".into(),
        };
    }
    text + &survey
        .non_voter
        .map_or(String::new(), |id| format!(" on {id}"))
}

/// Each round has one outcome without an option, and one with each; the last one given repeats.
#[track_caller]
fn check(cases: &[(&str, &[&str])]) {
    for (words, expected) in cases {
        let found = [NONE, VOTE, LOG].map(|options| outcome(&round(words), options));
        let expected = [0, 1, 2].map(|at| expected[at.min(expected.len() - 1)]);
        assert_eq!(found, expected, "{words}");
        if let Ok(survey) = round(words).derive_evidence(key(1), LOG) {
            let (epoch, end) = survey.longest;
            let logs = [(epoch, end), (epoch.next(), end), (epoch, end.prev())];
            let found = logs.map(|log| outcome(&round(words), accepting(log)));
            assert_eq!(found, [expected[2], expected[0], expected[0]], "{words}");
        }
    }
}

const fn accepting(log: (Epoch, Offset)) -> RecoveryOptions {
    RecoveryOptions {
        accepted_log: Some(log),
        ..NONE
    }
}

#[test]
fn empty_log_is_not_accepted_by_its_position() {
    let options = accepting((Epoch(5), Offset::ZERO));
    assert_eq!(outcome(&round("L0 L0 -"), options), NEEDS_LOG);
}

const NEEDS_VOTE: &str = "needs --accept-lost-vote";
const NEEDS_LOG: &str = "needs --accept-lost-log";

#[test]
fn silent_voter_voids_the_survey_unless_an_option_leaves_a_majority() {
    check(&[
        ("V10 S12 -", &[NEEDS_VOTE, "12 proven -3"]),
        ("C10 S12 -", &[NEEDS_VOTE, "12 unproven -3"]),
        ("C10 C12 S9 S9 -", &[NEEDS_VOTE, "12 unproven -5"]),
        ("V10 V10 S12 - -", &[NEEDS_VOTE, "12 proven -4 -5"]),
        ("V10 - -", &["needs a majority"]),
        ("V10 -", &["needs a majority"]),
        ("V10 S12 - - -", &["needs a majority"]),
    ]);
}

#[test]
fn offer_of_an_option_names_each_guard_that_it_waives() {
    let refusal = |words| {
        let blocker = round(words).derive_evidence(key(1), NONE).unwrap_err();
        blocker.to_string()
    };

    let both_guards = refusal("L0 S12 -");
    for words in ["no response from", "fewer than half", "--accept-lost-log"] {
        assert!(both_guards.contains(words), "{both_guards}");
    }
    let only_silence = refusal("V10 S12 -");
    assert!(!only_silence.contains("fewer than half"), "{only_silence}");
}

#[test]
fn sound_majority_voids_the_survey() {
    check(&[
        ("C20 S10 S10", &["HealthyMajority"]),
        ("L0 C8 S12 S12 S12", &["HealthyMajority"]),
        ("V10 - S12 S12 S12", &["HealthyMajority"]),
        ("V10 V10 S12 S12", &["12 proven"]),
        // Node 4 has appended its own removal, so it does not stand.
        ("V12:123 S10 S10 S12:123", &["12 proven"]),
    ]);
}

#[test]
fn lost_majority_voids_the_survey_unless_its_loss_is_accepted() {
    const LOST: &str = "LostMajority";
    check(&[
        ("L7", &[LOST, LOST, "7 unproven"]),
        ("L0 L0 S12", &[LOST, LOST, "12 unproven"]),
        ("L0 L0 L0 S12 S12", &[LOST, LOST, "12 unproven"]),
        ("L0 S12 -", &[NEEDS_LOG, NEEDS_LOG, "12 unproven -3"]),
        (
            "L0 C8 S12 - -",
            &[NEEDS_LOG, NEEDS_LOG, "12 unproven -4 -5"],
        ),
        ("L0 S12", &["12 unproven"]),
    ]);
}

#[test]
fn longest_log_is_proven_only_by_a_majority_of_intact_logs() {
    check(&[
        ("V10", &["10 proven"]),
        ("C10", &["10 unproven"]),
        ("V10 V11 V12", &["12 proven"]),
        ("C10 C5000 C8", &["5000 unproven"]),
        ("L0 V11 S10", &["11 proven"]),
        ("V10 C13 S12", &["13 proven"]),
        ("L14 C8 S12", &["14 unproven"]),
        ("L0 C8 V13 S12 S12", &["13 proven"]),
        ("L0 L0 C8 S12 S12", &["12 unproven"]),
    ]);
}

#[test]
fn log_with_a_later_epoch_is_longer_than_one_with_more_records() {
    let mut round = round("C10 C30 C12");
    round.reports[2].log.0 = Epoch(6);
    let survey = round.derive_evidence(key(1), NONE).unwrap();
    assert_eq!(survey.longest, (Epoch(6), Offset(12)));
}

#[test]
fn every_reported_voter_set_counts() {
    const LOST: &str = "LostMajority";
    check(&[
        ("C8:12 S12 -", &[NEEDS_VOTE, "12 unproven -3"]),
        ("C8:12 S12 S12", &["12 unproven"]),
        ("V8:123 S12 S12 L0 L0", &["12 proven"]),
        ("C8:123 S12 S12 C8 C8", &["12 unproven"]),
        ("L8:123 L12 S12 S12 S12", &[LOST, LOST, "12 unproven"]),
        ("C8:23 C8:23 S8:23", &["NotNeeded"]),
    ]);
}

#[test]
fn voter_of_a_reported_set_is_silent_although_it_was_not_asked() {
    check(&[("C8:12 S12:123", &[NEEDS_VOTE, "12 unproven -3"])]);
}

#[test]
fn voter_with_another_directory_counts_as_lost() {
    let mut round = round("L0 S12 S12");
    round.reports[2].key.directory = Uuid::from_u128(9);
    assert_eq!(outcome(&round, NONE), "LostMajority");
}

#[test]
fn silent_bootstrap_server_counts_like_a_silent_voter() {
    check(&[
        ("C8:12 S8:12 B", &[NEEDS_VOTE, "8 unproven -B"]),
        ("V8:12 S8:12 B", &[NEEDS_VOTE, "8 proven -B"]),
        ("V8:1 B B", &[NEEDS_VOTE, "8 unproven -B -B"]),
    ]);
}

#[test]
fn java_voter_is_sound_if_it_grants_and_silent_without_the_pre_vote() {
    check(&[
        ("C10 J10 J10", &["HealthyMajority"]),
        ("V10 C10 J12", &["12 proven"]),
        ("C10 C10 J12", &["12 unproven"]),
        ("C10 C10 R", &["Undecided"]),
        ("C10 C10 O12", &[NEEDS_VOTE, "12 unproven -3"]),
        ("V10 C10 O12", &[NEEDS_VOTE, "12 unproven -3"]),
    ]);
}

#[test]
fn non_voter_is_named_if_only_it_has_the_longest_log() {
    check(&[
        ("C10:12 C10:12 S12:12", &["12 unproven on 3"]),
        ("C10:12 C12:12 S12:12", &["12 unproven"]),
    ]);
}

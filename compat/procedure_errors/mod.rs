//! An operator follows a procedure of the guide, but skips, repeats or half-does one step, or
//! restores a node's old file. The operator then does what kraftd says. At the end, Java clients
//! look for all messages, topics, users and ACLs, and a user without rights must still be denied.
//!
//! `T` selects slips by parts of their names. `COMPAT_LOGS=DIR` keeps each slip's commands
//! with their output, and the logs of its nodes.

mod clients;
mod files;
mod majority;
mod moves;
mod record;
mod recovery;
mod secured;
mod setup;
mod short_stop;
mod stages;
mod switch;
mod trial;
mod voters;

use self::record::Outcome::{self, Cured, Harmless, Refused};
use self::trial::Trial;
use crate::harness::Voters::{Dynamic, Static};
use crate::harness::{Scenarios, release};

/// A slip waits for about half of its time.
const JOBS: usize = 3;

struct Slip {
    name: &'static str,
    expected: Outcome,
    play: fn() -> Trial,
}

#[rustfmt::skip]
fn slips() -> Vec<Slip> {
    let slip = |name, expected, play| Slip { name, expected, play };
    vec![
        slip("secured/static", Harmless, || secured::there_and_back(Static)),
        slip("secured/dynamic", Harmless, || secured::there_and_back(Dynamic)),
        slip("move/copied-before-stop", Refused, moves::copied_before_stop),
        slip("move/run-twice", Refused, moves::run_twice),
        slip("move/repeated-from-stale-copies", Refused, moves::repeated_from_stale_copies),
        slip("move/minimal-file", Refused, moves::minimal_file),
        slip("move/nested-copy", Refused, moves::nested_copy),
        slip("move/controller-formatted", Refused, moves::controller_formatted),
        slip("move/old-file-at-first-start", Refused, moves::old_file_at_first_start),
        slip("move/old-file-on-all-static", Refused, || moves::old_file_later(1, Static)),
        slip("move/old-file-on-all-dynamic", Harmless, || moves::old_file_later(1, Dynamic)),
        slip("move/old-file-on-one-static", Refused, || moves::old_file_later(2, Static)),
        slip("move/old-file-on-one-dynamic", Harmless, || moves::old_file_later(2, Dynamic)),
        slip("move/one-node-skipped", Refused, || moves::node_skipped(2)),
        slip("move/only-node-skipped", Refused, || moves::node_skipped(1)),
        slip("back/old-file-static", Harmless, || moves::back_with_old_file(Static)),
        slip("back/old-file-dynamic", Harmless, || moves::back_with_old_file(Dynamic)),
        slip("back/node-skipped", Refused, moves::back_with_node_skipped),
        slip("majority/broker-left-running", Refused, majority::broker_left_running),
        slip("majority/recovered-twice", Refused, majority::recovered_twice),
        slip("majority/applied-again-later", Harmless, majority::applied_again_later),
        slip("majority/applied-on-one-voter", Refused, majority::applied_on_one_voter),
        slip("majority/old-voter-returns", Harmless, majority::old_voter_returns),
        slip("majority/older-copy-chosen", Refused, majority::older_copy_chosen),
        slip("majority/newer-copy-not-named", Cured, majority::newer_copy_not_named),
        slip("switch/first-stages-skipped", Harmless, switch::first_stages_skipped),
        slip("switch/key-skipped", Refused, switch::key_skipped),
        slip("switch/key-left", Refused, switch::key_left),
        slip("switch/login-skipped", Refused, switch::login_skipped),
        slip("switch/directory-formatted", Refused, switch::directory_formatted),
        slip("switch/one-directory-emptied", Harmless, switch::one_directory_emptied),
        slip("switch/only-directory-emptied", Cured, switch::only_directory_emptied),
        slip("switch/all-restarted-at-once", Harmless, switch::all_restarted_at_once),
        slip("switch/kraftd-started-beside-java", Refused, switch::kraftd_started_beside_java),
        slip("java/snapshot-skipped", Harmless, switch::snapshot_skipped),
        slip("java/started-beside-kraftd", Refused, switch::java_started_beside_kraftd),
        slip("voter/wrong-one-formatted", Refused, voters::wrong_voter_formatted),
        slip("voter/formatted-standalone", Refused, voters::formatted_standalone),
        slip("voter/formatted-twice", Refused, voters::formatted_twice),
        slip("voter/other-cluster-id", Refused, voters::other_cluster_id),
        slip("voter/removal-skipped", Refused, voters::removal_skipped),
    ]
}

impl Slip {
    /// Plays the slip, which must end as expected. Returns its outcome.
    fn judge(self) -> String {
        let record = (self.play)().conclude();
        let (outcome, journal) = (record.outcome(), record.journal.join("\n"));
        println!("{}: {}", self.name, record.evidence());
        assert_eq!(outcome, self.expected, "{journal}");
        let rest = record.unexplained.join("\n");
        assert!(
            record.unexplained.is_empty(),
            "{journal}\nno remedy, or a finding remains: {rest}"
        );
        outcome.to_string()
    }
}

#[runs::with_suite]
fn table_has_the_expected_outcomes() {
    let suite = slips().into_iter().map(|slip| (slip.name.to_owned(), slip));
    let report = Scenarios::select(suite, |_| true).play_together(JOBS, Slip::judge);
    report.print(&format!("Slips with Kafka {}:", release()));
    report.expect_passed();
}

#[runs::in_ci]
fn combined_node_moves_and_goes_back_with_its_old_file() {
    let record = moves::back_with_old_file(Static).conclude();
    assert_eq!(record.outcome(), Harmless, "{}", record.journal.join("\n"));
}

#[runs::in_promises]
fn guide_switches_in_four_stages_and_turns_the_protections_on() {
    let slip = Slip {
        name: "switch",
        expected: Harmless,
        play: stages::all_four,
    };
    slip.judge();
}

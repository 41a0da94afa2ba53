//! Scenarios in which a careless comparison of the logs elects the wrong replica.

use kraftd_core::keys::CRASH_DETECTION;

use crate::fencings::MINUTE_TICKS;
use crate::judge::{Exception, Harm, Judge, Verdict};
use crate::play::{COMPARE_TICKS, Fate, Stage};
use crate::scenario::Action::{self, *};
use crate::scenario::{Step, Variant};

/// A step that lets a session pass.
const LATER: (Action, i32) = (Failover, -1);

fn steps(actions: &[(Action, i32)]) -> Vec<Step> {
    let own = actions.iter().enumerate().filter(|it| *it.1 != LATER);
    let step = |(at, &(action, broker)): (usize, _)| Step {
        is_late: actions[..at].last() == Some(&LATER),
        action,
        broker,
    };
    own.map(step).collect()
}

/// The first partition under kraftd and under Java, with and without ELR.
fn fates(
    replicas: i32,
    allows_unclean: bool,
    actions: &[(Action, i32)],
) -> [(Fate, Fate, Verdict); 2] {
    fates_with(replicas, 1, allows_unclean, actions)
}

fn fates_with(
    replicas: i32,
    min_isr: usize,
    allows_unclean: bool,
    actions: &[(Action, i32)],
) -> [(Fate, Fate, Verdict); 2] {
    fates_by(&Judge::new(), replicas, min_isr, allows_unclean, actions)
}

/// Three replicas with unclean elections, where only a key causes an early fencing.
fn fates_with_early_fencing(
    min_isr: usize,
    actions: &[(Action, i32)],
) -> [(Fate, Fate, Verdict); 2] {
    fates_by(
        &Judge::with(&[(CRASH_DETECTION, "true")]),
        3,
        min_isr,
        true,
        actions,
    )
}

fn fates_by(
    judge: &Judge,
    replicas: i32,
    min_isr: usize,
    allows_unclean: bool,
    actions: &[(Action, i32)],
) -> [(Fate, Fate, Verdict); 2] {
    let steps = steps(actions);
    [false, true].map(|has_elr| {
        let variant = Variant {
            replicas,
            min_isr,
            has_elr,
            allows_unclean,
            has_directory_ids: true,
        };
        let stage = Stage::new(variant, &judge.java);
        let fate = |settings| stage.play(settings, &steps).partitions[0];
        (
            fate(&judge.kraftd),
            fate(&judge.java),
            judge.verdict(&stage, &steps),
        )
    })
}

#[test]
fn intact_replica_wins_over_a_cut_tail_also_after_a_failover() {
    let start = [(Crash, 2), LATER, (Crash, 1), LATER];
    let power_cut = [
        (StartSlowly, 2),
        (StartWithoutTail, 1),
        LATER,
        (Failover, 0),
    ];
    for (min_isr, end) in [
        (1, &[(Start, 2), (StartWithoutTail, 1)][..]),
        (1, &[(StartThrottling, 2), (StartWithoutTail, 1)]),
        (1, &[(StartCold, 2), (StartWithoutTail, 1)]),
        (1, &power_cut[..2]),
        (2, &power_cut[..2]),
        (2, &power_cut),
    ] {
        for (ours, java, _) in fates_with(2, min_isr, false, &[&start, end].concat()) {
            assert_eq!(
                (ours.leaders, ours.kept & 0b11, java.kept & 0b11),
                (12, 0b11, 0b01)
            );
        }
    }
}

/// Each pause is longer than a session, and than the usual wait.
#[test]
fn intact_replica_wins_in_each_order_of_the_boots() {
    let power_cut = [(Crash, 3), (Crash, 2), (Crash, 1), LATER];
    let (last_leader, short, intact) = ((StartWithoutTail, 1), (StartWithoutTail, 2), (Start, 3));
    for [first, second, third] in [
        [last_leader, short, intact],
        [short, last_leader, intact],
        [short, intact, last_leader],
    ] {
        let scenario = [&power_cut[..], &[first, LATER, second, LATER, third]].concat();
        for min_isr in [1, 2] {
            for (ours, java, _) in fates_with(3, min_isr, false, &scenario) {
                assert_eq!(
                    (ours.kept & 0b11, java.kept & 0b11),
                    (0b11, 0b01),
                    "{scenario:?}"
                );
            }
        }
    }
}

#[test]
fn host_that_stays_dead_after_a_power_cut_costs_a_minute() {
    let scenario = [(Silence, 2), (Crash, 1), LATER, (Start, 1)];
    for (ours, java, verdict) in fates(2, false, &scenario) {
        assert_eq!(ours.outage - java.outage, MINUTE_TICKS);
        assert_eq!(
            verdict,
            Verdict::Excepted(Harm::LaterLeader, Exception::LateHost)
        );
    }
    for (ours, java, _) in fates(2, true, &scenario) {
        assert_eq!(ours.outage, java.outage);
    }
}

/// Broker 1 has the higher end offset, but only broker 2 has the second message.
#[test]
fn replica_with_a_hole_does_not_replace_an_intact_one() {
    let scenario = [
        (Stop, 2),
        LATER,
        (Crash, 1),
        LATER,
        (Start, 2),
        (StartWithHole, 1),
    ];
    for (ours, java, _) in fates(2, true, &scenario) {
        assert_eq!((ours.rescuer, ours.kept), (None, java.kept));
    }
}

/// Broker 2 has caught up without filling its hole, and a later tail makes its log the larger one.
#[test]
fn old_hole_escapes_both_checks() {
    let power_cut = [(Crash, 1), LATER, (Crash, 2), (Crash, 3)];
    let rest = [(Start, 1), (StartWithHole, 2), LATER, (Crash, 1), (Stop, 2)];
    let verdicts = fates_with(3, 2, true, &[&power_cut[..], &rest].concat()).map(|fates| fates.2);
    let hidden = Verdict::Excepted(Harm::LostMessages, Exception::HiddenHole);
    assert!(verdicts.contains(&hidden), "{verdicts:?}");
}

/// After the rescue, broker 2 leads nothing. So it stops sooner, and wins the last election.
#[test]
fn rescue_can_change_the_unclean_election_of_another_partition() {
    let power_cut = [(Crash, 1), LATER, (Crash, 2), (Crash, 3)];
    let rescue = [(StartCold, 1), (StartWithoutTail, 2), LATER];
    let scenario = [&power_cut[..], &rescue, &[(Silence, 1), (Stop, 2)]].concat();
    let is_side_effect = |(ours, java, verdict): &(Fate, Fate, Verdict)| {
        ours.rescuer.is_none() && ours.kept != java.kept && matches!(verdict, Verdict::Excepted(..))
    };
    let fates = fates(3, true, &scenario);
    assert!(fates.iter().any(is_side_effect), "{fates:?}");
}

/// Java elects broker 1 without the `acks=1` messages of broker 3, and then uncleanly broker 3.
#[test]
fn messages_that_a_second_unclean_election_brings_back_are_a_listed_exception() {
    let power_cut = [(Crash, 1), LATER, (Crash, 2), (Crash, 3)];
    let starts = [
        (StartOnCopiedDisk, 2),
        (StartWithoutTail, 1),
        (StartOnCopiedDisk, 3),
    ];
    let scenario = [&power_cut[..], &starts, &[(Silence, 1)]].concat();
    let [(.., verdict), _] = fates_with(3, 2, true, &scenario);
    assert_eq!(
        verdict,
        Verdict::Excepted(Harm::LostAppends, Exception::ReturnOfDroppedMessages)
    );
}

#[test]
fn election_survives_a_change_during_its_wait_and_a_failover() {
    for change in [ChangeMinIsr, DisableElr] {
        let power_cut = [(Silence, 2), (Crash, 1), LATER, (Start, 1)];
        let scenario = [&power_cut[..], &[LATER, (change, 0), (Failover, 0)]].concat();
        for (ours, java, _) in fates(2, false, &scenario) {
            assert!(ours.has_leader && java.has_leader, "{change:?}");
            assert_eq!(ours.unproven, 0, "{change:?}");
        }
    }
}

/// Broker 2 has newer committed messages, but its election would make broker 1 delete the old ones.
#[test]
fn unclean_election_keeps_the_old_messages_of_the_choice() {
    let outage = [(Stop, 1), LATER, (Stop, 2), LATER, (Silence, 3), LATER];
    let scenario = [&outage[..], &[(Start, 1), (StartTrimmed, 2)]].concat();
    for (ours, java, verdict) in fates(3, true, &scenario) {
        assert_eq!((ours.kept, ours.rescuer), (java.kept, None));
        assert!(!matches!(verdict, Verdict::Worse(_)), "{verdict:?}");
    }
}

/// If broker 2 were fenced first, broker 1 would become the last leader, without its tail.
#[test]
fn crashed_broker_is_not_fenced_before_a_host_that_died_earlier() {
    let outage = [(LosePower, 1), (Crash, 2), (Stop, 3), LATER];
    let scenario = [&outage[..], &[(StartWithoutTail, 1)]].concat();
    for (ours, java, verdict) in fates(3, false, &scenario) {
        assert_eq!((ours.kept, ours.leaders), (java.kept, java.leaders));
        assert!(!matches!(verdict, Verdict::Worse(_)), "{verdict:?}");
    }
}

/// The host of broker 1 has booted again, but its old session has not expired yet.
#[test]
fn early_fencing_after_a_reboot_is_a_listed_exception() {
    let reboot = [(LosePower, 1), (StartWithoutTail, 1), (Failover, 0)];
    let scenario = [&reboot[..], &[(Silence, 2), LATER, (Silence, 1)]].concat();
    let [_, (.., verdict)] = fates_with(3, 2, false, &scenario);
    assert_eq!(
        verdict,
        Verdict::Excepted(Harm::LaterLeader, Exception::EarlierFencing)
    );
}

/// Broker 2 has the newest leader epoch, but none of its records.
#[test]
fn only_an_epoch_with_a_record_counts() {
    let scenario = [
        (Stop, 1),
        LATER,
        (Crash, 2),
        LATER,
        (Start, 1),
        (StartWithoutTail, 2),
    ];
    for (ours, ..) in fates(2, false, &scenario) {
        assert_eq!((ours.leaders, ours.kept & 0b11), (121, 0b11));
    }
}

#[test]
fn log_without_an_epoch_is_not_the_worst() {
    let scenario = [
        (Stop, 2),
        LATER,
        (Crash, 1),
        LATER,
        (Start, 2),
        (StartAfterRetention, 1),
    ];
    for (ours, ..) in fates(2, false, &scenario) {
        assert_eq!((ours.leaders, ours.dropped), (11, 0));
    }
}

/// Broker 1 is the first replica. As the choice, it would lead at the deadline without an answer.
#[test]
fn broker_that_starts_during_the_wait_does_not_become_the_choice() {
    let scenario = [
        (Stop, 1),
        LATER,
        (Stop, 2),
        LATER,
        (Silence, 3),
        LATER,
        (Start, 2),
        (StartMute, 1),
    ];
    for (ours, java, _) in fates(3, true, &scenario) {
        assert_eq!((ours.leaders, java.leaders), (1232, 1232));
    }
}

#[test]
fn dead_broker_delays_no_election() {
    let scenario = [
        (Stop, 3),
        (Stop, 2),
        LATER,
        (Crash, 1),
        LATER,
        (Start, 2),
        (Start, 1),
        LATER,
        (Failover, 0),
    ];
    for (ours, java, _) in fates(3, false, &scenario) {
        assert_eq!((ours.compared, ours.leaders), (0, java.leaders));
    }
}

#[test]
fn log_of_another_broker_or_without_its_start_is_no_evidence() {
    for other in [StartAtOtherAddress, StartTrimmed, StartWithoutEpochs] {
        let scenario = [
            (Stop, 2),
            LATER,
            (Crash, 1),
            LATER,
            (other, 2),
            (StartWithoutTail, 1),
        ];
        for (ours, java, _) in fates(2, false, &scenario) {
            assert_eq!(
                (ours.leaders, ours.erased()),
                (java.leaders, java.erased()),
                "{other:?}"
            );
        }
    }
}

#[test]
fn broker_that_never_answers_delays_an_election_by_at_most_its_minute() {
    for (other, choice) in [
        (StartMute, Start),
        (Start, StartMute),
        (StartMute, StartMute),
    ] {
        let scenario = [(Stop, 2), LATER, (Crash, 1), LATER, (other, 2), (choice, 1)];
        for (ours, java, _) in fates(2, false, &scenario) {
            assert_eq!((ours.leaders, ours.has_leader), (11, true));
            assert!((COMPARE_TICKS..=MINUTE_TICKS).contains(&(ours.outage - java.outage)));
        }
    }
}

#[test]
fn copied_disk_leads_without_a_key_and_an_empty_one_does_not() {
    for (start, leads) in [(StartOnCopiedDisk, true), (StartOnEmptyDisk, false)] {
        let scenario = [(Stop, 2), LATER, (Stop, 1), LATER, (Start, 2), (start, 1)];
        for (ours, ..) in fates(2, false, &scenario) {
            assert_eq!((ours.has_leader, ours.dropped), (leads, 0));
        }
    }
}

/// Under Java, the report of the new disk takes broker 3 out of the ISR, so broker 2 leads and is
/// copied. kraftd holds broker 3 as the last leader, and then broker 2 loses the only copy.
#[test]
fn loss_of_another_disk_during_a_hold_is_a_listed_exception() {
    let power_cut = [(Crash, 1), LATER, (Crash, 2), (Crash, 3)];
    let hold = [(StartOnEmptyDisk, 3), (Start, 2), LATER];
    let scenario = [&power_cut[..], &hold, &[(Stop, 2), (StartOnEmptyDisk, 2)]].concat();
    let [(.., verdict), _] = fates_with(3, 2, false, &scenario);
    assert_eq!(
        verdict,
        Verdict::Excepted(Harm::LostMessages, Exception::FailureDuringHold)
    );
}

/// Under Java, broker 2 has caught up before broker 1 dies again.
#[test]
fn second_failure_during_the_wait_is_a_listed_exception() {
    let scenario = [
        (Stop, 2),
        LATER,
        (Crash, 1),
        LATER,
        (StartMute, 2),
        (Start, 1),
        (Silence, 1),
    ];
    let verdict = Verdict::Excepted(Harm::NoLeader, Exception::FailureDuringWait);
    assert_eq!(fates(2, false, &scenario)[0].2, verdict);
}

/// A Java that fences sooner loses the same message. The wait for a proof by broker 1 costs time.
#[test]
fn earlier_fencing_and_a_wait_are_two_listed_exceptions() {
    let scenario = [
        (Crash, 1),
        LATER,
        (Crash, 2),
        (Crash, 3),
        (Start, 2),
        (Crash, 2),
        (StartWithoutTail, 3),
        (StartWithoutEpochs, 1),
    ];
    let [_, (ours, java, verdict)] = fates_with_early_fencing(2, &scenario);
    assert_eq!((ours.kept & 0b11, java.kept & 0b11), (0b01, 0b11));
    assert!(matches!(verdict, Verdict::Excepted(Harm::LostMessages, _)));
}

/// The empty broker 2 has led and taken a message. Either history now loses the other's messages.
#[test]
fn two_committed_histories_leave_the_choice_to_kafka() {
    let scenario = [
        (Stop, 1),
        (Stop, 2),
        LATER,
        (StartOnEmptyDisk, 2),
        LATER,
        (Stop, 2),
    ];
    for (ours, java, _) in fates(2, true, &scenario) {
        assert_eq!((ours.kept, ours.rescuer), (java.kept, None));
    }
}

/// Broker 2 has messages of `acks=1`, and is ready before the eligible broker 1.
#[test]
fn eligible_replica_that_returns_during_the_wait_needs_a_proof() {
    let scenario = [(Stop, 1), (Crash, 2), LATER, (StartSlowly, 1)];
    for (ours, java, _) in fates_with(2, 2, true, &scenario) {
        assert_eq!((ours.kept, ours.leaders), (java.kept, java.leaders));
    }
}

/// The hold on broker 2 ends when no replica has its old disk. Broker 1 then has all messages.
#[test]
fn empty_disk_waits_for_a_copied_one() {
    let scenario = [
        (Crash, 1),
        (Crash, 2),
        (StartOnEmptyDisk, 2),
        LATER,
        (StartOnCopiedDisk, 1),
    ];
    let [_, (ours, _, verdict)] = fates_with(2, 2, false, &scenario);
    assert!(
        ours.kept & 0b11 == 0b11 && !matches!(verdict, Verdict::Worse(_)),
        "{ours:?}"
    );
}

/// Without directory ids, the report of broker 2 tries an election too.
#[test]
fn replica_in_sync_needs_a_proof_also_when_it_reports_its_directory() {
    let variant = Variant {
        replicas: 3,
        min_isr: 1,
        has_elr: false,
        allows_unclean: true,
        has_directory_ids: false,
    };
    let scenario = [
        (Crash, 1),
        LATER,
        (Crash, 2),
        (Crash, 3),
        LATER,
        (StartOnEmptyDisk, 2),
        (Stop, 2),
    ];
    let judge = Judge::new();
    let verdict = judge.verdict(&Stage::new(variant, &judge.java), &steps(&scenario));
    assert!(!matches!(verdict, Verdict::Worse(_)), "{verdict:?}");
}

/// Kafka's choice hangs just before the wait. Under Java it has replaced the trimmed broker 3.
#[test]
fn choice_that_hangs_before_the_wait_is_a_listed_exception() {
    let power_cut = [(Crash, 1), LATER, (Crash, 2), (Crash, 3)];
    let starts = [
        (StartWithoutTail, 1),
        (Silence, 1),
        (StartTrimmed, 3),
        (StartWithoutTail, 2),
    ];
    let [(.., verdict), _] = fates_with(3, 2, true, &[power_cut, starts].concat());
    assert_eq!(
        verdict,
        Verdict::Excepted(Harm::LostMessages, Exception::FailureDuringWait)
    );
}

/// Java acknowledges nothing while the crashed broker 1 counts as in sync.
#[test]
fn unclean_election_loses_further_writes_only_with_the_key() {
    let scenario = [(Crash, 1), (Crash, 2), (Crash, 3), LATER, (Start, 1)];
    for (ours, java, _) in fates_with(3, 2, true, &scenario) {
        assert_eq!((ours.erased(), java.erased()), (0, 0));
    }
    for (ours, java, verdict) in fates_with_early_fencing(2, &scenario) {
        assert_eq!((ours.erased().count_ones(), java.erased()), (1, 0));
        assert!(matches!(verdict, Verdict::Excepted(..)), "{verdict:?}");
    }
}

/// Java elects broker 2, whose heartbeat comes first. Only broker 3 has the newest message.
#[test]
fn last_leader_that_returns_during_the_wait_is_a_listed_exception() {
    let power_cut = [(Crash, 1), LATER, (Crash, 2), (Crash, 3)];
    let starts = [
        (Start, 1),
        (Crash, 1),
        (StartTrimmed, 3),
        (StartWithoutTail, 2),
    ];
    let [_, (ours, java, verdict)] = fates_with_early_fencing(1, &[power_cut, starts].concat());
    assert_eq!((ours.leaders % 100, java.leaders % 10), (33, 2));
    assert!(matches!(verdict, Verdict::Excepted(..)), "{verdict:?}");
    // Without an early fencing, broker 3 becomes the last leader after its crash.
    let [_, (ours, java, verdict)] = fates(3, true, &[power_cut, starts].concat());
    assert_eq!((ours.leaders, java.leaders), (123, 122));
    assert_eq!(
        verdict,
        Verdict::Excepted(Harm::LostMessages, Exception::LastLeaderReturns)
    );
}

/// With an early fencing, Java loses these messages too, but it holds no new disk back.
#[test]
fn early_fencing_and_a_hold_are_two_listed_exceptions() {
    let scenario = [
        (Crash, 1),
        LATER,
        (Crash, 2),
        (Crash, 3),
        (StartOnEmptyDisk, 3),
        LATER,
        (StartOnCopiedDisk, 2),
        (Silence, 2),
        LATER,
        (StartOnCopiedDisk, 1),
    ];
    let judge = Judge::with(&[(CRASH_DETECTION, "true")]);
    let [_, (.., verdict)] = fates_by(&judge, 3, 1, false, &scenario);
    assert!(matches!(verdict, Verdict::Excepted(..)), "{verdict:?}");
}

/// Java acknowledges nothing while the crashed broker 2 counts as in sync.
#[test]
fn one_replica_acknowledges_alone_after_a_crash_only_with_the_key() {
    let crashes = [(Crash, 2), (Crash, 1), LATER];
    let scenario = [
        &crashes[..],
        &[(StartWithoutTail, 1), (StartWithoutTail, 2)],
    ]
    .concat();
    for (ours, java, verdict) in fates(2, false, &scenario) {
        assert_eq!(ours.erased(), java.erased());
        assert!(!matches!(verdict, Verdict::Worse(_)), "{verdict:?}");
    }

    let judge = Judge::with(&[(CRASH_DETECTION, "true")]);
    for (.., verdict) in fates_by(&judge, 2, 1, false, &scenario) {
        assert_eq!(
            verdict,
            Verdict::Excepted(Harm::LostExtraWrites, Exception::WritesAfterFencing)
        );
    }
}

/// The brokers 1 and 2 acknowledge a write after the crash of broker 3, and then lose power.
#[test]
fn write_that_both_remaining_replicas_lose_is_a_listed_exception() {
    let crashes = [(Crash, 3), (Crash, 2), (Crash, 1), LATER];
    let starts = [1, 2, 3].map(|broker| (StartWithoutTail, broker));
    for min_isr in [1, 2] {
        for (.., verdict) in fates_with(3, min_isr, false, &[&crashes[..], &starts].concat()) {
            let is_listed = matches!(verdict, Verdict::Excepted(Harm::LostExtraWrites, _));
            assert!(is_listed, "{min_isr}: {verdict:?}");
        }
    }
}

//! The proof and the judgement of `kraftd elect` on random histories of one partition. A whole
//! cluster needs many seeds for a log that compaction or retention has made look like a prefix;
//! here it takes a moment.

use kraftd_core::types::SplitMix;
use kraftd_core::types::damage::damage;
use kraftd_core::types::holes::find_veto;
use kraftd_core::types::log_end::LogEnd;
use kraftd_core::types::log_end::Questions;
use kraftd_core::types::proof::{Open, is_more_complete};
use kraftd_harness::true_log::TrueLog;

use crate::brokers::replica::{Message, Replica};
use crate::invariants::{Counts, elections_keep_messages, overrulings_proven};

const HISTORIES: usize = 3_000;
const VETOED: &str = "hole vetoes a proof";
const OUTDATED: &str = "elect finds an outdated log";

/// Leaders follow each other in any order, as with unclean elections.
fn history(rng: &mut SplitMix) -> [TrueLog; 3] {
    let mut replicas: [Replica; 3] = Default::default();
    let (mut next_id, is_compacted) = (0, rng.below(4) == 0);
    for leader_epoch in 0..1 + rng.below(4) as i32 {
        let leader = rng.below(3) as usize;
        for _ in 0..rng.below(4) {
            for _ in 0..1 + rng.below(2) {
                next_id += 1;
                replicas[leader].log.push(Message {
                    leader_epoch,
                    producer_id: next_id,
                });
            }
            if rng.below(2) == 0 {
                replicas[leader].high_watermark = replicas[leader].log.len();
            }
            if is_compacted {
                replicas[leader].wear.cleaned =
                    rng.below(replicas[leader].log.len() as u64) as usize;
            }
            if let Ok([follower, source]) =
                replicas.get_disjoint_mut([rng.below(3) as usize, leader])
            {
                follower.copy(source);
            }
            let at = rng.below(3) as usize;
            if rng.below(8) == 0 {
                let end = rng.below(replicas[at].log.len() as u64 + 1);
                replicas[at].truncate(end as usize);
                // A crash of the leader ends its epoch.
                if at == leader {
                    break;
                }
            } else if rng.below(2) == 0 {
                replicas[at].wear_out(rng, false, true);
            }
        }
    }
    for replica in &mut replicas {
        if rng.below(4) == 0 {
            let end = rng.below(replica.log.len() as u64 + 1);
            let start = rng.below(end + 1);
            replica.wear.missing.extend(start as usize..end as usize);
        }
    }
    replicas.map(|replica| TrueLog {
        is_compacted,
        is_unsearchable: rng.below(4) == 0,
        ..replica.truth()
    })
}

/// Answers the questions of `judge` until it has a result. `None` if a broker cannot answer.
fn settle<T>(
    logs: [&TrueLog; 2],
    judge: impl Fn(&LogEnd, &LogEnd) -> Result<T, Open>,
) -> Option<T> {
    let mut questions: [Option<Questions>; 2] = [None, None];
    for _ in 0..20 {
        let [rival, choice] = [0, 1].map(|at| logs[at].answer(questions[at].as_ref()).ok());
        let open = match judge(&rival?, &choice?) {
            Ok(result) => return Some(result),
            Err(open) => [open.rival, open.choice],
        };
        for (all, question) in questions.iter_mut().zip(open) {
            question
                .into_iter()
                .for_each(|new| all.get_or_insert_default().add(new));
        }
    }
    invariant!(false, "the questions about {logs:?} do not end");
    None
}

pub(crate) fn check(rng: &mut SplitMix, counts: &mut Counts) {
    for _ in 0..HISTORIES {
        let logs = history(rng);
        for (rival, choice) in [(0, 1), (1, 0), (0, 2), (2, 0), (1, 2), (2, 1)] {
            let (rival, choice) = (&logs[rival], &logs[choice]);
            let events = [
                check_proof(rival, choice, &logs),
                check_damage(rival, choice),
            ];
            for event in events.into_iter().flatten() {
                *counts.entry(event).or_default() += 1;
            }
        }
    }
}

/// What the controller concludes from two of the `logs`. Returns an event to count.
fn check_proof(rival: &TrueLog, choice: &TrueLog, logs: &[TrueLog]) -> Option<&'static str> {
    let proof_and_veto = |one: &LogEnd, other: &LogEnd| {
        let has_proof = is_more_complete(one, other)?;
        Ok((has_proof, has_proof && find_veto(one, other)?.is_some()))
    };
    let (has_proof, is_vetoed) = settle([rival, choice], proof_and_veto)?;
    if !has_proof {
        overrulings_proven::is_no_better(rival, choice);
        return None;
    }
    if !is_vetoed {
        elections_keep_messages::holds(rival, choice, logs);
        return Some(overrulings_proven::holds(rival, choice));
    }

    // `kraftd rehearse` checks a rescue record with the proof alone.
    invariant!(
        rival.replaces(choice),
        "{rival:?} has a false proof against {choice:?}"
    );
    invariant!(
        overrulings_proven::may_be_vetoed(rival, choice),
        "{rival:?} is intact, but vetoed for {choice:?}"
    );
    Some(VETOED)
}

/// What `kraftd elect` concludes from two logs. Returns an event to count.
fn check_damage(rival: &TrueLog, choice: &TrueLog) -> Option<&'static str> {
    let damage = settle([rival, choice], damage)?;
    let is_favoured = damage.as_ref().is_none_or(|damage| damage.seems_outdated);
    invariant!(
        !is_favoured || !overrulings_proven::has_evident_hole(rival, choice),
        "elect sees no hole in {rival:?} for {choice:?}"
    );

    let Some(damage) = damage else {
        // `kraftd elect` also takes an equal log.
        let mut longer = rival.clone();
        let last = rival.entries.last().or_else(|| choice.entries.last());
        longer.entries.extend(last);
        invariant!(
            last.is_none() || longer.replaces(choice),
            "elect sees no damage in {rival:?} for {choice:?}"
        );
        return None;
    };

    invariant!(
        damage.veto.is_none() || overrulings_proven::may_be_vetoed(rival, choice),
        "{rival:?} is intact, but elect vetoes it for {choice:?}"
    );
    if !damage.seems_outdated {
        return None;
    }
    invariant!(
        is_outdated(choice, rival),
        "elect takes {choice:?} for outdated beside {rival:?}"
    );
    Some(OUTDATED)
}

/// Whether only `newer` has committed messages after the logs diverge, as far as they show it.
fn is_outdated(log: &TrueLog, newer: &TrueLog) -> bool {
    let shared = newer.shared(log);
    let last_epoch = |log: &TrueLog| log.entries.last().map(|entry| entry.epoch);
    let has_committed = |log: &TrueLog| log.watermark > shared.max(log.start);
    let hides_parting = |log: &TrueLog| {
        log.start > shared || log.entries.get(shared).is_some_and(|entry| entry.is_unseen)
    };
    last_epoch(newer) >= last_epoch(log)
        && has_committed(newer)
        && (!has_committed(log) || hides_parting(newer) || hides_parting(log))
}

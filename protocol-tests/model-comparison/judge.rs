//! Compares the outcomes of a scenario. A worse one needs a cause: a rule of kraftd without which
//! the harm disappears, in the situation that `docs/protection-rules.md` lists for that rule.

use kraftd_core::controller::Settings;
use kraftd_core::keys::{COMPARE_MS, CRASH_DETECTION, PROTECTIONS, TRUSTED_DISKS};

use crate::controller::settings;
use crate::logs::Messages;
use crate::play::{Fate, Outcome, Stage};
use crate::scenario::{Action, Step};

/// An outage that is longer by more heartbeat intervals is noticeable.
const TOLERATED_TICKS: usize = 1;

/// The lines that turn one of kraftd's rules off each.
const RULES: [(&str, &str); 3] = [
    (TRUSTED_DISKS, "*"),
    (CRASH_DETECTION, "false"),
    (COMPARE_MS, "0"),
];

/// The worst comes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Harm {
    FloodedLog,
    LaterLeader,
    StoppedBroker,
    NoLeader,
    RevivedMessages,
    /// The other controller has not acknowledged them, so their producer would send them again.
    LostExtraWrites,
    /// Only producers with `acks=1` had an acknowledgement.
    LostAppends,
    LostMessages,
    // The invariants without an exception.
    UnprovenOverruling,
    OvertakenHost,
    ErasedByElection,
}

/// A row of the table of exceptions in `docs/protection-rules.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Exception {
    HeldDisk,
    EarlierFencing,
    Wait,
    LateHost,
    FailureDuringWait,
    WritesAfterFencing,
    FailureAfterRescue,
    ReturnOfDroppedMessages,
    MissedPurge,
    LastLeaderReturns,
    HiddenHole,
    FailureDuringHold,
}

impl Exception {
    pub(crate) const ALL: [Self; 12] = [
        Self::HeldDisk,
        Self::EarlierFencing,
        Self::Wait,
        Self::LateHost,
        Self::FailureDuringWait,
        Self::WritesAfterFencing,
        Self::FailureAfterRescue,
        Self::ReturnOfDroppedMessages,
        Self::MissedPurge,
        Self::LastLeaderReturns,
        Self::HiddenHole,
        Self::FailureDuringHold,
    ];

    pub(crate) const fn row(self) -> &'static str {
        match self {
            Self::HeldDisk => "| a replica that could lead returns on a new disk",
            Self::EarlierFencing => "| a second failure follows a crash",
            Self::WritesAfterFencing => "| two more failures follow a crash",
            Self::Wait => "| a broker that seems to be running does not respond to the comparison",
            Self::LateHost => "| a host that failed together with Kafka's candidate stays down",
            Self::FailureDuringWait => {
                "| a broker or the active controller fails during one of these waits"
            }
            Self::FailureAfterRescue => "| the more complete replica fails after its election",
            Self::ReturnOfDroppedMessages => "| Kafka's candidate fails after a rescue",
            Self::LastLeaderReturns => "| the last leader returns during one of these waits",
            Self::MissedPurge => "| DeleteRecords has reached neither Kafka's candidate nor",
            Self::HiddenHole => "| the elected replica has a hole that [no check]",
            Self::FailureDuringHold => "| another replica loses its data during that wait",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    Equal,
    /// Java does this harm, and kraftd none.
    Better(Harm),
    Excepted(Harm, Exception),
    Worse(Harm),
}

/// What the users of one controller have paid, whatever the other controller has done.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cost {
    /// Messages that were acknowledged with `acks=all`, and lost.
    pub erased: usize,
    /// Heartbeat intervals without a leader, in partitions that get one under both controllers.
    pub outage: usize,
    /// Scenarios in which it has lost an `acks=all` message that both controllers have
    /// acknowledged, and that the other has kept.
    pub scenarios_with_lost_messages: usize,
    /// Those of them without a rare action, such as a hole or segments that were deleted by hand.
    pub usual_scenarios_with_lost_messages: usize,
    /// Scenarios in which it has lost such a message with `acks=1`.
    pub scenarios_with_lost_appends: usize,
    /// Scenarios in which it has lost an `acks=all` message that the other has not acknowledged.
    pub scenarios_with_lost_extra_writes: usize,
}

impl Cost {
    fn of_scenario(steps: &[Step], own: &Outcome, other: &Outcome) -> Self {
        let mut cost = Self::default();
        for (own, other) in own.partitions.iter().zip(&other.partitions) {
            cost.erased += own.erased().count_ones() as usize;
            cost.outage += own.outage * usize::from(own.has_leader && other.has_leader);

            let lost_messages = own.lacks(other, own.acknowledged & other.acknowledged);
            let lost_appends = own.lacks(other, own.appended & other.appended);
            let lost_extra_writes = own.erased() & !other.acknowledged;
            cost.scenarios_with_lost_messages |= usize::from(lost_messages != 0);
            cost.scenarios_with_lost_appends |= usize::from(lost_appends != 0);
            cost.scenarios_with_lost_extra_writes |= usize::from(lost_extra_writes != 0);
        }

        if !steps.iter().any(|step| step.action.is_rare()) {
            cost.usual_scenarios_with_lost_messages = cost.scenarios_with_lost_messages;
        }
        cost
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Costs {
    pub kraftd: Cost,
    pub java: Cost,
}

impl Costs {
    pub(crate) fn add(&mut self, more: Self) {
        for (sum, more) in [(&mut self.kraftd, more.kraftd), (&mut self.java, more.java)] {
            sum.erased += more.erased;
            sum.outage += more.outage;
            sum.scenarios_with_lost_messages += more.scenarios_with_lost_messages;
            sum.usual_scenarios_with_lost_messages += more.usual_scenarios_with_lost_messages;
            sum.scenarios_with_lost_appends += more.scenarios_with_lost_appends;
            sum.scenarios_with_lost_extra_writes += more.scenarios_with_lost_extra_writes;
        }
    }
}

impl Fate {
    /// The messages that this controller has acknowledged and lost.
    pub(crate) const fn erased(&self) -> Messages {
        self.acknowledged & !self.kept & !(self.expired | self.purged)
    }

    /// Those of `messages` that only `other` has kept, although it need not have deleted them.
    const fn lacks(&self, other: &Self, messages: Messages) -> Messages {
        messages & other.kept & !self.kept & !(self.expired | self.purged)
    }

    /// The messages that both have acknowledged in some way, and that only `other` has kept.
    const fn lost(&self, other: &Self) -> Messages {
        let both = (self.acknowledged & other.acknowledged) | (self.appended & other.appended);
        self.lacks(other, both)
    }

    fn harm(&self, other: &Self) -> Option<Harm> {
        if self.lacks(other, self.acknowledged & other.acknowledged) != 0 {
            Some(Harm::LostMessages)
        } else if self.lost(other) != 0 {
            Some(Harm::LostAppends)
        } else if other.has_leader && !self.has_leader {
            Some(Harm::NoLeader)
        } else if self.has_leader && self.purged & other.purged & self.kept & !other.kept != 0 {
            Some(Harm::RevivedMessages)
        } else if self.erased() & !other.acknowledged != 0
            && self.erased().count_ones() > other.erased().count_ones()
        {
            Some(Harm::LostExtraWrites)
        } else {
            (other.has_leader && self.outage > other.outage + TOLERATED_TICKS)
                .then_some(Harm::LaterLeader)
        }
    }

    /// The listed situation in which a hold has done the harm. A hold costs a message only if the
    /// held copy had it and a later step destroyed that copy, or if a step destroyed the last copy
    /// during the hold.
    fn situation_of_hold(&self, java: &Self) -> Option<Exception> {
        let lost_elsewhere = self.lost(java) & !self.on_hold?;
        if self.is_held_in_vain {
            None
        } else if lost_elsewhere == 0 {
            Some(Exception::HeldDisk)
        } else if lost_elsewhere & !self.destroyed_during_hold == 0 {
            Some(Exception::FailureDuringHold)
        } else {
            None
        }
    }

    const fn without_waits(&self) -> Self {
        Self {
            outage: self.outage - self.compared,
            ..*self
        }
    }

    /// The time of a comparison and that of a needed hold have their own exceptions.
    fn is_as_good_as(&self, sooner: &Self) -> bool {
        match self.without_waits().harm(sooner) {
            Some(Harm::LaterLeader) => self.on_hold.is_some() && !self.is_held_in_vain,
            harm => harm.is_none(),
        }
    }

    /// The listed situation in which the comparison has done the harm.
    fn situation(&self, java: &Self) -> Option<Exception> {
        let lost = self.lost(java);
        if self.without_waits().harm(java).is_none() {
            Some(if self.awaited_host > 0 {
                Exception::LateHost
            } else {
                Exception::Wait
            })
        } else if self.rescuer.is_some() && lost != 0 && lost & !java.dropped == 0 {
            // A leader under Java has lacked these messages too, so only a later election has
            // brought them back.
            Some(Exception::ReturnOfDroppedMessages)
        } else if lost & self.in_holes != 0 && lost & !(self.in_holes | java.dropped) == 0 {
            Some(Exception::HiddenHole)
        } else if self.rescuer.is_some() && self.harm(java) == Some(Harm::RevivedMessages) {
            Some(Exception::MissedPurge)
        } else if self.is_interrupted {
            Some(Exception::FailureDuringWait)
        } else if self.compared > 0
            && self.rescuer.is_none()
            && lost != 0
            && lost & !self.trimmed_by_last_leader == 0
        {
            Some(Exception::LastLeaderReturns)
        } else {
            // The leader of another partition affects how long a broker needs to stop. So it can
            // decide whether a message returns that Java has dropped too.
            let is_side_effect =
                self.has_any_rescuer_failed && lost != 0 && lost & !java.dropped == 0;
            (self.has_rescuer_failed || is_side_effect).then_some(Exception::FailureAfterRescue)
        }
    }
}

pub(crate) struct Judge {
    pub kraftd: Settings,
    pub java: Settings,
    /// The index has a bit for each of [`RULES`] that is off.
    partial: Vec<Settings>,
}

/// One partition of a scenario.
struct Case<'a> {
    stage: &'a Stage,
    steps: &'a [Step],
    at: usize,
    java: &'a Fate,
}

impl Case<'_> {
    /// A change of the minimum ISR counts too, because it can let one replica acknowledge alone.
    fn failure_count(&self) -> usize {
        let is_failure =
            |step: &&Step| step.action.ends_broker() || step.action == Action::ChangeMinIsr;
        self.steps.iter().filter(is_failure).count()
    }
}

impl Judge {
    pub(crate) fn new() -> Self {
        Self::with(&[])
    }

    /// kraftd's file has these lines.
    pub(crate) fn with(lines: &[(&str, &str)]) -> Self {
        let without = |off: usize| {
            let chosen = (0..RULES.len()).filter(|at| off >> at & 1 == 1);
            settings(&[lines, &Vec::from_iter(chosen.map(|at| RULES[at]))].concat())
        };
        Self {
            kraftd: settings(lines),
            java: settings(&[(PROTECTIONS, "false")]),
            partial: Vec::from_iter((0..1 << RULES.len()).map(without)),
        }
    }

    pub(crate) fn verdict(&self, stage: &Stage, steps: &[Step]) -> Verdict {
        self.weigh(stage, steps, &mut Costs::default())
    }

    /// A scenario is worse if one partition is worse in one respect.
    pub(crate) fn weigh(&self, stage: &Stage, steps: &[Step], costs: &mut Costs) -> Verdict {
        let (ours, java) = (
            stage.play(&self.kraftd, steps),
            stage.play(&self.java, steps),
        );
        costs.add(Costs {
            kraftd: Cost::of_scenario(steps, &ours, &java),
            java: Cost::of_scenario(steps, &java, &ours),
        });

        let pairs = ours.partitions.iter().zip(&java.partitions).enumerate();
        let of_partitions = pairs.map(|(at, (ours, java))| match ours.harm(java) {
            _ if ours.erased_by_election != 0 => Verdict::Worse(Harm::ErasedByElection),
            _ if ours.unproven > 0 => Verdict::Worse(Harm::UnprovenOverruling),
            None => java.harm(ours).map_or(Verdict::Equal, Verdict::Better),
            Some(harm) => {
                let case = Case {
                    stage,
                    steps,
                    at,
                    java,
                };
                let cause = self.cause(&case, 0, ours);
                cause.map_or(Verdict::Worse(harm), |cause| Verdict::Excepted(harm, cause))
            }
        });
        let of_brokers = [
            (ours.running_brokers < java.running_brokers).then_some(Harm::StoppedBroker),
            (ours.logged_lines > java.logged_lines).then_some(Harm::FloodedLog),
            ours.has_overtaken_host.then_some(Harm::OvertakenHost),
        ];
        let of_brokers = of_brokers.into_iter().flatten().map(Verdict::Worse);
        of_partitions
            .chain(of_brokers)
            .fold(Verdict::Equal, Verdict::max)
    }

    /// `ours` is the fate with the rules that are not `off`. If two rules do a harm each, the first
    /// one must be in its situation, and the second one must explain the rest.
    fn cause(&self, case: &Case<'_>, off: usize, ours: &Fate) -> Option<Exception> {
        let mut changes = Vec::new();
        let has_exemptions = !self.kraftd.static_configs.contains_key(CRASH_DETECTION);
        let keeps_sessions = has_exemptions && case.stage.variant.allows_unclean;
        // By default, the writes after an early fencing survive one more failure.
        let may_lose_writes = !has_exemptions || case.failure_count() > 2;
        for (bit, (rule, _)) in RULES
            .into_iter()
            .enumerate()
            .filter(|(bit, _)| off >> bit & 1 == 0)
        {
            let off = off | 1 << bit;
            let without = case.stage.play(&self.partial[off], case.steps).partitions[case.at];
            let situation = || match rule {
                TRUSTED_DISKS => ours.situation_of_hold(case.java),
                CRASH_DETECTION if keeps_sessions => None,
                CRASH_DETECTION if !self.is_due_to_timing(case, ours) => None,
                CRASH_DETECTION => match ours.harm(case.java) {
                    Some(Harm::LostExtraWrites) => {
                        may_lose_writes.then_some(Exception::WritesAfterFencing)
                    }
                    _ => Some(Exception::EarlierFencing),
                },
                _ => ours
                    .situation(case.java)
                    .or_else(|| ours.situation(&without)),
            };
            let Some(exception) = (without != *ours).then(situation).flatten() else {
                continue;
            };
            match without.harm(case.java) {
                None => return Some(exception),
                Some(_) => changes.push((off, without)),
            }
        }
        changes
            .iter()
            .find_map(|(off, without)| self.cause(case, *off, without))
    }

    /// Whether Java does no better if it fences in the same order as before, but without waiting:
    /// at some of the crashes, or of the failovers.
    fn is_due_to_timing(
        &self,
        Case {
            stage, steps, at, ..
        }: &Case<'_>,
        ours: &Fate,
    ) -> bool {
        let can_notice = |at: &usize| matches!(steps[*at].action, Action::Crash | Action::Failover);
        let chances: u32 = (0..steps.len()).filter(can_notice).map(|at| 1 << at).sum();
        // Once a host has booted again, its port refuses connections as after a crash.
        let is_crash = |step: &Step| matches!(step.action, Action::Crash | Action::LosePower);
        let has_crash = steps.iter().any(is_crash);
        (1..=chances)
            .filter(|it| has_crash && it & !chances == 0)
            .any(|noticed| {
                let sooner = stage.play_sooner(&self.java, steps, noticed).partitions[*at];
                ours.is_as_good_as(&sooner)
            })
    }
}

/// Each excused fate gets one planted loss, which its exception must not hide.
#[test]
fn exceptions_hide_no_further_loss() {
    let java = Fate {
        acknowledged: 0b11,
        kept: 0b11,
        has_leader: true,
        ..Fate::default()
    };
    let delayed = Fate {
        outage: 9,
        on_hold: Some(0),
        ..java
    };
    assert!(delayed.is_as_good_as(&java));
    assert!(
        !Fate {
            kept: 0b10,
            ..delayed
        }
        .is_as_good_as(&java)
    );
    assert!(
        !Fate {
            acknowledged: 0b111,
            ..delayed
        }
        .is_as_good_as(&java)
    );
    assert!(
        !Fate {
            is_held_in_vain: true,
            ..delayed
        }
        .is_as_good_as(&java)
    );
    let trimmed = Fate {
        kept: 0b10,
        trimmed_by_last_leader: 0b01,
        compared: 1,
        outage: 1,
        ..java
    };
    assert_eq!(trimmed.situation(&java), Some(Exception::LastLeaderReturns));
    assert_eq!(Fate { kept: 0, ..trimmed }.situation(&java), None);

    let holed = Fate {
        kept: 0b10,
        in_holes: 0b01,
        ..java
    };
    assert_eq!(holed.situation(&java), Some(Exception::HiddenHole));
    assert_eq!(Fate { kept: 0, ..holed }.situation(&java), None);

    let rescued = Fate {
        kept: 0b10,
        rescuer: Some(1),
        ..java
    };
    let dropping = Fate {
        dropped: 0b01,
        ..java
    };
    let situation = rescued.situation(&dropping);
    assert_eq!(situation, Some(Exception::ReturnOfDroppedMessages));
    assert_eq!(Fate { kept: 0, ..rescued }.situation(&dropping), None);

    let destroyed = Fate {
        kept: 0b10,
        destroyed_during_hold: 0b01,
        ..delayed
    };
    let situation = destroyed.situation_of_hold(&java);
    assert_eq!(situation, Some(Exception::FailureDuringHold));
    let emptied = Fate {
        kept: 0,
        ..destroyed
    };
    assert_eq!(emptied.situation_of_hold(&java), None);

    let beside_rescue = Fate {
        kept: 0b10,
        has_any_rescuer_failed: true,
        ..java
    };
    assert_eq!(beside_rescue.situation(&java), None);
}

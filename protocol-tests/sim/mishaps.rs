//! The scenarios of `world/mishaps.rs`.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mishap {
    ZeroPageInJavaLog,
    ZeroPageAfterStart,
    GrownQuorum,
    RestoreInPlace,
    ClockAhead,
    ClockAheadAmongFew,
    FailoverDuringGap,
    GapOfRemovedLeader,
}

impl Mishap {
    pub(crate) const ALL: [Self; 8] = [
        Self::ZeroPageInJavaLog,
        Self::ZeroPageAfterStart,
        Self::GrownQuorum,
        Self::RestoreInPlace,
        Self::ClockAhead,
        Self::ClockAheadAmongFew,
        Self::FailoverDuringGap,
        Self::GapOfRemovedLeader,
    ];

    /// One of 50 seeds after the fixed ones runs one of these.
    pub(crate) fn of_seed(seed: u64) -> Option<Self> {
        let mishap = Self::ALL[(seed / 50 % Self::ALL.len() as u64) as usize];
        (seed > 2_000 && seed % 50 == 49).then_some(mishap)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::ZeroPageInJavaLog => "a page of zeros in a log of Java is a loss",
            Self::ZeroPageAfterStart => "a page of zeros in a log that a start found is a loss",
            Self::GrownQuorum => "the first voter of a grown quorum recovers from the others",
            Self::RestoreInPlace => "the leader shows a follower that it was restored in place",
            Self::ClockAhead => "one wrong clock of three does not move a jump",
            Self::ClockAheadAmongFew => "the log limits the jump of a wrong clock",
            Self::FailoverDuringGap => "the next leader ends a gap",
            Self::GapOfRemovedLeader => "a removed leader begins its gap before it resigns",
        }
    }
}

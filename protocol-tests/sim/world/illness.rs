//! The lasting faults of each machine.

use kraftd_core::types::SplitMix;

use crate::chance::{pick, rate};

/// The duration of a sync that never ends.
pub(super) const HUNG: u64 = u64::MAX;

/// The condition of one machine. The default is healthy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Illness {
    /// The duration of each sync.
    pub sync_ms: u64,
    /// Added to each message from or to other controllers.
    pub delay_ms: u64,
    /// The limit for responses from or to other controllers; 0: none.
    pub bytes_per_s: u64,
    /// Other controllers cannot connect to it, but it can connect to them.
    pub is_firewalled: bool,
    /// What happens to each of its fetch responses that has records.
    pub response_fault: Option<ResponseFault>,
}

/// A fault that a follower notices only at the end of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResponseFault {
    /// The first batch does not match its checksum.
    Corrupt,
    /// The connection closes before the last byte.
    BrokenOff,
}

impl Illness {
    pub(super) fn of_disk(sync_ms: u64) -> Self {
        Self {
            sync_ms,
            ..Self::default()
        }
    }

    /// One symptom, sometimes two.
    pub(super) fn draw(rng: &mut SplitMix) -> Self {
        let mut illness = Self::default();
        for _ in 0..pick(rng, &[1, 1, 2]) {
            match rng.below(6) {
                0 | 1 => illness.sync_ms = HUNG,
                2 => illness.sync_ms = pick(rng, &[150, 450, 1_500, 3_000]),
                3 => illness.delay_ms = pick(rng, &[150, 300]),
                4 => illness.bytes_per_s = pick(rng, &[5_000, 20_000]),
                _ => illness.is_firewalled = true,
            }
        }
        illness
    }
}

pub(super) struct Sickness {
    pub rng: SplitMix,
    /// For each host, with the time at which it began.
    pub illnesses: Vec<(Illness, u64)>,
    /// The mean time between two changes among the random faults; 0: none.
    pub every_ms: u64,
}

impl Sickness {
    pub(super) fn new(seed: u64, nodes: usize) -> Self {
        let mut rng = SplitMix::new(!seed);
        Self {
            illnesses: vec![(Illness::default(), 0); nodes],
            every_ms: rate(&mut rng, 250, 1_500),
            rng,
        }
    }

    pub(super) fn of(&self, at: usize) -> Illness {
        self.illnesses[at].0
    }

    pub(super) fn since(&self, at: usize) -> u64 {
        self.illnesses[at].1
    }

    pub(super) fn delay_ms(&self, from: usize, to: usize) -> u64 {
        self.of(from).delay_ms.max(self.of(to).delay_ms)
    }
}

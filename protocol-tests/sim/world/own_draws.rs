//! Faults with a random generator of their own, which leaves the other choices of a seed alone.

use kraftd::types::SplitMix;

use crate::chance::{Chance, rate};
use crate::config::{Config, Kind};

/// See `file_faults.rs`.
pub(super) struct FileFaults {
    pub rng: SplitMix,
    /// The mean time between two of these faults; 0: none.
    pub every: u64,
    pub cuts_renames: bool,
}

impl FileFaults {
    pub(super) fn new(seed: u64, config: &Config) -> Self {
        let mut rng = SplitMix::new(seed ^ u64::from_be_bytes(*b"thefiles"));
        let often = match config.kind {
            Kind::Random if config.faults.damage > 0 => 600,
            Kind::Random if config.faults.power > 0 => 1_000,
            _ => 0,
        };
        Self {
            every: rate(&mut rng, often, 500),
            cuts_renames: Chance(600).hits(&mut rng) && often > 0,
            rng,
        }
    }
}

/// See `wall_clock.rs`.
pub(super) struct WallClock {
    pub rng: SplitMix,
    /// The only node whose clock may be wrong, if the run has one.
    pub wrong: Option<usize>,
    pub has_stepped: bool,
}

impl WallClock {
    /// Only kraftd reports its clock, so the random runs with this fault have no Java voter.
    pub(super) fn new(seed: u64, config: &Config) -> Self {
        let mut rng = SplitMix::new(seed ^ u64::from_be_bytes(*b"wallstep"));
        let mut setups = config.setups.iter();
        let is_possible = config.kind == Kind::Random
            && config.faults.damage > 0
            && config.faults.change == 0
            && config.voters >= 3
            && setups.all(|it| !it.is_java && it.wall_error_ms == 0);
        let at = rng.below(config.voters as u64) as usize;
        let wrong = (is_possible && Chance(700).hits(&mut rng)).then_some(at);
        Self {
            rng,
            wrong,
            has_stepped: false,
        }
    }
}

/// See `avoiders.rs`.
pub(super) fn avoiders(seed: u64, config: &Config) -> Vec<usize> {
    let mut rng = SplitMix::new(seed ^ u64::from_be_bytes(*b"avoiders"));
    let is_on = config.kind == Kind::Random && Chance(350).hits(&mut rng);
    let all = (0..config.setups.len()).filter(|at| is_on && !config.setups[*at].is_java);
    all.filter(|_| Chance(550).hits(&mut rng)).collect()
}

/// See `takeovers.rs`.
pub(super) fn preferrers(seed: u64, config: &Config) -> Vec<usize> {
    let mut rng = SplitMix::new(seed ^ u64::from_be_bytes(*b"preferit"));
    let is_on = config.kind == Kind::Random && Chance(250).hits(&mut rng);
    let avoiders = avoiders(seed, config);
    let all = (0..config.voters).filter(|at| is_on && !config.setups[*at].is_java);
    all.filter(|at| Chance(550).hits(&mut rng) && !avoiders.contains(at))
        .collect()
}

//! The wall clock of one voter steps by hours or years, in both directions.

use kraftd_core::types::{Epoch, Timestamp};

use super::{Event, Phase, World};
use crate::chance::pick;
use crate::invariants::epochs_last;

const HOUR_MS: i64 = 3_600_000;
pub(super) const YEAR_MS: i64 = 365 * 24 * HOUR_MS;

const ERRORS_MS: [i64; 8] = [
    0,
    -HOUR_MS,
    HOUR_MS,
    -YEAR_MS,
    YEAR_MS,
    -50 * YEAR_MS,
    40 * YEAR_MS,
    80 * YEAR_MS,
];

/// The mean time between two steps.
const STEP_MS: u64 = 1_000;

impl World {
    pub(super) fn step_wall_clock(&mut self) {
        let Some(at) = self.wall_clock.wrong else {
            return;
        };
        if self.phase != Phase::Faults {
            return self.correct_wall_clock();
        }
        let error = pick(&mut self.wall_clock.rng, &ERRORS_MS);
        self.hosts[at].setup.wall_error_ms = error;
        self.wall_clock.has_stepped = true;
        self.count("wall clock stepped");
        self.log(at, format_args!("its wall clock is {error} ms ahead"));
        let after = 1 + self.wall_clock.rng.below(2 * STEP_MS);
        self.at(after, Event::WallStep);
    }

    fn correct_wall_clock(&mut self) {
        if let Some(at) = self.wall_clock.wrong.take() {
            self.hosts[at].setup.wall_error_ms = 0;
        }
    }

    /// With an option, two of three voters can go on. Two clocks cannot show which one is right,
    /// so the operator checks them first.
    pub(super) fn check_clocks_before_options(&mut self) {
        if self.config.voters == 3 {
            self.correct_wall_clock();
        }
    }

    pub(super) fn check_jump(&self, at: usize, epoch: Epoch) {
        if self.wall_clock.wrong.is_some() && epoch > self.top_epoch {
            let now = Timestamp(self.wall_ms + self.now as i64);
            epochs_last::enters(at, (self.top_epoch, epoch), now, self.config.voters);
        }
    }
}

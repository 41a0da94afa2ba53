//! Random choices.

use kraftd_core::types::SplitMix;

/// A range, inclusive.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span(pub u64, pub u64);

impl Span {
    pub(crate) fn draw(self, rng: &mut SplitMix) -> u64 {
        self.0 + rng.below(self.1 - self.0 + 1)
    }
}

/// Probability in 1,000.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Chance(pub u64);

impl Chance {
    pub(crate) fn hits(self, rng: &mut SplitMix) -> bool {
        self.0 > 0 && rng.below(1_000) < self.0
    }
}

pub(crate) fn pick<T: Copy>(rng: &mut SplitMix, of: &[T]) -> T {
    of[rng.below(of.len() as u64) as usize]
}

/// `None` if there is nothing to choose from.
pub(crate) fn any<T>(rng: &mut SplitMix, of: impl Iterator<Item = T>) -> Option<T> {
    let all: Vec<T> = of.collect();
    let at = rng.below(all.len() as u64) as usize;
    all.into_iter().nth(at)
}

/// A mean time between events, or 0 for none. `often`: the probability that they occur at all.
pub(crate) fn rate(rng: &mut SplitMix, often: u64, mean: u64) -> u64 {
    match Chance(often).hits(rng) {
        true => mean / 2 + rng.below(mean * 2),
        false => 0,
    }
}

//! When the brokers were fenced and unfenced, as far as the active controller can know it.

use kraftd_core::image::{Image, Partition};

/// Two sessions, and one more interval because both fencings are rounded to intervals.
const TOGETHER_TICKS: usize = 10;
pub(crate) const MINUTE_TICKS: usize = 30;

#[derive(Clone, Copy, Default)]
struct Fencing {
    is_fenced: bool,
    fenced_at: usize,
    unfenced_at: Option<usize>,
}

#[derive(Default)]
pub(crate) struct Fencings([Fencing; 3]);

impl Fencings {
    pub(crate) fn follow(&mut self, image: &Image, tick: usize) {
        for (fencing, broker) in self.0.iter_mut().zip(image.brokers().values()) {
            match (fencing.is_fenced, broker.fenced) {
                (false, true) => fencing.fenced_at = tick,
                (true, false) => fencing.unfenced_at = Some(tick),
                _ => {}
            }
            fencing.is_fenced = broker.fenced;
        }
    }

    /// A new controller knows no earlier time.
    pub(crate) fn fail_over(&mut self, tick: usize) {
        for fencing in &mut self.0 {
            fencing.fenced_at = tick;
            fencing.unfenced_at = Some(tick);
        }
    }

    /// Whether a replica was unfenced in the last minute, and another one that has failed together
    /// with it is still fenced.
    pub(crate) fn has_late_host(&self, partition: Partition<'_>, tick: usize) -> bool {
        let replicas = partition
            .replicas()
            .iter()
            .map(|id| self.0[*id as usize - 1]);
        let mut returned = replicas.clone().filter(|replica| {
            !replica.is_fenced
                && replica
                    .unfenced_at
                    .is_some_and(|at| tick <= at + MINUTE_TICKS)
        });
        returned.any(|first| {
            let mut absent = replicas.clone().filter(|replica| replica.is_fenced);
            absent.any(|late| late.fenced_at.abs_diff(first.fenced_at) <= TOGETHER_TICKS)
        })
    }
}

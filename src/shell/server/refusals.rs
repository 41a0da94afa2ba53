//! The record of refused clients, for the whole process. Strangers fill it, so its size is fixed,
//! and each stage has its own share: failed logins cannot displace a refused broker.

use std::cmp::Reverse;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kraftd_core::types::report::{Attempt, Refusal, Stage};
use kraftd_core::types::{NodeId, OneLine, Timestamp};
use tokio::time::Instant;

/// For each stage.
const SERIES_MAX: usize = 64;
const REPORTED_MAX: usize = 4;
const NAME_BYTES_MAX: usize = 120;
const REASON_BYTES_MAX: usize = 400;
/// A Java broker can exit after its first refusal, so one attempt of a node is enough.
const REPEATS_MIN: u64 = 3;
/// A broker tries again within half of its session.
const PAUSE: Duration = Duration::from_secs(10);
/// An operator often looks only after the client has given up.
const KEPT: Duration = Duration::from_secs(600);

pub fn refusals() -> MutexGuard<'static, Refusals> {
    static ALL: LazyLock<Mutex<Refusals>> = LazyLock::new(Mutex::default);
    ALL.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Default)]
pub struct Refusals([Share; Stage::ALL.len()]);

#[derive(Default)]
struct Share {
    series: Vec<Series>,
    /// The sum of the displaced series.
    rest: Option<Series>,
}

#[derive(Clone)]
struct Series {
    attempt: Attempt,
    count: u64,
    first: Instant,
    last: Instant,
    /// Such refusals are normal for this long.
    grace: Duration,
}

impl Series {
    fn is_past_grace(&self) -> bool {
        self.last - self.first >= self.grace
    }

    fn is_kept(&self, now: Instant) -> bool {
        // An application can pause for minutes between two requests.
        let lasts = self.is_past_grace() || self.attempt.stage == Stage::Request;
        now - self.last <= if lasts { KEPT } else { PAUSE }
    }

    fn is_notable(&self) -> bool {
        self.is_past_grace() && (self.count >= REPEATS_MIN || self.attempt.node.is_some())
    }

    fn weight(&self, now: Instant) -> impl Ord + use<> {
        (now - self.last <= PAUSE, self.count, self.last)
    }

    fn add_to(mut self, rest: &mut Option<Self>) {
        if !self.is_past_grace() {
            return;
        }
        if let Some(old) = rest.take() {
            self.count += old.count;
            (self.first, self.last) = (self.first.min(old.first), self.last.max(old.last));
        }
        *rest = Some(self);
    }
}

impl Share {
    fn expire(&mut self, now: Instant) {
        self.series.retain(|it| it.is_kept(now));
        self.rest.take_if(|it| !it.is_kept(now));
    }
}

/// One short line, whatever the client has sent.
fn shorten(text: &str, bytes_max: usize) -> String {
    let line = OneLine(&text[..text.ceil_char_boundary(bytes_max + 1)]).to_string();
    match line.len() > bytes_max {
        true => format!("{}...", &line[..line.floor_char_boundary(bytes_max)]),
        false => line,
    }
}

impl Refusals {
    /// Returns true if the attempt begins a series and displaces none. That limits log lines.
    pub(super) fn add(&mut self, mut attempt: Attempt, grace: Duration, now: Instant) -> bool {
        attempt.principal = shorten(&attempt.principal, NAME_BYTES_MAX);
        attempt.reason = shorten(&attempt.reason, REASON_BYTES_MAX);
        let share = &mut self.0[attempt.stage as usize];
        share.expire(now);
        let all = &mut share.series;
        if let Some(known) = all.iter_mut().find(|it| it.attempt == attempt) {
            (known.count, known.last) = (known.count + 1, now);
            return false;
        }
        let is_full = all.len() == SERIES_MAX;
        if is_full && let Some(at) = (0..SERIES_MAX).min_by_key(|at| all[*at].weight(now)) {
            all.swap_remove(at).add_to(&mut share.rest);
        }
        all.push(Series {
            attempt,
            count: 1,
            first: now,
            last: now,
            grace,
        });
        !is_full
    }

    /// The node has registered, so its mistake is mended.
    pub(super) fn forget(&mut self, node: NodeId) {
        for share in &mut self.0 {
            share.series.retain(|it| it.attempt.node != Some(node));
        }
    }

    /// `wall` is the time of day at `now`.
    pub fn report(&mut self, own: NodeId, now: Instant, wall: Timestamp) -> Vec<Refusal> {
        let time = |at| Timestamp(wall.0 - now.duration_since(at).as_millis() as i64);
        let refusal = |it: &Series, is_rest| Refusal {
            controller: own,
            attempt: it.attempt.clone(),
            count: it.count,
            first: time(it.first),
            last: time(it.last),
            goes_on: it.count >= REPEATS_MIN && now - it.last <= PAUSE,
            is_rest,
        };
        let mut all = Vec::new();
        for share in &mut self.0 {
            share.expire(now);
            share
                .series
                .sort_by_key(|it| Reverse((it.is_notable(), it.weight(now))));
            let mut rest = share.rest.clone();
            for (rank, it) in share.series.iter().enumerate() {
                match it.is_notable() && rank < REPORTED_MAX {
                    true => all.push(refusal(it, false)),
                    false => it.clone().add_to(&mut rest),
                }
            }
            all.extend(rest.filter(Series::is_notable).map(|it| refusal(&it, true)));
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn attempt(reason: impl ToString, node: Option<i32>) -> Attempt {
        let (reason, node) = (reason.to_string(), node.map(NodeId));
        Attempt {
            reason,
            node,
            ..Attempt::default()
        }
    }

    /// Of each series: the count, whether it goes on, and whether it is the rest.
    fn shown(all: &mut Refusals, now: Instant) -> Vec<(u64, bool, bool)> {
        let report = all.report(NodeId(1), now, Timestamp(0));
        report
            .iter()
            .map(|it| (it.count, it.goes_on, it.is_rest))
            .collect()
    }

    #[test]
    fn series_shows_from_the_third_attempt_until_it_is_old() {
        let (mut all, start) = (Refusals::default(), Instant::now());
        for is_first in [true, false, false] {
            assert_eq!(shown(&mut all, start), []);
            assert_eq!(all.add(attempt("a", None), Duration::ZERO, start), is_first);
        }
        assert_eq!(shown(&mut all, start + PAUSE), [(3, true, false)]);
        assert_eq!(shown(&mut all, start + KEPT), [(3, false, false)]);
        assert_eq!(shown(&mut all, start + KEPT + SECOND), []);
    }

    #[test]
    fn restarts_within_the_grace_time_do_not_add_up() {
        let (mut all, start) = (Refusals::default(), Instant::now());
        for second in [0, 4, 8, 30, 34, 38, 40] {
            assert_eq!(shown(&mut all, start + second * SECOND), []);
            all.add(attempt("a", Some(7)), 10 * SECOND, start + second * SECOND);
        }
        assert_eq!(shown(&mut all, start + 40 * SECOND), [(4, true, false)]);
        all.forget(NodeId(7));
        assert_eq!(shown(&mut all, start + 40 * SECOND), []);
    }

    #[test]
    fn flood_of_names_is_counted_and_hides_no_series() {
        let (mut all, now) = (Refusals::default(), Instant::now());
        let names = ["a"; 3].map(str::to_owned).into_iter();
        for name in names.chain((0..1_000).map(|it| format!("{it}{}", "\n日".repeat(500)))) {
            all.add(attempt(name, None), Duration::ZERO, now);
        }
        assert_eq!(
            shown(&mut all, now),
            [(3, true, false), (1_000, true, true)]
        );
        assert_eq!(all.0[0].series.len(), SERIES_MAX);
        for Series { attempt, .. } in &all.0[0].series {
            assert!(attempt.reason.len() <= REASON_BYTES_MAX + 3 && !attempt.reason.contains('\n'));
        }
    }
}

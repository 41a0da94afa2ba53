//! The refused connections and requests of the whole process. Any client can add entries, so the
//! size is fixed. Each [`Stage`] has its own share, so that failed authentications cannot displace
//! a refused broker registration.

use std::cmp::Reverse;
use std::sync::{LazyLock, Mutex, MutexGuard};
use std::time::Duration;

use kraftd_core::types::report::{Attempt, Refusal, Stage};
use kraftd_core::types::{NodeId, OneLine, Timestamp};
use tokio::time::Instant;

use crate::lock;

/// The most series that are kept for each stage. A series counts the repeats of one [`Attempt`].
const SERIES_MAX: usize = 64;
const REPORTED_SERIES_MAX: usize = 4;
const NAME_BYTES_MAX: usize = 120;
const REASON_BYTES_MAX: usize = 400;
/// A series is reported from this many refusals on. If it names a node, one is enough, because a
/// Java broker can exit after its first refusal.
const REPEATS_MIN: u64 = 3;
/// A series has stopped after this time without a refusal. A broker retries within half of its
/// session.
const PAUSE: Duration = Duration::from_secs(10);
/// How long a series is kept after its last refusal, if it has outlasted its grace period or is
/// about administrative requests. An operator often looks only after the client has given up.
const RETENTION: Duration = Duration::from_secs(600);

pub fn refusals() -> MutexGuard<'static, Refusals> {
    static ALL: LazyLock<Mutex<Refusals>> = LazyLock::new(Mutex::default);
    lock(&ALL)
}

#[derive(Default)]
pub struct Refusals([Share; Stage::ALL.len()]);

#[derive(Default)]
struct Share {
    series: Vec<Series>,
    /// The sum of the series that were displaced to make room for new ones.
    rest: Option<Series>,
}

#[derive(Clone)]
struct Series {
    attempt: Attempt,
    count: u64,
    first: Instant,
    last: Instant,
    /// How long refusals of this kind are normal, and so are not reported.
    grace: Duration,
}

impl Series {
    fn is_past_grace(&self) -> bool {
        self.last - self.first >= self.grace
    }

    fn is_kept(&self, now: Instant) -> bool {
        // An application can pause for minutes between two requests.
        let lasts = self.is_past_grace() || self.attempt.stage == Stage::Request;
        now - self.last <= if lasts { RETENTION } else { PAUSE }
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
        self.series.retain(|series| series.is_kept(now));
        self.rest.take_if(|rest| !rest.is_kept(now));
    }
}

/// Turns text from a client into one line, and cuts it after `bytes_max` bytes.
fn shorten(text: &str, bytes_max: usize) -> String {
    let line = OneLine(&text[..text.ceil_char_boundary(bytes_max + 1)]).to_string();
    if line.len() > bytes_max {
        format!("{}...", &line[..line.floor_char_boundary(bytes_max)])
    } else {
        line
    }
}

impl Refusals {
    /// Records a refusal. Returns true if it begins a new series and displaces none; callers log
    /// only then, which limits the log lines.
    pub(super) fn add(&mut self, mut attempt: Attempt, grace: Duration, now: Instant) -> bool {
        attempt.principal = shorten(&attempt.principal, NAME_BYTES_MAX);
        attempt.reason = shorten(&attempt.reason, REASON_BYTES_MAX);

        let share = &mut self.0[attempt.stage as usize];
        share.expire(now);
        let all = &mut share.series;
        if let Some(known) = all.iter_mut().find(|known| known.attempt == attempt) {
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

    /// Forgets the refusals of a node that has registered, because their cause is fixed.
    pub(super) fn forget(&mut self, node: NodeId) {
        for share in &mut self.0 {
            share
                .series
                .retain(|series| series.attempt.node != Some(node));
        }
    }

    /// Lists the notable series of refusals. `wall` is the wall-clock time at `now`.
    pub fn report(&mut self, own: NodeId, now: Instant, wall: Timestamp) -> Vec<Refusal> {
        let time = |at| Timestamp(wall.0 - now.duration_since(at).as_millis() as i64);
        let refusal = |series: &Series, is_rest| Refusal {
            controller: own,
            attempt: series.attempt.clone(),
            count: series.count,
            first: time(series.first),
            last: time(series.last),
            goes_on: series.count >= REPEATS_MIN && now - series.last <= PAUSE,
            is_rest,
        };

        let mut refusals = Vec::new();
        for share in &mut self.0 {
            share.expire(now);
            share
                .series
                .sort_by_key(|series| Reverse((series.is_notable(), series.weight(now))));

            let mut rest = share.rest.clone();
            for (rank, series) in share.series.iter().enumerate() {
                if series.is_notable() && rank < REPORTED_SERIES_MAX {
                    refusals.push(refusal(series, false));
                } else {
                    series.clone().add_to(&mut rest);
                }
            }
            refusals.extend(
                rest.filter(Series::is_notable)
                    .map(|series| refusal(&series, true)),
            );
        }
        refusals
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
        assert_eq!(shown(&mut all, start + RETENTION), [(3, false, false)]);
        assert_eq!(shown(&mut all, start + RETENTION + SECOND), []);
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

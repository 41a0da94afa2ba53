//! The limit of a wait. On a busy machine, a JVM or an unoptimised kraftd can need minutes, so the
//! wait goes on while one of them works.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The programs for which tests wait.
pub const SERVERS: [&str; 2] = ["java", "kraftd"];
/// A process works if it uses the processor for 5 % of a period. A tick has 10 ms.
const PERIOD: Duration = Duration::from_secs(5);
const TICKS_MIN: u64 = 25;
/// After so many times its limit a wait ends, even beside a process in an endless loop.
const LIMITS_MAX: u32 = 4;

/// The processor time of each process.
pub type Ticks = BTreeMap<u32, u64>;

#[expect(clippy::disallowed_methods, reason = "the one clock of the harness")]
pub fn now() -> Instant {
    Instant::now()
}

pub struct Timeout {
    start: Instant,
    limit: Duration,
    /// Without it, any server of this test program counts.
    pid: Option<u32>,
    /// The end of the current period after the limit, and the ticks at its start.
    period: Option<(Duration, Ticks)>,
}

impl Timeout {
    pub fn new(limit: Duration) -> Self {
        Self::with(None, limit)
    }

    pub fn with(pid: Option<u32>, limit: Duration) -> Self {
        Self {
            start: now(),
            limit,
            pid,
            period: None,
        }
    }

    pub fn waited(&self) -> Duration {
        self.start.elapsed()
    }

    pub fn lasts(&mut self) -> bool {
        let pid = self.pid;
        self.lasts_after(self.waited(), || children(&SERVERS, pid))
    }

    /// [`Self::lasts`] with a given time and a given source of ticks.
    pub fn lasts_after(&mut self, waited: Duration, read: impl FnOnce() -> Ticks) -> bool {
        if waited < self.period.as_ref().map_or(self.limit, |it| it.0) {
            return true;
        }
        let ticks = read();
        let works = |(pid, used): (&u32, &u64)| {
            let before = self.period.as_ref().and_then(|it| it.1.get(pid));
            before.is_none_or(|before| *used >= before + TICKS_MIN)
        };
        let lasts = waited < LIMITS_MAX * self.limit && ticks.iter().any(works);
        if lasts {
            self.period = Some((waited + PERIOD, ticks));
        }
        lasts
    }
}

/// The children of this process that run one of these programs. Only Linux shows them.
pub fn children(programs: &[&str], only: Option<u32>) -> Ticks {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let found = entries.filter_map(|entry| {
        let stat = std::fs::read_to_string(entry.path().join("stat")).ok()?;
        let split_at_name = |program| stat.split_once(&format!(" ({program}) "));
        let (pid, fields) = programs.iter().find_map(split_at_name)?;
        let field = |at| fields.split(' ').nth(at)?.parse::<u64>().ok();
        let (pid, parent, user, system) = (pid.parse().ok()?, field(1)?, field(11)?, field(12)?);
        let is_wanted = parent == u64::from(std::process::id()) && only.is_none_or(|it| it == pid);
        is_wanted.then_some((pid, user + system))
    });
    found.collect()
}

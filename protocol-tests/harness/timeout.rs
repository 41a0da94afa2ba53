//! The limit of a wait. On a busy machine, a JVM or an unoptimised kraftd can need minutes, so the
//! wait goes on while one of them works. `compat/` uses this file too.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The programs for which tests wait.
const SERVERS: [&str; 2] = ["java", "kraftd"];
/// A process works if it uses the processor for 5 % of a period. A tick has 10 ms.
const PERIOD: Duration = Duration::from_secs(5);
const TICKS_MIN: u64 = 25;
/// After so many times its limit a wait ends, even beside a process in an endless loop.
const LIMITS_MAX: u32 = 4;

/// The processor time of each process.
type Ticks = BTreeMap<u32, u64>;

#[expect(clippy::disallowed_methods, reason = "the one clock of the harness")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

pub(crate) struct Timeout {
    start: Instant,
    limit: Duration,
    /// Without it, any server of this test program counts.
    pid: Option<u32>,
    /// The end of the current period after the limit, and the ticks at its start.
    period: Option<(Duration, Ticks)>,
}

impl Timeout {
    pub(crate) fn new(limit: Duration) -> Self {
        Self::with(None, limit)
    }

    pub(crate) fn with(pid: Option<u32>, limit: Duration) -> Self {
        Self {
            start: now(),
            limit,
            pid,
            period: None,
        }
    }

    pub(crate) fn waited(&self) -> Duration {
        self.start.elapsed()
    }

    pub(crate) fn lasts(&mut self) -> bool {
        let pid = self.pid;
        self.lasts_after(self.waited(), || children(&SERVERS, pid))
    }

    fn lasts_after(&mut self, waited: Duration, read: impl FnOnce() -> Ticks) -> bool {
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
fn children(programs: &[&str], only: Option<u32>) -> Ticks {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_goes_on_while_a_server_works_but_not_for_ever() {
        let end = |ticks: fn(u64) -> Option<u64>| {
            let mut timeout = Timeout::new(Duration::from_secs(60));
            (0..1_000).find(|second| {
                let read = || Ticks::from_iter(ticks(*second).map(|it| (7, it)));
                !timeout.lasts_after(Duration::from_secs(*second), read)
            })
        };
        assert_eq!(end(|_| None), Some(60));
        assert_eq!(end(Some), Some(65));
        assert_eq!(end(|second| Some(10 * second.min(100))), Some(105));
        assert_eq!(end(|second| Some(100 * second)), Some(240));
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn ticks_of_a_working_child_grow() {
        let mut command = std::process::Command::new("sh");
        let mut child = command.args(["-c", "while :; do :; done"]).spawn().unwrap();
        let (pid, mut timeout) = (child.id(), Timeout::new(Duration::from_secs(90)));
        let has_worked = || children(&["kraftd", "sh"], Some(pid)).get(&pid) > Some(&1);
        while !has_worked() && timeout.lasts() {}
        let found = (has_worked(), children(&SERVERS, Some(pid)).len());
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(found, (true, 0));
    }
}

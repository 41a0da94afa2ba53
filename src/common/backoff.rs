//! How long a reader leaves a broker alone after a failed query.

use super::reason::Reason;

/// The first and the longest pause after a failure.
const FAILED_MS: [u64; 2] = [1_000, 30_000];
/// Like [`FAILED_MS`], after rejected credentials or a missing permission, which the broker logs
/// each time.
const REFUSED_MS: [u64; 2] = [60_000, 300_000];

/// A backoff that doubles with each failure in a row.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backoff {
    last_ms: u64,
}

impl Backoff {
    /// The pause after one more failure.
    pub fn next_ms(&mut self, is_refusal: bool) -> u64 {
        let [first, longest] = if is_refusal { REFUSED_MS } else { FAILED_MS };
        self.last_ms = (2 * self.last_ms).clamp(first, longest);
        self.last_ms
    }

    /// The time until the next query of a series, which works at intervals of `period_ms`.
    pub fn after_ms(&mut self, failure: Option<&Reason>, period_ms: u64) -> u64 {
        match failure {
            Some(why) => self.next_ms(why.is_refusal()),
            None => {
                self.last_ms = 0;
                period_ms
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::reason::Permission;
    use super::*;

    #[test]
    fn pause_doubles_up_to_its_limit_and_ends_with_an_answer() {
        let mut pause = Backoff::default();
        let mut series = |failure: Option<Reason>| {
            [(); 7].map(|()| pause.after_ms(failure.as_ref(), 5_000) / 1_000)
        };
        assert_eq!(series(Some(Reason::Unanswered)), [1, 2, 4, 8, 16, 30, 30]);
        assert_eq!(series(None), [5; 7]);
        let denial = Reason::Denied(Permission::DescribeCluster);
        assert_eq!(series(Some(denial)), [60, 120, 240, 300, 300, 300, 300]);
        assert_eq!(series(Some(Reason::Unanswered)), [30; 7]);
    }
}

//! The time at which this node replaces its token: `sasl.login.refresh.*`, computed as in Kafka.

use kraftd_core::types::Timestamp;

use kraftd_config::Scope;

/// The configs that decide when a token is refreshed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct RefreshPolicy {
    window_factor: f64,
    window_jitter: f64,
    min_period_ms: i64,
    buffer_ms: i64,
}

impl RefreshPolicy {
    pub(super) fn new(scope: &Scope) -> Self {
        let double = |key: &str| scope.double(&format!("sasl.login.refresh.{key}"));
        let seconds = |key: &str| scope.number(&format!("sasl.login.refresh.{key}.seconds"));
        Self {
            window_factor: double("window.factor").unwrap_or_default(),
            window_jitter: double("window.jitter").unwrap_or_default(),
            min_period_ms: seconds("min.period").unwrap_or_default() * 1000,
            buffer_ms: seconds("buffer").unwrap_or_default() * 1000,
        }
    }

    /// When to replace a token that is valid from `starts` to `expires`; `chance` is a random
    /// number from 0 to 1 that scales the jitter.
    pub(super) fn at(
        &self,
        starts: Timestamp,
        expires: Timestamp,
        now: Timestamp,
        chance: f64,
    ) -> Timestamp {
        let factor = self.window_factor + self.window_jitter * chance;
        let part = |from: Timestamp| {
            let whole = expires.0.saturating_sub(from.0);
            from.0.saturating_add((whole as f64 * factor) as i64)
        };
        // The remaining lifetime is too short for both the minimum period and the buffer.
        if now.0 + self.min_period_ms + self.buffer_ms > expires.0 {
            return Timestamp(part(now));
        }
        let latest = expires.0 - self.buffer_ms;
        Timestamp(part(starts).min(latest).max(now.0 + self.min_period_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_replaced_within_window_and_periods() {
        let refresh = RefreshPolicy {
            window_factor: 0.8,
            window_jitter: 0.05,
            min_period_ms: 60_000,
            buffer_ms: 300_000,
        };
        let hour = 3_600_000;
        for (case, starts, expires, now, chance, expected) in [
            ("factor", 0, hour, 0, 0.0, 2_880_000),
            ("factor and jitter", 0, hour, 0, 1.0, 3_060_000),
            ("buffer before the end", 0, 1_000_000, 0, 0.0, 700_000),
            (
                "at least the period from now",
                0,
                hour,
                2_900_000,
                0.0,
                2_960_000,
            ),
            ("short life", 0, 100_000, 0, 0.0, 80_000),
            ("rest of a long life", 0, hour, 3_500_000, 0.0, 3_580_000),
        ] {
            let [starts, expires, now] = [starts, expires, now].map(Timestamp);
            let at = refresh.at(starts, expires, now, chance);
            assert_eq!(at, Timestamp(expected), "{case}");
        }
    }
}

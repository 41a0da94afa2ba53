//! What brokers remove from the logs of a topic by themselves.

/// The keys of a broker that apply if the topic has no value of its own.
pub const BROKER_KEYS: [&str; 4] = [POLICY, RETENTION_MS, RETENTION_MINUTES, RETENTION_HOURS];
const POLICY: &str = "log.cleanup.policy";
const RETENTION_MS: &str = "log.retention.ms";
const RETENTION_MINUTES: &str = "log.retention.minutes";
const RETENTION_HOURS: &str = "log.retention.hours";

/// A `retention.ms` that never expires.
const FOREVER: i64 = -1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Policy {
    deletes: bool,
    compacts: bool,
}

impl Policy {
    fn of(list: &str) -> Self {
        let has = |word| list.split(',').any(|entry| entry.trim() == word);
        Self {
            deletes: has("delete"),
            compacts: has("compact"),
        }
    }
}

/// `cleanup.policy`, `retention.ms` and `remote.storage.enable`, as far as they are known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cleanup {
    policy: Option<Policy>,
    retention_ms: Option<i64>,
    is_tiered: bool,
}

impl Cleanup {
    /// Reads the configs that a topic sets. A search by time in a tiered topic can wait for the
    /// remote storage, so no message of such a topic counts as expired.
    pub fn of_topic<'a>(value: impl Fn(&str) -> Option<&'a str>) -> Self {
        let is_tiered = value("remote.storage.enable")
            .is_some_and(|text| text.trim().eq_ignore_ascii_case("true"));
        Self {
            policy: value("cleanup.policy").map(Policy::of),
            retention_ms: if is_tiered {
                Some(FOREVER)
            } else {
                value("retention.ms").map(|text| milliseconds(text, 1))
            },
            is_tiered,
        }
    }

    /// Reads a broker's values of [`BROKER_KEYS`].
    pub fn of_broker<'a>(value: impl Fn(&str) -> Option<&'a str>) -> Self {
        let units = [
            (RETENTION_MS, 1),
            (RETENTION_MINUTES, 60_000),
            (RETENTION_HOURS, 3_600_000),
        ];
        let mut units = units.into_iter();
        Self {
            policy: value(POLICY).map(Policy::of),
            retention_ms: units.find_map(|(key, unit)| Some(milliseconds(value(key)?, unit))),
            is_tiered: false,
        }
    }

    /// The settings of a topic, completed by those of a broker.
    #[must_use]
    pub fn or(self, defaults: Self) -> Self {
        Self {
            policy: self.policy.or(defaults.policy),
            retention_ms: self.retention_ms.or(defaults.retention_ms),
            is_tiered: self.is_tiered,
        }
    }

    #[must_use]
    pub fn may_compact(self) -> bool {
        self.policy.is_none_or(|policy| policy.compacts)
    }

    /// Whether the log is known to be compacted or tiered, so that intact replicas can differ in
    /// size. An unknown policy waives no check.
    #[must_use]
    pub fn has_uneven_sizes(self) -> bool {
        self.is_tiered || self.policy.is_some_and(|policy| policy.compacts)
    }

    /// The age at which a message surely expires.
    #[must_use]
    pub fn expiry_ms(self) -> Option<i64> {
        let deletes = self.policy.is_some_and(|policy| policy.deletes);
        self.retention_ms.filter(|ms| deletes && *ms >= 0)
    }
}

fn milliseconds(text: &str, unit: i64) -> i64 {
    let number = text.trim().parse::<i64>();
    number.map_or(FOREVER, |number| number.saturating_mul(unit))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(lines: &'static str) -> impl Fn(&str) -> Option<&'static str> {
        move |key| {
            let mut lines = lines.split(';');
            lines.find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
        }
    }

    #[test]
    fn sizes_differ_only_in_a_topic_that_is_known_as_compacted_or_tiered() {
        let usual = "log.cleanup.policy=delete";
        for (topic, broker, is_uneven) in [
            ("", usual, false),
            ("", "", false),
            ("cleanup.policy=compact,delete", usual, true),
            ("remote.storage.enable=true", usual, true),
        ] {
            let both = Cleanup::of_topic(values(topic)).or(Cleanup::of_broker(values(broker)));
            assert_eq!(both.has_uneven_sizes(), is_uneven, "{topic} {broker}");
        }
    }

    #[test]
    fn messages_expire_only_with_a_known_time_and_the_policy_delete() {
        let usual = "log.cleanup.policy=delete;log.retention.hours=1";
        let precise = "log.cleanup.policy=delete;log.retention.hours=1;log.retention.minutes=2";
        for (topic, broker, expiry_ms, may_compact) in [
            ("", usual, Some(3_600_000), false),
            ("", precise, Some(120_000), false),
            ("retention.ms= 5", usual, Some(5), false),
            ("retention.ms=-1", usual, None, false),
            ("retention.ms=soon", usual, None, false),
            ("retention.ms=5;cleanup.policy=compact", usual, None, true),
            ("retention.ms=5;cleanup.policy=", usual, None, false),
            (
                "cleanup.policy=compact, delete",
                usual,
                Some(3_600_000),
                true,
            ),
            (
                "retention.ms=5;remote.storage.enable=TRUE",
                usual,
                None,
                false,
            ),
            ("retention.ms=5", "", None, true),
        ] {
            let both = Cleanup::of_topic(values(topic)).or(Cleanup::of_broker(values(broker)));
            let found = (both.expiry_ms(), both.may_compact());
            assert_eq!(found, (expiry_ms, may_compact), "{topic}");
        }
    }
}

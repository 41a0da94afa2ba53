//! Checks of numbers, sockets and directories.

use std::path::Path;

use kraftd_core::keys::{self as keys, BLOCKS_ALL, Harm, Key, Value};

use super::finding::Severity::{self, Error, Note, Unsupported, Warning};
use super::listeners::{ListError, parse_csv_map};
use super::model::Role;
use super::overridden::{RETENTION_CONFIGS, ROLL_CONFIGS, ROLL_JITTER_CONFIGS};
use super::review::ConfigChecker;
use super::voters::is_host;

const PER_IP_CONFIG: &str = "max.connections.per.ip";
const OVERRIDES_CONFIG: &str = "max.connections.per.ip.overrides";
const METADATA_DIR: &str = "metadata.log.dir";

/// The directories that a reboot or a periodic cleanup empties.
const TEMPORARY_ROOTS: [&str; 3] = ["/tmp", "/var/tmp", "/dev/shm"];

impl ConfigChecker<'_> {
    pub(crate) fn check_limits(&mut self) {
        if self.has_role(Role::Controller) {
            self.check_minimums();
        }
        self.check_sockets();
        self.check_connections_per_ip();
        self.check_directories();
        self.check_temporary_directory();
        self.check_topic_defaults();
        self.check_broker_limits();
    }

    /// Reports numbers that are valid, but with which a controller hardly works.
    pub(crate) fn check_minimums(&mut self) {
        for key in keys::all() {
            let value = self.values.get(key.name);
            let problem = value.and_then(|value| below_minimum(key, value));
            if let Some((severity, rule, fix)) = problem {
                self.find(severity, key.name, rule, &fix);
            }
        }

        const REPLICAS: &str = "default.replication.factor";
        if self.values.number(REPLICAS) > i16::MAX.into() {
            let rule = "is not a valid replication factor";
            let fix = "lower it";
            self.find(Unsupported, REPLICAS, rule, fix);
        }

        let heartbeat = self.values.number("broker.heartbeat.interval.ms");
        let session = self.values.number("broker.session.timeout.ms");
        if heartbeat * 2 > session {
            let rule = format!(
                "{session} is less than twice broker.heartbeat.interval.ms ({heartbeat}), so one \
                 late heartbeat fences a broker"
            );
            self.warn("broker.session.timeout.ms", &rule, "raise it");
        }
    }

    fn check_sockets(&mut self) {
        let values = self.values;
        let queued = values.number("queued.max.request.bytes");
        let request = values.number("socket.request.max.bytes");
        if queued > 0 && queued < request {
            let rule = format!("must not be below socket.request.max.bytes, which is {request}");
            let fix = "raise it, or remove it";
            self.error("queued.max.request.bytes", &rule, fix);
        }

        const DELAY: &str = "connection.failed.authentication.delay.ms";
        let idle = values.number("connections.max.idle.ms");
        if idle >= 0 && values.number(DELAY) >= idle {
            let rule = format!("must be below connections.max.idle.ms, which is {idle}");
            let fix = "lower this config, or raise connections.max.idle.ms";
            self.error(DELAY, &rule, fix);
        }

        for key in ["socket.send.buffer.bytes", "socket.receive.buffer.bytes"] {
            if values.number(key) < -1 || values.number(key) == 0 {
                let rule = "must be above 0, or -1 for the system's default";
                self.error(key, rule, "correct it");
            }
        }
    }

    fn check_connections_per_ip(&mut self) {
        let max = self.values.number(PER_IP_CONFIG);
        match overrides(self.values.text(OVERRIDES_CONFIG).unwrap_or_default()) {
            Err(error) => self.refuse(
                OVERRIDES_CONFIG,
                &error,
                "write it as host:count,host:count",
            ),
            Ok(overrides) if blocks_all(u32::try_from(max).unwrap_or(0), &overrides) => {
                let fix = format!("raise it, or allow single addresses with {OVERRIDES_CONFIG}");
                self.error(PER_IP_CONFIG, BLOCKS_ALL, &fix);
            }
            Ok(_) => {}
        }
    }

    fn check_directories(&mut self) {
        const BYTES_MAX: usize = 4095;

        let values = self.values;
        if let Some(dir) = values.text(METADATA_DIR)
            && (dir.is_empty() || dir.len() > BYTES_MAX)
        {
            let rule = format!("must be 1 to {BYTES_MAX} bytes long");
            self.error(METADATA_DIR, &rule, "set it to a directory, or remove it");
        }
        for key in ["log.dirs", "log.dir"] {
            let dirs = values.list(key).unwrap_or_default();
            if dirs.iter().any(|dir| dir.len() > BYTES_MAX) {
                let rule = format!("has a path of more than {BYTES_MAX} bytes");
                self.error(key, &rule, "set it to an existing directory");
            }
        }

        if !values.is_set("log.dirs") && !values.is_set("log.dir") {
            let (rule, fix) = if values.is_set(METADATA_DIR) {
                (
                    "is not set, so kraftd starts only if the default /tmp/kafka-logs is formatted \
                     too, and the system may clear /tmp",
                    "set it to the value of metadata.log.dir",
                )
            } else {
                (
                    "is not set, so the metadata log is in /tmp/kafka-logs, which the system may \
                     clear",
                    "set it to a persistent directory",
                )
            };
            self.warn("log.dirs", rule, fix);
        }

        for key in [
            "internal.metadata.log.segment.bytes",
            "internal.metadata.max.batch.size.in.bytes",
        ] {
            if values.number_of(key).is_some_and(|bytes| bytes < 1) {
                self.error(key, "must be at least 1", "correct or remove it");
            }
        }
    }

    /// Reports a metadata log that the config puts where the system may delete it. This is only a
    /// note, because Kafka's example configs do so too.
    fn check_temporary_directory(&mut self) {
        let values = self.values;
        let first_of = |key| Some((key, values.list(key)?.first()?.as_str()));
        let own = values.text(METADATA_DIR).map(|dir| (METADATA_DIR, dir));
        let chosen = own.or_else(|| first_of("log.dirs"));
        let Some((key, dir)) = chosen.or_else(|| first_of("log.dir")) else {
            return;
        };

        // The default directory has a warning of its own.
        let is_temporary = |root: &&str| Path::new(dir).starts_with(root);
        if values.is_set(key)
            && let Some(root) = TEMPORARY_ROOTS.into_iter().find(is_temporary)
        {
            let rule = format!("puts the metadata log below {root}, which the system may clear");
            let fix = "use a persistent directory, unless this is a test";
            self.find(Note, key, &rule, fix);
        }
    }

    /// Checks the defaults for topics. Java checks them after the conversion of hours and minutes.
    fn check_topic_defaults(&mut self) {
        let values = self.values;
        if values.milliseconds(&ROLL_CONFIGS) < 1 {
            self.error("log.roll.ms", "must be at least 1", "correct it");
        }
        if values.milliseconds(&ROLL_JITTER_CONFIGS) < 0 {
            self.error("log.roll.jitter.ms", "must not be negative", "correct it");
        }

        if values.milliseconds(&RETENTION_CONFIGS) == 0 {
            let rule = "must not be 0, and neither must log.retention.minutes or \
                log.retention.hours; -1 means no limit";
            self.error("log.retention.ms", rule, "correct the one that is set");
        }
    }

    /// Warns of values that a Java broker rejects. They do no harm in a controller, but brokers and
    /// controllers often share their static config.
    fn check_broker_limits(&mut self) {
        let values = self.values;
        const WAIT: &str = "replica.fetch.wait.max.ms";
        let wait = values.number(WAIT);
        let above = |key: &str| wait > values.number(key);
        if above("replica.socket.timeout.ms") || above("replica.lag.time.max.ms") {
            let rule = "must not be above replica.socket.timeout.ms or replica.lag.time.max.ms";
            self.warn(WAIT, rule, "lower it, or a broker rejects this config");
        }

        const BUFFER: &str = "log.cleaner.dedupe.buffer.size";
        let threads = values.number("log.cleaner.threads");
        if threads == 0 || values.number(BUFFER) / threads <= 1 << 20 {
            let rule = "must be above 1 MiB for each of log.cleaner.threads";
            let fix = "raise it or lower log.cleaner.threads; otherwise a broker rejects this \
                config";
            self.warn(BUFFER, rule, fix);
        }
    }
}

/// Severity, rule and fix for a number below a minimum of its key. The fix names the highest
/// minimum, so that following it leads to no further finding.
pub(crate) fn below_minimum(key: &Key, value: &Value) -> Option<(Severity, &'static str, String)> {
    let Value::Number(number) = value else {
        return None;
    };
    let missed = key.missed_minimum(*number)?;
    let severity = match missed.harm {
        Harm::Invalid => Error,
        Harm::Unsupported => Unsupported,
        Harm::Risky | Harm::RiskyUnlessZero => Warning,
    };

    let least = key.advised.unwrap_or(missed).least;
    let default = key.default.unwrap_or_default();
    let fix = format!("set it to at least {least}, or remove it for the default {default}");
    Some((severity, missed.effect, fix))
}

/// Reads the connection limits of single hosts.
pub fn overrides(text: &str) -> Result<Vec<(String, u32)>, ListError> {
    let entries = parse_csv_map(text)?.into_iter();
    let limit = |(host, count): (String, String)| {
        if !is_host(&host) {
            return Err(ListError::InvalidHost { host });
        }
        match count.parse::<i32>() {
            // Java accepts a negative count and treats it like 0.
            Ok(limit) => Ok((host, u32::try_from(limit).unwrap_or(0))),
            Err(_) => Err(ListError::InvalidCount { host, count }),
        }
    };
    entries.map(limit).collect()
}

/// Whether no address can connect: at most `max` connections of each, except for `overrides`.
pub fn blocks_all(max: u32, overrides: &[(String, u32)]) -> bool {
    max == 0 && overrides.iter().all(|(_, own)| *own == 0)
}

#[cfg(test)]
mod tests {
    use super::super::tests::{load_lines, texts};
    use super::*;

    #[test]
    fn useless_numbers_are_reported_with_a_useful_one() {
        let required = keys::all().filter_map(|key| Some((key, key.required?, true)));
        let advised = keys::all().filter_map(|key| Some((key, key.advised?, false)));
        for (key, minimum, is_rejected) in required.chain(advised) {
            let least = key.advised.unwrap_or(minimum).least;
            let (key, rule) = (key.name, minimum.effect);
            let line = format!("{key}={}", minimum.least - 1);
            let found = load_lines(&[&line]);
            assert_eq!(found.is_err(), is_rejected, "{line}");
            let text = texts(&found.map_or_else(|all| all, |loaded| loaded.warnings));
            let expected = format!("{line}: {rule}; set it to at least {least}, or remove it");
            assert!(text.contains(&expected), "{text}");
            let loaded = load_lines(&[&format!("{key}={least}")]).unwrap();
            let warnings = texts(&loaded.warnings);
            assert!(!warnings.contains("set it to at least"), "{warnings}");
        }
    }

    #[test]
    fn zero_that_turns_a_function_off_has_no_warning() {
        let loaded = load_lines(&["metadata.max.idle.interval.ms=0"]).unwrap();
        assert!(!texts(&loaded.warnings).contains("idle"));
    }

    #[test]
    fn limits_that_block_all_addresses_are_refused() {
        for lines in [
            &["max.connections.per.ip=0"][..],
            &[
                "max.connections.per.ip=0",
                "max.connections.per.ip.overrides=10.0.0.1:0",
            ],
            &["listener.name.controller.max.connections=0"],
        ] {
            let text = texts(&load_lines(lines).unwrap_err());
            assert!(
                text.contains(&format!("{}: {BLOCKS_ALL}", lines[0])),
                "{text}"
            );
        }
        let one = "max.connections.per.ip.overrides=10.0.0.1:1";
        assert!(load_lines(&["max.connections.per.ip=0", one]).is_ok());
    }
}

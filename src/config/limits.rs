//! Checks of numbers, sockets and directories.

use super::finding::Severity::{self, Error, Unsupported, Warning};
use super::listeners::csv_map;
use super::model::Role;
use super::review::Review;
use super::voters::is_host;
use crate::types::config_keys as keys;
use crate::types::quote;

const PER_IP: &str = "max.connections.per.ip";
const OVERRIDES: &str = "max.connections.per.ip.overrides";
pub(super) const BLOCKS_ALL: &str = "blocks all connections";

/// Numbers that Java accepts although a controller hardly works with them: the key, the smallest
/// useful number, the severity below it, and what happens there. Of the rows of one key the first
/// that matches counts.
#[rustfmt::skip]
const USEFUL_FROM: [(&str, i64, Severity, &str); 16] = [
    ("broker.session.timeout.ms", 1, Unsupported, "fences every broker at once"),
    ("controller.quorum.election.timeout.ms", 1, Unsupported, "repeats elections without end"),
    // A vote is written to disk and travels to another machine and back.
    ("controller.quorum.election.timeout.ms", 50, Warning, "may repeat elections without end"),
    ("controller.quorum.fetch.timeout.ms", 1, Unsupported, "replaces every leader at once"),
    ("controller.quorum.fetch.timeout.ms", 50, Warning, "may replace leaders that work"),
    ("controller.quorum.request.timeout.ms", 1, Unsupported, "makes every request time out"),
    ("controller.quorum.retry.backoff.ms", 1, Warning, "repeats failed requests without a pause"),
    ("default.replication.factor", 1, Unsupported, "is not a valid replication factor"),
    ("max.connection.creation.rate", 1, Unsupported, BLOCKS_ALL),
    ("max.connections", 1, Unsupported, BLOCKS_ALL),
    ("metadata.log.max.record.bytes.between.snapshots", 4_096, Warning, "writes snapshots nonstop"),
    ("metadata.log.max.snapshot.interval.ms", 1_000, Warning, "writes snapshots nonstop"),
    ("metadata.log.segment.ms", 1, Error, "starts a new log segment on every write"),
    // All files of the log are open: by default 1,000 with files of ten minutes.
    ("metadata.log.segment.ms", 600_000, Warning, "may exceed the limit of open files"),
    ("metadata.max.idle.interval.ms", 100, Warning, "writes more than ten records a second"),
    // A broker's registration has 190 bytes or more.
    ("socket.request.max.bytes", 128, Unsupported, "is too small for requests of brokers"),
];

const ZERO_IS_OFF: [&str; 2] = [
    "metadata.log.max.snapshot.interval.ms",
    "metadata.max.idle.interval.ms",
];

impl Review<'_> {
    pub(super) fn limits(&mut self) {
        if self.has_role(Role::Controller) {
            self.useful_numbers();
        }
        self.sockets();
        self.connections_per_ip();
        self.directories();
        self.topic_defaults();
        self.broker_limits();
    }

    fn useful_numbers(&mut self) {
        let mut found = "";
        for (key, least, severity, rule) in USEFUL_FROM {
            let value = self.values.number(key);
            if key == found || value >= least || (value == 0 && ZERO_IS_OFF.contains(&key)) {
                continue;
            }
            found = key;
            let default = keys::find(key).and_then(|key| key.default);
            let default = default.unwrap_or_default();
            let fix = format!("set it to at least {least}, or remove it for the default {default}");
            self.find(severity, key, rule, &fix);
        }
        const REPLICAS: &str = "default.replication.factor";
        if self.values.number(REPLICAS) > i16::MAX.into() {
            self.find(
                Unsupported,
                REPLICAS,
                "is not a valid replication factor",
                "lower it",
            );
        }
        let heartbeat = self.values.number("broker.heartbeat.interval.ms");
        let session = self.values.number("broker.session.timeout.ms");
        if heartbeat * 2 > session {
            let rule = format!(
                "{session} is less than two broker.heartbeat.interval.ms of {heartbeat}, so one \
                 late heartbeat fences a broker"
            );
            self.warn("broker.session.timeout.ms", &rule, "raise it");
        }
    }

    fn sockets(&mut self) {
        let values = self.values;
        let queued = values.number("queued.max.request.bytes");
        let request = values.number("socket.request.max.bytes");
        if queued > 0 && queued < request {
            let rule = format!("must not be below socket.request.max.bytes, which is {request}");
            let fix = "raise it, or set it to -1 for no limit";
            self.error("queued.max.request.bytes", &rule, fix);
        }
        const DELAY: &str = "connection.failed.authentication.delay.ms";
        let idle = values.number("connections.max.idle.ms");
        if idle >= 0 && values.number(DELAY) >= idle {
            let rule = format!("must be below connections.max.idle.ms, which is {idle}");
            self.error(DELAY, &rule, "lower the delay, or raise the idle time");
        }
        for key in ["socket.send.buffer.bytes", "socket.receive.buffer.bytes"] {
            if values.number(key) < -1 || values.number(key) == 0 {
                let rule = "must be above 0, or -1 for the system's default";
                self.error(key, rule, "correct it");
            }
        }
    }

    fn connections_per_ip(&mut self) {
        let max = self.values.number(PER_IP);
        match overrides(self.values.text(OVERRIDES).unwrap_or_default()) {
            Err(rule) => self.error(OVERRIDES, &rule, "write it as host:count,host:count"),
            Ok(overrides) if blocks_all(u32::try_from(max).unwrap_or(0), &overrides) => {
                let fix = format!("raise it, or allow single addresses with {OVERRIDES}");
                self.error(PER_IP, BLOCKS_ALL, &fix);
            }
            Ok(_) => {}
        }
    }

    fn directories(&mut self) {
        const BYTES_MAX: usize = 4095;
        let values = self.values;
        const METADATA_DIR: &str = "metadata.log.dir";
        if let Some(dir) = values.text(METADATA_DIR)
            && (dir.is_empty() || dir.len() > BYTES_MAX)
        {
            let rule = format!("must have 1 to {BYTES_MAX} bytes");
            self.error(METADATA_DIR, &rule, "name a directory, or remove it");
        }
        for key in ["log.dirs", "log.dir"] {
            let dirs = values.list(key).unwrap_or_default();
            if dirs.iter().any(|dir| dir.len() > BYTES_MAX) {
                let rule = format!("has a path of more than {BYTES_MAX} bytes");
                self.error(key, &rule, "name a directory that exists");
            }
        }
        if !values.is_set("log.dirs") && !values.is_set("log.dir") {
            self.warn(
                "log.dirs",
                "is not set, so that data is in /tmp/kafka-logs, which the system may clear",
                "set it to a persistent directory",
            );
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

    /// Java checks these after the conversion of hours and minutes.
    fn topic_defaults(&mut self) {
        let values = self.values;
        if values.milliseconds(&["log.roll.ms", "log.roll.hours"]) < 1 {
            self.error("log.roll.ms", "must be at least 1", "correct it");
        }
        if values.milliseconds(&["log.roll.jitter.ms", "log.roll.jitter.hours"]) < 0 {
            self.error("log.roll.jitter.ms", "must not be negative", "correct it");
        }
        let retention = [
            "log.retention.ms",
            "log.retention.minutes",
            "log.retention.hours",
        ];
        if values.milliseconds(&retention) == 0 {
            let rule = "must not be 0, also in minutes and hours; -1 is no limit";
            self.error("log.retention.ms", rule, "correct the one that is set");
        }
    }

    /// Values that a Java broker rejects. They do no harm in a controller, and files are shared.
    fn broker_limits(&mut self) {
        let values = self.values;
        const WAIT: &str = "replica.fetch.wait.max.ms";
        let wait = values.number(WAIT);
        let above = |key: &str| wait > values.number(key);
        if above("replica.socket.timeout.ms") || above("replica.lag.time.max.ms") {
            let rule = "must not be above replica.socket.timeout.ms or replica.lag.time.max.ms";
            self.warn(WAIT, rule, "lower it for brokers");
        }
        const BUFFER: &str = "log.cleaner.dedupe.buffer.size";
        let threads = values.number("log.cleaner.threads");
        if threads == 0 || values.number(BUFFER) / threads <= 1 << 20 {
            let rule = "must be above 1 MiB for each of log.cleaner.threads";
            self.warn(BUFFER, rule, "raise it for brokers, or lower the threads");
        }
    }
}

/// Reads the connection limits of single hosts.
pub(crate) fn overrides(text: &str) -> Result<Vec<(String, u32)>, String> {
    let entries = csv_map(text)?.into_iter();
    let limit = |(host, count): (String, String)| {
        if !is_host(&host) {
            return Err(format!("has \"{}\", which is not a host", quote(&host)));
        }
        match count.parse::<i32>() {
            // Java accepts a negative count and treats it like 0.
            Ok(limit) => Ok((host, u32::try_from(limit).unwrap_or(0))),
            Err(_) => {
                let (host, count) = (quote(&host), quote(&count));
                Err(format!("has \"{count}\" for {host}, which is not a count"))
            }
        }
    };
    entries.map(limit).collect()
}

/// Whether no address can connect: at most `max` connections of each, except for `overrides`.
pub(crate) fn blocks_all(max: u32, overrides: &[(String, u32)]) -> bool {
    max == 0 && overrides.iter().all(|(_, own)| *own == 0)
}

#[cfg(test)]
mod tests {
    use super::super::tests::{load_lines, texts};
    use super::*;

    #[test]
    fn useless_numbers_are_reported_with_a_useful_one() {
        for (key, least, severity, rule) in USEFUL_FROM {
            let line = format!("{key}={}", least - 1);
            let found = load_lines(&[&line]);
            assert_eq!(found.is_err(), severity != Warning, "{line}");
            let text = texts(&found.map_or_else(|all| all, |loaded| loaded.warnings));
            let expected = format!("{line}: {rule}; set it to at least {least}, or remove it");
            assert!(text.contains(&expected), "{text}");
            let loaded = load_lines(&[&format!("{key}={least}")]).unwrap();
            assert!(!texts(&loaded.warnings).contains(rule), "{key}");
        }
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

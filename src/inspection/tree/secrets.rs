//! Masking of secrets in the metadata.
//!
//! As in Java, a configuration value is shown only if its key is known and not a password, because
//! the value of an unknown key may be a secret. All fields of SCRAM credentials and delegation
//! tokens are masked. The keys of groups and of client metrics subscriptions are known here, too
//! (Java's metadata shell masks them all, although DescribeConfigs shows them).

pub use kraftd_core::keys::is_secret as is_secret_config;

/// The replacement for a secret.
pub const REDACTED: &str = "[redacted]";

#[cfg(test)]
mod tests {
    use kraftd_core::image::configs;

    use super::*;

    #[test]
    fn passwords_and_values_of_unknown_keys_are_secret() {
        for (kind, key, secret) in [
            (configs::BROKER, "log.cleaner.threads", false),
            (configs::BROKER, "ssl.keystore.password", true),
            (configs::BROKER, "ssl.truststore.certificates", true),
            (configs::BROKER, "listener.name.a.ssl.key.password", true),
            (configs::BROKER, "my.plugin.url", true),
            (configs::TOPIC, "retention.ms", false),
            (configs::TOPIC, "log.retention.ms", true),
            (configs::GROUP, "consumer.session.timeout.ms", false),
            (configs::GROUP, "x", true),
            (configs::CLIENT_METRICS, "interval.ms", false),
            (configs::CLIENT_METRICS, "x", true),
            (99, "retention.ms", true),
        ] {
            assert_eq!(is_secret_config(kind, key), secret, "{kind} {key}");
        }
    }
}

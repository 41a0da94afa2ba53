//! A metric of Kafka as JMX has it: the name of an MBean, and its attributes.

use std::fmt;

use kraftd_core::types::statistics::{Rates, Series};

/// The percentiles of a histogram, as the digits after `0.`.
pub(super) const PERCENTILES: [(&str, f64); 6] = [
    ("50", 0.5),
    ("75", 0.75),
    ("95", 0.95),
    ("98", 0.98),
    ("99", 0.99),
    ("999", 0.999),
];

/// The name of an MBean, such as `kafka.controller:type=KafkaController,name=ActiveBrokerCount`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ObjectName {
    pub(super) domain: String,
    /// The key properties in the order of Kafka's registration, which the patterns of rules rely
    /// on.
    pub(super) properties: Vec<(String, String)>,
}

impl ObjectName {
    /// Reads `DOMAIN:KEY=VALUE,...`, and skips the parts without a `=`.
    pub(super) fn parse(text: &str) -> Self {
        let (domain, properties) = text.split_once(':').unwrap_or((text, ""));
        let pairs = properties
            .split(',')
            .filter_map(|pair| pair.split_once('='));
        Self {
            domain: domain.to_owned(),
            properties: pairs
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect(),
        }
    }

    pub(super) fn with(mut self, key: &str, value: impl ToString) -> Self {
        self.properties.push((key.to_owned(), value.to_string()));
        self
    }

    pub(super) fn property(&self, key: &str) -> Option<&str> {
        let found = self.properties.iter().find(|(known, _)| known == key);
        found.map(|(_, value)| value.as_str())
    }
}

/// One metric of Kafka.
pub(super) struct Metric<'a> {
    pub(super) mbean: ObjectName,
    pub(super) help: &'static str,
    pub(super) reading: Reading<'a>,
}

/// The kinds of Kafka's metrics.
pub(super) enum Reading<'a> {
    /// An MBean with the only attribute `Value`.
    Gauge(f64),
    /// One attribute of an MBean that several metrics share, such as `raft-metrics`.
    Attribute(&'static str, Value),
    /// `series` has this many units in a millisecond.
    Histogram {
        series: &'a Series,
        units_per_ms: f64,
    },
    Meter {
        count: u64,
        mean_rate: f64,
        rates: Rates,
    },
}

/// The value of an attribute.
#[derive(Clone, Debug)]
pub(super) enum Value {
    Number(f64),
    Text(String),
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => number.fmt(f),
            Self::Text(text) => text.fmt(f),
        }
    }
}

impl Reading<'_> {
    /// The names and values of the attributes that JMX would show.
    pub(super) fn attributes(&self) -> Vec<(String, Value)> {
        let number = |(name, value): (&str, f64)| (name.to_owned(), Value::Number(value));
        match *self {
            Self::Gauge(value) => vec![number(("Value", value))],
            Self::Attribute(name, ref value) => vec![(name.to_owned(), value.clone())],
            Self::Histogram {
                series,
                units_per_ms,
            } => {
                let summary = [
                    ("Count", series.count as f64),
                    ("Min", series.min() as f64 / units_per_ms),
                    ("Max", series.max() as f64 / units_per_ms),
                    ("Mean", series.average() / units_per_ms),
                    ("StdDev", series.standard_deviation() / units_per_ms),
                ];
                let percentiles = PERCENTILES.map(|(digits, share)| {
                    let ms = series.percentile(share) as f64 / units_per_ms;
                    (format!("{digits}thPercentile"), Value::Number(ms))
                });
                summary.map(number).into_iter().chain(percentiles).collect()
            }
            Self::Meter {
                count,
                mean_rate,
                rates,
            } => {
                let attributes = [
                    ("Count", count as f64),
                    ("MeanRate", mean_rate),
                    ("OneMinuteRate", rates.one_minute),
                    ("FiveMinuteRate", rates.five_minutes),
                    ("FifteenMinuteRate", rates.fifteen_minutes),
                ];
                attributes.map(number).into()
            }
        }
    }
}

//! Kafka's metrics under the names that the most common rules of JMX exporters give them. These
//! need no rule file.

use std::fmt::Display;

use super::mbean::{Metric, ObjectName, PERCENTILES, Reading, Value};
use super::text::Text;

pub(super) fn write(out: &mut Text, metrics: &[Metric<'_>]) {
    out.prefix = "";
    for metric in metrics {
        let name = metric_name(&metric.mbean);
        let owned_labels = labels(&metric.mbean);
        let labels = owned_labels.iter();
        let labels = Vec::from_iter(labels.map(|(key, value)| (&**key, value as &dyn Display)));

        match &metric.reading {
            Reading::Gauge(value) => out.metric(&name, metric.help).sample("", &labels, value),
            Reading::Attribute(attribute, value) => write_attribute(out, metric, attribute, value),
            Reading::Meter { count, .. } => {
                // As named by Strimzi's rules, by Confluent's rules and by Strimzi's reporter.
                let suffixes = ["_total", "persec", "persec_total"];
                let spellings = if labels.is_empty() { 3 } else { 1 };
                let stem = name.trim_end_matches("persec");
                for suffix in &suffixes[..spellings] {
                    let name = format!("{stem}{suffix}");
                    out.metric(&name, metric.help).sample("", &labels, count);
                }
            }
            Reading::Histogram {
                series,
                units_per_ms,
            } => {
                out.typed(&name, "summary", metric.help);
                let percentiles = PERCENTILES
                    .map(|(digits, share)| (format!("0.{digits}"), series.percentile(share)));
                let maximum = ("1".to_owned(), series.max());
                for (quantile, value) in percentiles.into_iter().chain([maximum]) {
                    let labels = [&labels[..], &[("quantile", &quantile)]].concat();
                    out.sample("", &labels, value as f64 / units_per_ms);
                }
                out.sample("_sum", &labels, series.sum as f64 / units_per_ms);
                out.sample("_count", &labels, series.count);
            }
        }
    }
}

/// The Prometheus name of an MBean: `kafka.log:type=Log,name=Size` gives `kafka_log_log_size`.
fn metric_name(mbean: &ObjectName) -> String {
    let words = [
        Some(&*mbean.domain),
        mbean.property("type"),
        mbean.property("name"),
    ];
    let words = Vec::from_iter(words.into_iter().flatten());
    words.join("_").replace('.', "_").to_lowercase()
}

fn labels(mbean: &ObjectName) -> Vec<(String, &str)> {
    let properties = mbean.properties.iter();
    let further = properties.filter(|(key, _)| key != "type" && key != "name");
    further
        .map(|(key, value)| (key.to_lowercase(), value.as_str()))
        .collect()
}

/// The attributes of Raft have two spellings: that of Strimzi's rules, and that of the JMX
/// exporter's example, which charts and Strimzi's reporter follow.
fn write_attribute(out: &mut Text, metric: &Metric<'_>, attribute: &str, value: &Value) {
    let group = metric_name(&metric.mbean);
    let attribute = attribute.replace('-', "_");
    let of_strimzi = format!("{}_{attribute}", group.replace('-', ""));
    let of_example = format!("{}_{attribute}", group.replace('-', "_"));

    match value {
        Value::Number(number) => {
            out.metric(&of_strimzi, metric.help).set(number);
            let of_example = of_example.trim_end_matches("_total");
            out.metric(of_example, metric.help).set(number);
        }
        Value::Text(role) if attribute == "current_state" => {
            out.metric(&of_strimzi, metric.help)
                .by("current_state", [(role, 1)]);
            out.metric(&of_example, metric.help)
                .by("state", [(role, 1)]);

            // Koperator's probes read the role from the first metric name with this prefix, or from
            // all such lines whose second word is 1.
            let with_role = format!("{of_example}_{}", role.replace('-', "_"));
            out.metric(&with_role, "Always 1; the name contains the quorum role")
                .set(1);

            // The first label is that of the JMX exporter, the second that of Strimzi's reporter.
            out.metric(&format!("{of_example}_info"), metric.help)
                .info(&[("state", role), ("current_state", role)]);
        }
        // Only a rule can turn another text into a series.
        Value::Text(_) => {}
    }
}

//! The metrics that Java's controller lacks, and those of the process.

use std::collections::BTreeMap;
use std::fs;
use std::sync::atomic::Ordering::Relaxed;

use kraftd_core::node::{Counters, Replica, Status};
use kraftd_core::types::SickReason;
use kraftd_core::types::format::age_ms;
use kraftd_diagnosis::{Condition, Severity, diagnose, health};
use kraftd_network::server::metrics::{BUCKETS, METRICS};
use rustix::process::{Resource, getrlimit};

use super::text::{Labels, Text};
use crate::inspection::http::facts::Facts;

/// The unit of times in `/proc` (`USER_HZ`).
const TICKS_PER_SECOND: f64 = 100.0;

pub(super) fn write(out: &mut Text, facts: &Facts) {
    out.prefix = "kraftd_";
    node(out, facts);
    findings(out, facts);
    voters(out, &facts.status);
    rehearsal(out, &facts.status);
    requests(out);
    out.prefix = "process_";
    out.metric("start_time_seconds", "Start time (Unix seconds)")
        .set(facts.status.started_at.0 / 1_000);
    process(out);
}

fn rehearsal(out: &mut Text, status: &Status) {
    let Some(counts) = status.rehearsal_counts else {
        return;
    };

    let records = [
        ("equal", counts.equal_records),
        ("known", counts.known_differences),
        (
            "different",
            counts.different_records - counts.known_differences,
        ),
        ("unexplained", counts.unexplained_changes),
    ];
    let help = "Rehearsed records, by whether kraftd would have written the same";
    out.metric("rehearsed_records_total", help)
        .by("result", records);
    let help = "Decisions that the rehearsal cannot compare";
    out.metric("rehearsal_not_compared_total", help)
        .set(counts.decisions_not_compared);
}

fn node(out: &mut Text, facts: &Facts) {
    let status = &facts.status;
    let mode = if status.is_observer {
        "observer"
    } else {
        "controller"
    };
    let identity: &Labels<'_> = &[
        ("version", &env!("CARGO_PKG_VERSION")),
        ("cluster_id", &status.cluster_id),
        ("node_id", &status.node_id),
        ("mode", &mode),
        ("commit", &crate::version::COMMIT),
    ];
    out.metric("info", "The identity of this node")
        .sample("", identity, 1);

    out.metric("ready", "1 if /readyz succeeds")
        .set(u8::from(facts.seen.why_not_ready().is_none()));
    out.metric("commits_stalled", "1 if the quorum cannot commit")
        .set(u8::from(health::why_stalled(status).is_some()));
    out.metric("view_incomplete", "1 if an observer lacks metadata")
        .set(u8::from(!facts.seen.is_complete()));
    out.metric("log_start_offset", "Start offset of the local metadata log")
        .set(status.log_start);
    out.metric("log_size_bytes", "Size of the local metadata log")
        .set(status.log_bytes);

    decisions(out, &status.counters);
    let demoted = facts.seen.subject().demoted_brokers().ids().count();
    let help = "Brokers that are elected leader only as a last resort";
    out.metric("demoted_brokers", help).set(demoted);
    sick_brokers(out, facts);

    let counts = &facts.seen.metadata.counts;
    let partitions = Condition::ALL.map(|state| (state.key(), counts.partition_count_in(state)));
    out.metric("partitions", "Partitions that need attention")
        .by("state", partitions);

    let help = "Time until the certificate expires";
    out.metric("certificate_expiry_seconds", help);
    for (listener, expiry) in &facts.certificates {
        let seconds = (expiry.end.0 - facts.seen.now.0) / 1_000;
        out.sample("", &[("listener", listener)], seconds);
    }
    let help = "Validity period of the certificate";
    out.metric("certificate_lifetime_seconds", help);
    for (listener, expiry) in &facts.certificates {
        out.sample("", &[("listener", listener)], expiry.lifetime_ms / 1_000);
    }
}

fn sick_brokers(out: &mut Text, facts: &Facts) {
    let cluster = &facts.seen.cluster;
    let image = facts.seen.image();
    let diagnoses = cluster.quorum.diagnoses();

    // The alert for an unreachable broker must not fire for one that a reassignment may saturate.
    let sick_reasons = Vec::from_iter(diagnoses.values().map(|sick_broker| {
        if cluster.may_be_saturated(image, sick_broker) {
            SickReason::Unknown
        } else {
            sick_broker.sick_reason
        }
    }));

    let count = |sick_reason| {
        sick_reasons
            .iter()
            .filter(|found| **found == sick_reason)
            .count()
    };
    let counts = SickReason::ALL.map(|sick_reason| (sick_reason.name(), count(sick_reason)));
    let listed = cluster.quorum.sick_broker_ids(image).len() - diagnoses.len();
    out.metric("sick_brokers", "Brokers that are running, but not working")
        .by("verdict", counts.into_iter().chain([("listed", listed)]));
}

/// Writes how often this node has taken decisions that the Java controller does not take.
fn decisions(out: &mut Text, counters: &Counters) {
    let help = "Crashed brokers that this node fenced before their session timeout";
    out.metric("crashed_brokers_total", help)
        .set(counters.crashed_brokers);
    let help = "Admin writes that waited for a broker for all of kraftd.broker.propagation.wait.ms";
    out.metric("broker_propagation_timeouts_total", help)
        .set(counters.propagation_timeouts);

    let comparisons = counters.log_comparison_counts;
    let help = "Leaders that this node elected after comparing the replicas";
    out.metric("compared_elections_total", help)
        .set(comparisons.compared);
    let help = "Replica comparisons that elected another leader than Kafka would";
    out.metric("compared_elections_overruled_total", help)
        .set(comparisons.overruled);
    let help = "Replica comparisons in which a replica did not respond";
    out.metric("compared_elections_incomplete_total", help)
        .set(comparisons.incomplete);
    let help = "Committed elections of a more complete replica than Kafka would elect";
    out.metric("rescued_partitions_total", help)
        .set(counters.rescues);
}

fn findings(out: &mut Text, facts: &Facts) {
    let verdict = diagnose(&facts.seen.subject(), &facts.acceptance);
    let findings = verdict.findings();
    super::outages::write(out, facts, findings);

    let severities = [
        Severity::Critical,
        Severity::Degraded,
        Severity::Unknown,
        Severity::Healthy,
    ];
    let flags = severities.map(|each| (each.key(), u8::from(each == verdict.severity())));
    out.metric("verdict", "1 for the verdict of /api/v1/status")
        .by("verdict", flags);
    out.metric("accepted_findings", "Findings suppressed by kraftd.ignore")
        .set(verdict.accepted().len());
    out.metric("unchecked", "1 for each check skipped for lack of data")
        .by("check", verdict.unchecked().iter().map(|check| (check, 1)));

    let mut counts = BTreeMap::new();
    for finding in findings {
        let labels = (finding.check.name(), finding.severity.key());
        *counts.entry(labels).or_insert(0) += 1;
    }
    out.metric("findings", "The findings of /api/v1/status");
    for ((check, severity), count) in counts {
        out.sample("", &[("check", &check), ("severity", &severity)], count);
    }
}

fn voters(out: &mut Text, status: &Status) {
    let voters: &[Replica] = if health::leader_progress(status).is_some() {
        &status.voters
    } else {
        &[]
    };

    out.metric("voter_in_sync", "0 if the voter is unresponsive or lagging");
    for voter in voters {
        let is_in_sync = health::replica_fault(status, voter).is_none();
        out.sample("", &[("voter", &voter.id)], u8::from(is_in_sync));
    }

    let lag = |voter: &Replica| Some((voter.id, health::reported_progress(status, voter).lag?));
    out.metric("voter_lag_records", "Records that the voter lacks")
        .by("voter", voters.iter().filter_map(lag));

    let help = "Time since the voter's last fetch";
    out.metric("voter_last_fetch_age_seconds", help);
    for voter in voters {
        let fetched = voter.last_fetch.unwrap_or(status.leader_since);
        let seconds = age_ms(fetched, health::report_time(status)) as f64 / 1e3;
        out.sample("", &[("voter", &voter.id)], seconds);
    }
}

fn requests(out: &mut Text) {
    let connections = &METRICS.connections;
    out.metric("connections", "Open connections of controller listeners")
        .set(connections.open.load(Relaxed));
    out.metric("connections_accepted_total", "Accepted connections")
        .set(connections.accepted.load(Relaxed));
    let help = "Connections rejected by a limit";
    out.metric("connections_rejected_total", help)
        .set(connections.rejected.load(Relaxed));
    out.metric("connections_panicked_total", "Connections ended by a bug")
        .set(connections.panicked.load(Relaxed));
    let help = "Failed authentications and TLS handshakes";
    out.metric("failed_logins_total", help)
        .set(METRICS.failed_logins.load(Relaxed));

    let apis = METRICS.apis();
    out.metric("requests_rejected_total", "Requests rejected as a whole");
    for (request, api) in &apis {
        for (error, count) in &api.rejected {
            out.sample("", &[("request", request), ("error", error)], count);
        }
    }

    let help = "Time until the response is ready";
    out.typed("request_duration_seconds", "histogram", help);
    for (request, api) in &apis {
        let total = api.total_us.count;
        let seconds = api.total_us.sum as f64 / 1e6;
        for (bound, count) in BUCKETS.iter().zip(api.buckets) {
            out.sample("_bucket", &[("request", request), ("le", bound)], count);
        }
        out.sample("_bucket", &[("request", request), ("le", &"+Inf")], total);
        out.sample("_sum", &[("request", request)], seconds);
        out.sample("_count", &[("request", request)], total);
    }
}

/// Writes the metrics of the process. Ends early on systems without `/proc`.
fn process(out: &mut Text) -> Option<()> {
    if let Some(files) = getrlimit(Resource::Nofile).current {
        out.metric("max_fds", "The limit of open files").set(files);
    }
    let open = fs::read_dir("/proc/self/fd").ok()?.count();
    out.metric("open_fds", "Open files").set(open);

    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // The fields utime and stime; the name of the program before them may contain spaces.
    let times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    let ticks: f64 = times.filter_map(|field| field.parse::<f64>().ok()).sum();
    out.metric("cpu_seconds_total", "User and system CPU time")
        .set(ticks / TICKS_PER_SECOND);

    let status = fs::read_to_string("/proc/self/status").ok()?;
    let (_, after_label) = status.split_once("VmRSS:")?;
    let kib: u64 = after_label.split_whitespace().next()?.parse().ok()?;
    out.metric("resident_memory_bytes", "Resident memory")
        .set(kib * 1024);
    Some(())
}

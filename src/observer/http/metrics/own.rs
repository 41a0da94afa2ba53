//! The metrics that Java's controller lacks, and those of the process.

use std::collections::BTreeMap;
use std::fs;
use std::sync::atomic::Ordering::Relaxed;

use kraftd_core::node::{Replica, Status};
use kraftd_core::types::Illness;
use kraftd_core::types::format::age_ms;
use kraftd_diagnosis::diagnose;
use kraftd_diagnosis::{Condition, Severity, health};
use kraftd_shell::server::metrics::{BUCKETS, METRICS};
use rustix::process::{Resource, getrlimit};

use super::text::Text;
use crate::observer::http::facts::Facts;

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
    if let Some(it) = status.rehearsal_counts {
        let records = [
            ("equal", it.equal_records),
            ("known", it.known_differences),
            ("different", it.different_records - it.known_differences),
            ("unexplained", it.unexplained_changes),
        ];
        let metric = out.metric(
            "rehearsed_records_total",
            "Rehearsed records, by whether kraftd would have written the same",
        );
        for (result, count) in records {
            metric.sample("", &[("result", &result)], count);
        }
        out.metric(
            "rehearsal_not_compared_total",
            "Decisions that the rehearsal cannot compare",
        )
        .set(it.decisions_not_compared);
    }
}

fn node(out: &mut Text, facts: &Facts) {
    let status = &facts.status;
    let mode = if status.is_observer {
        "observer"
    } else {
        "controller"
    };
    out.metric("info", "The identity of this node").sample(
        "",
        &[
            ("version", &env!("CARGO_PKG_VERSION")),
            ("cluster_id", &status.cluster_id),
            ("node_id", &status.node_id),
            ("mode", &mode),
            ("commit", &crate::version::COMMIT),
        ],
        1,
    );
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
    out.metric(
        "crashed_brokers_total",
        "Crashed brokers that this node fenced before their session timeout",
    )
    .set(status.counters.crashed_brokers);
    out.metric(
        "broker_propagation_timeouts_total",
        "Admin writes that waited for a broker for all of kraftd.broker.propagation.wait.ms",
    )
    .set(status.counters.propagation_timeouts);
    comparisons(out, status);
    let demoted = facts.seen.subject().demoted_brokers().ids().count();
    out.metric(
        "demoted_brokers",
        "Brokers that are elected leader only as a last resort",
    )
    .set(demoted);
    sick_brokers(out, facts);
    let counts =
        Condition::ALL.map(|it| (it.key(), facts.seen.metadata.counts.partition_count_in(it)));
    out.metric("partitions", "Partitions that need attention")
        .by("state", counts);
    let certificates = || facts.certificates.iter();
    let left = certificates().map(|(name, it)| (name, (it.end.0 - facts.seen.now.0) / 1_000));
    out.metric(
        "certificate_expiry_seconds",
        "Time until the certificate expires",
    )
    .by("listener", left);
    let lifetimes = certificates().map(|(name, it)| (name, it.lifetime_ms / 1_000));
    out.metric(
        "certificate_lifetime_seconds",
        "Validity period of the certificate",
    )
    .by("listener", lifetimes);
}

fn sick_brokers(out: &mut Text, facts: &Facts) {
    let all = facts.seen.cluster.quorum.diagnoses();

    // The alert for an unreachable broker must not fire for one that a reassignment may saturate.
    let cluster = &facts.seen.cluster;
    let illnesses = Vec::from_iter(all.values().map(|diagnosis| {
        if cluster.may_be_saturated(facts.seen.image(), diagnosis) {
            Illness::Unknown
        } else {
            diagnosis.illness
        }
    }));

    let count = |illness| illnesses.iter().filter(|it| **it == illness).count();
    let counts = Illness::ALL.map(|it| (it.name(), count(it)));
    let listed = facts
        .seen
        .cluster
        .quorum
        .sick_broker_ids(&facts.seen.metadata.image)
        .len()
        - all.len();
    out.metric("sick_brokers", "Brokers that are running, but not working")
        .by("verdict", counts.into_iter().chain([("listed", listed)]));
}

fn comparisons(out: &mut Text, status: &Status) {
    let tally = status.counters.log_comparison_counts;
    for (name, help, count) in [
        (
            "compared_elections_total",
            "Leaders that this node elected after comparing the replicas",
            tally.compared,
        ),
        (
            "compared_elections_overruled_total",
            "Replica comparisons that elected another leader than Kafka would",
            tally.overruled,
        ),
        (
            "compared_elections_incomplete_total",
            "Replica comparisons in which a replica did not respond",
            tally.incomplete,
        ),
        (
            "rescued_partitions_total",
            "Committed elections of a more complete replica than Kafka would elect",
            status.counters.rescues,
        ),
    ] {
        out.metric(name, help).set(count);
    }
}

fn findings(out: &mut Text, facts: &Facts) {
    let mut counts = BTreeMap::new();
    let verdict = diagnose(&facts.seen.subject(), &facts.acceptance);
    let findings = verdict.findings();
    super::outages::write(out, facts, findings);
    for finding in findings {
        *counts
            .entry((finding.check.name(), finding.severity.key()))
            .or_insert(0) += 1;
    }
    let all = [
        Severity::Critical,
        Severity::Degraded,
        Severity::Unknown,
        Severity::Healthy,
    ];
    out.metric("verdict", "1 for the verdict of /api/v1/status")
        .by(
            "verdict",
            all.map(|severity| (severity.key(), u8::from(severity == verdict.severity()))),
        );
    out.metric("accepted_findings", "Findings suppressed by kraftd.ignore")
        .set(verdict.accepted().len());
    out.metric("unchecked", "1 for each check skipped for lack of data")
        .by("check", verdict.unchecked().iter().map(|check| (check, 1)));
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
    let known = || voters.iter();

    out.metric("voter_in_sync", "0 if the voter is unresponsive or lagging")
        .by(
            "voter",
            known().map(|it| (it.id, u8::from(health::replica_fault(status, it).is_none()))),
        );
    out.metric("voter_lag_records", "Records that the voter lacks")
        .by(
            "voter",
            known().filter_map(|it| Some((it.id, health::reported_progress(status, it).lag?))),
        );

    let age = |voter: &Replica| {
        let fetched = voter.last_fetch.unwrap_or(status.leader_since);
        (
            voter.id,
            age_ms(fetched, health::report_time(status)) as f64 / 1e3,
        )
    };
    out.metric(
        "voter_last_fetch_age_seconds",
        "Time since the voter's last fetch",
    )
    .by("voter", known().map(age));
}

fn requests(out: &mut Text) {
    let connections = &METRICS.connections;
    out.metric("connections", "Open connections of controller listeners")
        .set(connections.open.load(Relaxed));
    out.metric("connections_accepted_total", "Accepted connections")
        .set(connections.accepted.load(Relaxed));
    out.metric(
        "connections_rejected_total",
        "Connections rejected by a limit",
    )
    .set(connections.rejected.load(Relaxed));
    out.metric("connections_panicked_total", "Connections ended by a bug")
        .set(connections.panicked.load(Relaxed));
    out.metric(
        "failed_logins_total",
        "Failed authentications and TLS handshakes",
    )
    .set(METRICS.failed_logins.load(Relaxed));
    let apis = METRICS.apis();
    out.metric("requests_rejected_total", "Requests rejected as a whole");
    for (request, api) in &apis {
        for (error, count) in &api.rejected {
            out.sample("", &[("request", request), ("error", error)], count);
        }
    }
    out.typed(
        "request_duration_seconds",
        "histogram",
        "Time until the response is ready",
    );
    for (request, api) in &apis {
        let total = api.total_us.count;
        for (bound, count) in BUCKETS.iter().zip(api.buckets) {
            out.sample("_bucket", &[("request", request), ("le", bound)], count);
        }
        out.sample("_bucket", &[("request", request), ("le", &"+Inf")], total);
        out.sample(
            "_sum",
            &[("request", request)],
            api.total_us.sum as f64 / 1e6,
        );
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
    let ticks: f64 = times.filter_map(|it| it.parse::<f64>().ok()).sum();
    out.metric("cpu_seconds_total", "User and system CPU time")
        .set(ticks / TICKS_PER_SECOND);
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let kib: u64 = status
        .split_once("VmRSS:")?
        .1
        .split_whitespace()
        .next()?
        .parse()
        .ok()?;
    out.metric("resident_memory_bytes", "Resident memory")
        .set(kib * 1024);
    Some(())
}

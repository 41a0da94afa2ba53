//! `make bench WHAT=outages`: what clients wait during each fault, under kraftd and under Java's
//! controller. `RECORD=1` adds the times to `compat/bench/bench.tsv`.

use std::fs::{self, File};
use std::io::Write as _;
use std::time::Duration;

use super::faulty::{Access, Fault, Faulty, VICTIM};
use super::load::{BOTH_ACKS, Load};
use super::scenario::random_moment;
use super::waits::Waits;
use crate::harness::{
    Builder, Kind, Scenarios, Voters, hold, kraftd, load_average, now, release, run, within,
};

/// The test ends a fault after this time: twice what a leader needs to drop a follower.
const LIMIT: Duration = Duration::from_secs(90);
/// Clients feel a fault of the controller only if a broker is fenced, at the end of its first
/// session with the new leader. So the fault lasts beyond that.
const CONTROLLER_FAULT_MIN: Duration = Duration::from_secs(15);
const CLIENTS: [&str; 3] = ["producer", "consumer", "transaction"];

/// A row of the benchmark.
#[derive(Clone, Copy)]
enum Case {
    Broker(Fault),
    /// A crash, with followers that retry a failed fetch after 50 ms instead of a second.
    CrashWithShortBackoff,
    /// A crash or a freeze of the active one of three controllers.
    Controller(Fault, Voters),
}

impl Case {
    fn all() -> impl Iterator<Item = Self> {
        let faults = [Fault::Crash, Fault::Frozen];
        let of_brokers = faults.into_iter().chain(Fault::SICK).map(Self::Broker);
        let of_controllers = faults.into_iter().flat_map(|fault| {
            [Voters::Static, Voters::Dynamic].map(|voters| Self::Controller(fault, voters))
        });
        of_brokers
            .chain([Self::CrashWithShortBackoff])
            .chain(of_controllers)
    }

    fn name(self) -> String {
        match self {
            Self::Broker(fault) => fault.name().to_owned(),
            Self::CrashWithShortBackoff => "short-backoff".to_owned(),
            Self::Controller(fault, Voters::Static) => {
                format!("controller-{}-static", fault.name())
            }
            Self::Controller(fault, _) => format!("controller-{}-dynamic", fault.name()),
        }
    }

    /// More where the result depends on the moment of the fault, and not on one timeout.
    const fn repeats(self) -> usize {
        match self {
            Self::Broker(Fault::Crash) | Self::CrashWithShortBackoff | Self::Controller(..) => 9,
            Self::Broker(_) => 3,
        }
    }

    /// After a crash, busy followers fetch from the new leader before it knows that it leads. Idle
    /// ones are waiting for a response at that moment, which would show the best case.
    const fn pause_ms(self) -> &'static str {
        match self {
            Self::Broker(Fault::Crash) | Self::CrashWithShortBackoff => "4",
            _ => "50",
        }
    }

    fn launch(self, kind: Kind) -> Faulty {
        let builder = match self {
            Self::Broker(_) => Builder::quorum(Voters::Dynamic, &[kind]),
            Self::CrashWithShortBackoff => Builder::quorum(Voters::Dynamic, &[kind])
                .broker_lines(&["replica.fetch.backoff.ms=50"]),
            Self::Controller(_, voters) => Builder::quorum(voters, &[kind; 3]),
        };
        let builder = builder.without_proxies().broker_lines(&Waits::BROKER_LINES);
        Faulty::launch_from(builder, Access::Login)
    }
}

/// The result of one fault.
struct Sample {
    /// The longest wait of each of [`CLIENTS`]; `None` if it has lasted as long as the fault.
    waits: [Option<Duration>; 3],
    /// Acknowledged messages with `acks=1` that are gone. With `acks=all`, a loss fails the test.
    lost: usize,
}

#[runs::as_benchmark]
fn waits_and_losses_of_clients() {
    let kinds = [("kraftd", Kind::Kraftd), ("java", Kind::Java(release()))];
    let suite = Case::all().flat_map(|case| {
        kinds.map(|(name, kind)| (format!("{name}/{}", case.name()), (kind, case)))
    });

    let report = Scenarios::select(suite, |_| true).play_together(1, |(kind, case)| {
        let mut cluster = case.launch(kind);
        Waits::create_topics(&mut cluster);
        let fails_over = kind == Kind::Kraftd
            && matches!(case, Case::Broker(fault) if Fault::SICK.contains(&fault));
        if fails_over {
            cluster.set_action("failover");
        }

        let samples = (0..case.repeats()).map(|_| {
            if fails_over {
                cluster.forget_faults();
            }
            measure(&mut cluster, case)
        });
        summarize(&Vec::from_iter(samples), case, kind)
    });
    report.print("mean and worst wait of each client, and all waits of the producer:");
    report.expect_passed();
}

fn measure(cluster: &mut Faulty, case: Case) -> Sample {
    let mut load = Load::with_pause(cluster, BOTH_ACKS, case.pause_ms());
    let mut waits = Waits::start(cluster);
    hold(random_moment());
    load.forget_waits(cluster);
    waits.forget(cluster);

    let start = now();
    let has_begun = match case {
        Case::Controller(fault, _) => {
            let leader = cluster.leader();
            cluster.inject(leader, fault);
            hold(CONTROLLER_FAULT_MIN);
            true
        }
        Case::Broker(fault) => inject_until_leaders_move(cluster, fault),
        Case::CrashWithShortBackoff => inject_until_leaders_move(cluster, Fault::Crash),
    };

    // An outage has ended for a client when it has completed new work on each partition.
    let (number, checked_since) = (load.next_number(cluster), now());
    let mut have_resumed = [false; 3];
    within(LIMIT.saturating_sub(start.elapsed()), || {
        let [has_consumed, has_committed] = waits.have_worked_since(cluster, checked_since);
        have_resumed = [
            load.has_written(cluster, number),
            has_consumed,
            has_committed,
        ];
        have_resumed == [true; 3] || !has_begun
    });

    let [consumer, transaction] = waits.finish(cluster);
    let outcome = load.finish(cluster);
    Waits::until_topics_in_sync(cluster);
    let longest = [outcome.all.longest_wait, consumer, transaction];
    Sample {
        waits: std::array::from_fn(|client| have_resumed[client].then_some(longest[client])),
        lost: outcome.one.lost,
    }
}

/// Returns whether the partitions of the broker have got other leaders within [`LIMIT`].
fn inject_until_leaders_move(cluster: &mut Faulty, fault: Fault) -> bool {
    cluster.inject(VICTIM, fault);
    within(LIMIT, || cluster.have_leaders_moved())
}

fn summarize(samples: &[Sample], case: Case, kind: Kind) -> String {
    let mut cells = Vec::new();
    for (client, name) in CLIENTS.iter().enumerate() {
        let waits = Vec::from_iter(samples.iter().map(|sample| sample.waits[client]));
        let seconds = waits.iter().map(|wait| wait.unwrap_or(LIMIT).as_secs_f64());
        let mean = seconds.clone().sum::<f64>() / waits.len() as f64;
        let worst = seconds.fold(0.0, f64::max);

        // If the test has ended one wait, both figures are lower bounds.
        let over = if waits.contains(&None) { ">" } else { "" };
        let [mean, worst] = [mean, worst].map(|seconds| format!("{over}{seconds:.2}"));
        if std::env::var_os("RECORD").is_some() {
            record(&format!("outages.{}.{name}.mean", case.name()), kind, &mean);
            record(
                &format!("outages.{}.{name}.worst", case.name()),
                kind,
                &worst,
            );
        }
        cells.push(format!("{name} {mean} s, {worst} s"));
    }

    let producer_waits = samples
        .iter()
        .map(|sample| sample.waits[0].unwrap_or(LIMIT));
    let lost = samples.iter().map(|sample| sample.lost);
    format!(
        "{}; {:.1?}; lost with acks=1: {:?}",
        cells.join("; "),
        Vec::from_iter(producer_waits),
        Vec::from_iter(lost)
    )
}

/// Adds a line in the format of `compat/bench/bench.sh`.
fn record(measure: &str, kind: Kind, seconds: &str) {
    let (own, java) = match kind {
        Kind::Kraftd => (seconds, "-"),
        _ => ("-", seconds),
    };
    let cpus = fs::read_to_string("/proc/cpuinfo").expect("Linux");
    let models = cpus.lines().filter(|line| line.starts_with("model name"));
    let models = Vec::from_iter(models.filter_map(|line| line.split(": ").nth(1)));
    let machine = format!("{} x {}", models.len(), models.first().unwrap_or(&""));
    let (version, load) = (run(kraftd().arg("--version")).out, load_average());
    let build = version.trim();
    let line = format!("{build}\t{machine}\t{load}\t{measure}\ts\t\t{own}\t{java}\t-\t\n");
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/compat/bench/bench.tsv");
    let mut file = File::options()
        .append(true)
        .open(path)
        .expect("the results exist");
    file.write_all(line.as_bytes())
        .expect("the results are writable");
}

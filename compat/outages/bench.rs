//! `make bench WHAT=outages`: each fault under kraftd and under Java's controller.
//! `RECORD=1` adds the times to `compat/bench/bench.tsv`.

use std::fs::{self, File};
use std::io::Write as _;
use std::time::Duration;

use super::faulty::{Access, Fault, Faulty, VICTIM};
use super::load::{BOTH_ACKS, Load};
use crate::harness::{
    CONTROLLER, Kind, Scenes, hold, kraftd, load_average, now, release, run, within,
};

/// The test ends a fault after this time: twice what a leader needs to drop a follower.
const LIMIT: Duration = Duration::from_secs(90);

#[runs::as_benchmark]
fn waits_and_losses_of_producers() {
    let kinds = [("kraftd", Kind::Kraftd), ("java", Kind::Java(release()))];
    let suite = kinds.into_iter().flat_map(|(name, kind)| {
        let faults = [Fault::Crash, Fault::Frozen].into_iter().chain(Fault::SICK);
        faults.map(move |fault| (format!("{name}/{}", fault.name()), (name, kind, fault)))
    });
    let (mut kept, mut table) = (None::<Faulty>, String::new());
    let report = Scenes::select(suite, |_| true).play_in_turn(|(name, kind, fault)| {
        let old = kept.take().filter(|old| old.kind(CONTROLLER) == kind);
        let mut cluster = old.unwrap_or_else(|| Faulty::launch(&[kind], Access::Login));
        let action = (kind == Kind::Kraftd && Fault::SICK.contains(&fault)).then_some("failover");
        if let Some(action) = action {
            cluster.set_action(action);
            cluster.forget_faults();
        }
        let (action, figures) = (action.unwrap_or("not set"), measure(&mut cluster, fault));
        let (fault, load) = (fault.name(), load_average());
        table += &format!("| {fault} | {name} | {action} | {figures} | {load} |\n");
        kept = Some(cluster);
        figures
    });
    println!(
        "| fault | controller | kraftd.sick.broker.action | leaders moved | longest wait \
         | lost, acks=all | lost, acks=1 | load |\n|---|---|---|---|---|---|---|---|"
    );
    print!("{table}");
    report.expect_passed();
}

fn measure(cluster: &mut Faulty, fault: Fault) -> String {
    let mut load = Load::start(cluster, BOTH_ACKS);
    // The JVMs warm up.
    hold(Duration::from_secs(5));
    let start = now();
    cluster.inject(VICTIM, fault);
    let moved = within(LIMIT, || cluster.have_leaders_moved()).then(|| start.elapsed());
    let number = load.next_number(cluster);
    let has_ended = within(LIMIT.saturating_sub(start.elapsed()), || {
        load.has_written(cluster, number)
    });
    let outcome = load.finish(cluster);
    let wait = has_ended.then_some(outcome.all.longest_wait);
    if std::env::var_os("RECORD").is_some() {
        for (measure, time) in [("moved", moved), ("wait", wait)] {
            let name = format!("outages.{}.{measure}", fault.name());
            record(&name, cluster.kind(CONTROLLER), time);
        }
    }
    let [moved, wait] = [moved, wait].map(|time| {
        time.map_or_else(
            || format!("over {LIMIT:?}"),
            |it| format!("{:.1}s", it.as_secs_f64()),
        )
    });
    let [all, one] =
        [outcome.all, outcome.one].map(|it| format!("{} of {}", it.lost, it.acknowledged));
    format!("{moved} | {wait} | {all} | {one}")
}

/// Adds a line in the format of `compat/bench/bench.sh`.
fn record(measure: &str, kind: Kind, time: Option<Duration>) {
    let seconds = time.map_or_else(
        || format!(">{}", LIMIT.as_secs()),
        |time| format!("{:.2}", time.as_secs_f64()),
    );
    let (own, java) = match kind {
        Kind::Kraftd => (&*seconds, "-"),
        _ => ("-", &*seconds),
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

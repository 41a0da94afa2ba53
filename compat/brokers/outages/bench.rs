//! `make bench WHAT=outages`: each fault under kraftd and under Java's controller.

use std::time::Duration;

use super::faulty::{Access, Fault, Faulty, VICTIM};
use super::load::{BOTH_ACKS, Load};
use super::scene::{is_selected, load_average};
use crate::harness::{Kind, hold, now, release, within};

/// The test ends a fault after this time: twice what a leader needs to drop a follower.
const LIMIT: Duration = Duration::from_secs(90);

#[test]
fn waits_and_losses_of_producers() {
    println!(
        "| fault | controller | kraftd.sick.broker.action | leaders moved | longest wait \
         | lost, acks=all | lost, acks=1 | load |\n|---|---|---|---|---|---|---|---|"
    );
    for (name, kind) in [("kraftd", Kind::Kraftd), ("java", Kind::Java(release()))] {
        let mut cluster = None;
        for fault in [Fault::Crash, Fault::Frozen].into_iter().chain(Fault::SICK) {
            if is_selected(&format!("{name}/{}", fault.name())) == Some(false) {
                continue;
            }
            let cluster = cluster.get_or_insert_with(|| Faulty::launch(&[kind], Access::Login));
            let action =
                (kind == Kind::Kraftd && Fault::SICK.contains(&fault)).then_some("failover");
            if let Some(action) = action {
                cluster.set_action(action);
                cluster.forget_faults();
            }
            let (action, figures) = (action.unwrap_or("not set"), measure(cluster, fault));
            println!(
                "| {} | {name} | {action} | {figures} | {} |",
                fault.name(),
                load_average()
            );
        }
    }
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
    let [moved, wait] = [moved, has_ended.then_some(outcome.all.longest_wait)].map(|time| {
        time.map_or_else(
            || format!("over {LIMIT:?}"),
            |it| format!("{:.1}s", it.as_secs_f64()),
        )
    });
    let [all, one] =
        [outcome.all, outcome.one].map(|it| format!("{} of {}", it.lost, it.acknowledged));
    format!("{moved} | {wait} | {all} | {one}")
}

//! `make bench WHAT=outages`: each fault under kraftd and under Java's controller.

use std::time::Duration;

use super::load::{BOTH_ACKS, Load};
use super::scene::{is_selected, load_average};
use super::site::{Access, Fault, Site, VICTIM};
use crate::harness::{Kind, hold, now, release, within};

/// The test ends a fault after this time: twice what a leader needs to drop a follower.
const LIMIT: Duration = Duration::from_secs(90);

#[runs::as_benchmark]
fn waits_and_losses_of_producers() {
    println!(
        "| fault | controller | kraftd.sick.broker.action | leaders moved | longest wait \
         | lost, acks=all | lost, acks=1 | load |\n|---|---|---|---|---|---|---|---|"
    );
    for (name, kind) in [("kraftd", Kind::Kraftd), ("java", Kind::Java(release()))] {
        let mut site = None;
        for fault in [Fault::Crash, Fault::Frozen].into_iter().chain(Fault::SICK) {
            if is_selected(&format!("{name}/{}", fault.name())) == Some(false) {
                continue;
            }
            let site = site.get_or_insert_with(|| Site::start(&[kind], Access::Login));
            let action =
                (kind == Kind::Kraftd && Fault::SICK.contains(&fault)).then_some("failover");
            if let Some(action) = action {
                site.set_action(action);
                site.forget_faults();
            }
            let (action, figures) = (action.unwrap_or("not set"), measure(site, fault));
            println!(
                "| {} | {name} | {action} | {figures} | {} |",
                fault.name(),
                load_average()
            );
        }
    }
}

fn measure(site: &mut Site, fault: Fault) -> String {
    let mut load = Load::start(site, BOTH_ACKS);
    // The JVMs warm up.
    hold(Duration::from_secs(5));
    let start = now();
    site.inject(VICTIM, fault);
    let moved = within(LIMIT, || site.have_leaders_moved()).then(|| start.elapsed());
    let number = load.next_number(site);
    let has_ended = within(LIMIT.saturating_sub(start.elapsed()), || {
        load.has_written(site, number)
    });
    let outcome = load.finish(site);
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

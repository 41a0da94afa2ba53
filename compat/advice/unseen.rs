//! Crashes that are hard to see, under load and with Kafka's timeouts. Each must end in an early
//! fencing. The test prints what the producer has waited.

use std::time::Duration;

use rustix::process::Signal;

use crate::harness::gate::Gate;
use crate::harness::{
    Builder, Cluster, Driver, Kind, Row, Voters, free_port, hold, phrase, release, until,
};

const BROKERS: [i32; 5] = [100, 101, 102, 103, 104];
/// No partition has both 101 and 102, so all keep two replicas without them.
const REPLICAS: &str = "100,101,103;101,103,104;102,104,100;103,100,102;104,101,100";
const TIMEOUT: Duration = Duration::from_secs(180);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Scenario {
    LoadBalancerAccepts,
    NameDoesNotResolve,
    ActiveControllerEndsToo,
    TwoOfFiveCrash,
}

const SCENARIOS: [(Scenario, &[i32]); 4] = [
    (Scenario::LoadBalancerAccepts, &[100]),
    (Scenario::NameDoesNotResolve, &[101]),
    (Scenario::ActiveControllerEndsToo, &[102]),
    (Scenario::TwoOfFiveCrash, &[101, 102]),
];

#[runs::with_suite]
fn each_crash_is_fenced_before_its_session_ends() {
    let lines = [
        "leader.imbalance.check.interval.seconds=1",
        "controller.quorum.fetch.timeout.ms=2000",
    ];
    let mut cluster = Builder::quorum(Voters::Dynamic, &[Kind::Kraftd; 3])
        .controller_lines(&lines)
        .controllers_on_machines()
        .brokers(release(), &BROKERS)
        .build();
    let outer = free_port();
    let balancer = Gate::new(outer);
    cluster.add_to(100, &behind(&balancer, outer, cluster.port(100)));
    cluster.launch(&[]);
    cluster.create("load", REPLICAS, &["min.insync.replicas=2"]);
    let (mut driver, address) = (Driver::start(), cluster.address(104));
    driver.job(&["numbered", &address, "load", "5", "20"]);
    for (scenario, victims) in SCENARIOS {
        for id in BROKERS {
            if !cluster.runs(id) {
                cluster.spawn(id);
            }
        }
        until_rows(&mut driver, &address, |it| {
            it.is_all_in_sync() && it.is_led_by_preferred()
        });
        cluster.until_caught_up();
        // The producer settles, and each controller makes its first connections.
        hold(Duration::from_secs(5));
        driver.job(&["numbered-longest"]);
        let leader = cluster.leader();
        let ended =
            Vec::from_iter((scenario == Scenario::ActiveControllerEndsToo).then_some(leader));
        if scenario == Scenario::NameDoesNotResolve {
            cluster.machine(leader).forget_names();
        }
        cluster.kill_all(&ended);
        let before = fencings(&mut cluster);
        victims
            .iter()
            .for_each(|id| cluster[*id].signal(Signal::KILL));
        until_rows(&mut driver, &address, |it| {
            victims.iter().all(|id| !it.isr.contains(id))
        });
        println!(
            "{scenario:?}: the producer waited {} ms",
            driver.job(&["numbered-longest"])[0]
        );
        assert_eq!(
            fencings(&mut cluster) - before,
            victims.len(),
            "{scenario:?}"
        );
        cluster.machine(leader).heal();
        ended.iter().for_each(|id| cluster.start(*id));
    }
}

/// The lines of a broker whose first listener is advertised with the balancer's address.
fn behind(balancer: &Gate, outer: u16, port: u16) -> String {
    format!(
        "listeners=OUTER://localhost:{outer},PLAINTEXT://localhost:{port}\n\
         advertised.listeners=OUTER://localhost:{},PLAINTEXT://localhost:{port}\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,OUTER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
        balancer.port
    )
}

fn fencings(cluster: &mut Cluster) -> usize {
    cluster
        .started_controllers()
        .iter()
        .map(|id| cluster[*id].lines_with(phrase("it has crashed")).len())
        .sum()
}

#[track_caller]
fn until_rows(driver: &mut Driver, address: &str, is_wanted: impl Fn(&Row) -> bool) {
    until("the state of the partitions", TIMEOUT, || {
        let lines = driver.try_job(&["partitions", address, "load"]);
        lines.is_ok_and(|it| !it.is_empty() && it.iter().all(|it| is_wanted(&Row::parse(it))))
    });
}

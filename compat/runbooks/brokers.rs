//! The procedures of brokers.md, and the question of a broker's pod before it stops.

use std::{fs, thread};

use super::blocks::{
    ASK_BEFORE_POD_STOPS, EXECUTE_PLAN, PLAN_BALANCE, PLAN_DRAIN, RESTART_BROKERS,
    UNREGISTER_BROKER,
};
use super::client::Client;
use super::operator::{Operator, TIMEOUT, assert_says, nodes};
use crate::harness::{CONTROLLER, Voters, until};

const OLD_BROKERS: [i32; 2] = [7, 8];
const NEW_BROKER: i32 = 9;

/// Writes the guide's `RESTART`. Only the test can restart a broker, so the script asks for that
/// with a file, and waits until the test has deleted it.
const WRITE_RESTART: &str = r#"cat > restart <<'END'
#!/bin/sh
touch "restart-$1"
while [ -e "restart-$1" ]; do sleep 0.1; done
END
chmod +x restart"#;

#[runs::in_long_form]
fn broker_is_added_restarted_with_the_others_and_removed() {
    let mut operator = Operator::new(nodes(Voters::Dynamic, &[CONTROLLER], &[7, 8, 9]));
    operator.launch_nodes(&[CONTROLLER]);
    operator.launch_brokers(&OLD_BROKERS);
    Client::new(&operator, &OLD_BROKERS).create("t", "7,8;8,7;7,8");

    operator.launch_brokers(&[NEW_BROKER]);
    operator.until_prints("kraftd status", ", 3 brokers");
    operator.export("PLAN", "add");
    assert_says(
        &operator.step(NEW_BROKER, PLAN_BALANCE),
        "copies 2 replicas",
    );
    operator.step(NEW_BROKER, EXECUTE_PLAN);

    restart_all(&mut operator);
    let history = operator.succeed(r#"kraftd history "$DIR""#);
    assert!(!history.contains("offline"), "{history}");

    let http = operator.http_address(CONTROLLER);
    operator.export("HTTP", http);
    operator.export("MIN_ISR", "1");
    let answer = operator.step(OLD_BROKERS[1], ASK_BEFORE_POD_STOPS);
    assert_says(&answer, r#""answer":"yes""#);

    // The block refuses a broker that still has replicas.
    operator.until_healthy("kraftd status");
    let refusal = operator.failing_step(NEW_BROKER, UNREGISTER_BROKER, 2);
    assert_says(&refusal, "has 2 replicas");

    operator.export("PLAN", "drain");
    operator.step(NEW_BROKER, PLAN_DRAIN);
    operator.step(NEW_BROKER, EXECUTE_PLAN);
    operator.stop(NEW_BROKER);
    let output = operator.step(NEW_BROKER, UNREGISTER_BROKER);
    assert_says(&output, "no longer registered");
}

/// Runs the guide's loop, and restarts each broker when the loop asks for it.
fn restart_all(operator: &mut Operator) {
    operator.succeed(WRITE_RESTART);
    let shell = operator
        .shell(NEW_BROKER)
        .with("IDS", "7 8 9")
        .with("RESTART", operator.path("restart"))
        .with("KRAFTD_BOOTSTRAP_SERVER", operator.bootstrap());

    thread::scope(|scope| {
        let guide_loop = scope.spawn(|| shell.run(&RESTART_BROKERS.text()));
        for id in operator.brokers() {
            let request = operator.path(&format!("restart-{id}"));
            until("the request for a restart", TIMEOUT, || {
                request.exists() || guide_loop.is_finished()
            });
            assert!(!guide_loop.is_finished(), "{:?}", guide_loop.join());

            operator.restart(id);
            fs::remove_file(request).expect("the script's file");
        }

        let ended = guide_loop.join().expect("the loop ends");
        assert_eq!(ended.code, Some(0), "{ended:?}");
    });
}

//! The limit of a wait grows while a server works.

use std::time::Duration;

use kraftd_harness::timeout::{SERVERS, Ticks, Timeout, children};

#[test]
fn wait_goes_on_while_a_server_works_but_not_for_ever() {
    let end = |ticks: fn(u64) -> Option<u64>| {
        let mut timeout = Timeout::new(Duration::from_secs(60));
        (0..1_000).find(|second| {
            let read = || Ticks::from_iter(ticks(*second).map(|it| (7, it)));
            !timeout.lasts_after(Duration::from_secs(*second), read)
        })
    };
    assert_eq!(end(|_| None), Some(60));
    assert_eq!(end(Some), Some(65));
    assert_eq!(end(|second| Some(10 * second.min(100))), Some(105));
    assert_eq!(end(|second| Some(100 * second)), Some(240));
}

#[test]
#[cfg(target_os = "linux")]
fn ticks_of_a_working_child_grow() {
    let mut command = std::process::Command::new("sh");
    let mut child = command.args(["-c", "while :; do :; done"]).spawn().unwrap();
    let (pid, mut timeout) = (child.id(), Timeout::new(Duration::from_secs(90)));
    let has_worked = || children(&["kraftd", "sh"], Some(pid)).get(&pid) > Some(&1);
    while !has_worked() && timeout.lasts() {}
    let found = (has_worked(), children(&SERVERS, Some(pid)).len());
    child.kill().unwrap();
    child.wait().unwrap();
    assert_eq!(found, (true, 0));
}

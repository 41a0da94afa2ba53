//! A second process with the id of broker 1.

use super::*;
use crate::controller::tests::broker_states::{self, BrokerState, SUBJECT};
use crate::controller::tests::state;
use crate::keys::{BROKER, TRUSTED_DISKS};
use crate::types::NoteKind;
use crate::types::ids::DIR_LOST;

const FOREIGN: Uuid = Uuid::from_u128(0x9999);

fn running() -> World {
    let mut world = World::at_level(33);
    world.broker(1, &[dir(1), dir(11)]);
    world.broker(2, &[dir(2)]);
    world.topic("t", TOPIC, vec![on(&[1, 2]), on(&[1])]);
    world.beats(&[1, 2]);
    world
}

impl World {
    /// A number is a pause in milliseconds.
    fn play_claims(&mut self, steps: &str) {
        for step in steps.split_whitespace() {
            match step {
                "claim" => assert_eq!(
                    code(self.register(1, 77, -1)),
                    ErrorCode::DuplicateBrokerRegistration
                ),
                "beat" => drop(self.beats(&[1, 2])),
                "failover" => self.reset_soft(),
                "as-java" => self.config(BROKER, "", TRUSTED_DISKS, "*"),
                "trust-all-in-list" => self.config(BROKER, "", TRUSTED_DISKS, "2, *"),
                ms => self.now_ms += ms.parse::<u64>().unwrap(),
            }
        }
    }
}

#[test]
fn foreign_directory_changes_nothing_while_the_broker_runs() {
    for steps in [
        "",
        "claim 2999",
        "claim beat claim 9000",
        "claim beat failover 2999",
    ] {
        let mut world = running();
        world.play_claims(steps);
        let before = (state(&world), world.next_offset());
        let result = world.report_directory(1, FOREIGN, 2);
        assert_eq!(result, Err(ErrorCode::LeaderNotAvailable), "{steps}");
        assert_eq!((state(&world), world.next_offset()), before, "{steps}");
    }
}

#[test]
fn new_disk_takes_the_leaders_of_a_silent_broker() {
    for steps in [
        "claim 3000",
        "claim beat 9001",
        "failover claim 3000",
        "claim beat as-java",
        "claim beat trust-all-in-list",
    ] {
        let mut world = running();
        world.play_claims(steps);
        world.report_directory(1, FOREIGN, 2).unwrap();
        assert_eq!(world.led_by(1), 0, "{steps}");
    }
}

#[test]
fn own_directories_are_accepted_beside_a_second_process() {
    for (directory, has_failed, led) in [
        (dir(11), false, 2),
        (dir(11), true, 0),
        (DIR_LOST, false, 0),
    ] {
        let mut world = running();
        for steps in ["failover", "claim", ""] {
            let failed = Vec::from_iter(has_failed.then_some(directory));
            world
                .beat(1, |request| request.offline_log_dirs = failed)
                .unwrap();
            world.play_claims(steps);
        }
        assert_eq!(world.report_directory(1, directory, 2), Ok(vec![0, 0]));
        assert_eq!(world.led_by(1), led);
    }
}

/// The refused registration names the broker's own directory, as a copied disk does.
#[test]
fn second_process_is_noted_only_while_both_run() {
    for (steps, count) in [
        ("claim 2000 claim", 0),
        ("claim beat", 1),
        ("claim beat claim 9000", 1),
        ("claim beat claim 9001", 0),
        ("claim beat 30000 beat", 1),
        ("claim beat 30001 beat", 0),
    ] {
        let mut world = running();
        world.play_claims(steps);
        assert_eq!(
            world.notes_of(NoteKind::SecondProcess).len(),
            count,
            "{steps}"
        );
    }
}

#[test]
fn foreign_directory_is_refused_for_each_unfenced_broker_with_a_recent_heartbeat() {
    use BrokerState::*;
    for state in BrokerState::ALL {
        let is_refused = match state {
            Active | NeverHeard | Contested | ShuttingDown | InheritedShutdown => true,
            Quarantined | Demoted | Cordoned | FailedDisk => true,
            Late | Starting | Down => false,
            Unregistered => continue,
        };
        // The hold on replaced disks does not apply to a partition with one replica.
        let mut world = broker_states::cluster_with(state);
        world.topic("t", TOPIC, vec![partition(&[SUBJECT], &[SUBJECT], -1)]);

        let result = world.report_directory(SUBJECT, FOREIGN, 1);
        assert_eq!(result.is_err(), is_refused, "{state:?}");
    }
}

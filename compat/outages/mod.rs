//! Sick Java brokers under default Java producers, silent controllers and stops of everything, with
//! Kafka's timeouts. `make bench WHAT=outages` measures what clients wait during such faults.

mod bench;
mod cures;
mod false_alarms;
mod faulty;
mod load;
mod scenario;
mod silent_controller;
mod suite;
mod waits;
mod whole_stop;

pub(crate) use self::scenario::{burners, last};

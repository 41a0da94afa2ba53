//! Sick Java brokers under default Java producers, with Kafka's timeouts. `make bench WHAT=outages`
//! measures the same faults.

mod bench;
mod cures;
mod false_alarms;
mod faulty;
mod load;
mod scene;
mod suite;

pub(crate) use self::scene::{burners, last};

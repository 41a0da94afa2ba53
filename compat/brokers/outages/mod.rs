//! Sick Java brokers under default Java producers, with Kafka's timeouts: `make outages` and
//! `make bench WHAT=outages`.

mod bench;
mod cures;
mod false_alarms;
mod faulty;
mod load;
mod scene;
mod suite;

pub(super) use self::scene::{burners, last};

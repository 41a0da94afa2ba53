//! The measurements beside real brokers: `make bench` and `make bench-sick`.

include!("main.rs");

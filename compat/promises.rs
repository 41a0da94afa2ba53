//! One scene for each promise of the README that `make test` leaves to models: `make promises`.

include!("main.rs");

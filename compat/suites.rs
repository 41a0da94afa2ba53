//! The suites with a target of their own, such as `make chaos` and `make twins`.

include!("main.rs");

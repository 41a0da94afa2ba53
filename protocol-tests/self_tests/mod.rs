//! Tests of the crates `kraftd_harness` and `kraftd_test_support`.

mod changed_file;
mod differential;
mod timeout;

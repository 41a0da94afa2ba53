//! The attributes that give each slow test its program, in place of `#[test]`.
//!
//! A short and a long test of one subject share most of their code, so the programs share their
//! sources. Every program compiles and lints every test, but runs only its own.

use proc_macro::TokenStream;

/// A test of the program `compat`, which `make test` runs, and of `protocol` in a shared file.
#[proc_macro_attribute]
pub fn in_ci(_: TokenStream, function: TokenStream) -> TokenStream {
    test_of(&["compat", "protocol"], function)
}

/// A test of `compat-promises`, which `make promises` and CI run.
#[proc_macro_attribute]
pub fn in_promises(_: TokenStream, function: TokenStream) -> TokenStream {
    test_of(&["compat_promises"], function)
}

/// A test of `compat-long` or `protocol-long`, which `make test-all` runs.
#[proc_macro_attribute]
pub fn in_long_form(_: TokenStream, function: TokenStream) -> TokenStream {
    test_of(&["compat_long", "protocol_long"], function)
}

/// A test of `compat-suites`. It needs the settings of its own target, such as `make chaos`, which
/// `make test-all` or `make soak` calls.
#[proc_macro_attribute]
pub fn in_own_target(_: TokenStream, function: TokenStream) -> TokenStream {
    test_of(&["compat_suites"], function)
}

/// A measurement of `compat-benchmarks`, for `make bench` and `make bench-sick`.
#[proc_macro_attribute]
pub fn as_benchmark(_: TokenStream, function: TokenStream) -> TokenStream {
    test_of(&["compat_benchmarks"], function)
}

fn test_of(programs: &[&str], function: TokenStream) -> TokenStream {
    let program = std::env::var("CARGO_CRATE_NAME").expect("Cargo names the program");
    let attribute = match programs.contains(&program.as_str()) {
        true => "#[test]",
        false => "#[allow(dead_code, clippy::unwrap_used)]",
    };
    let mut marked: TokenStream = attribute.parse().expect("a valid attribute");
    marked.extend(function);
    marked
}

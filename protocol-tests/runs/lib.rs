//! The attributes that give each system test of `compat/` its group, in place of `#[test]`.
//!
//! The group becomes the last part of the test's name, as in `brokers::life::broker_works::test`.
//! So one program has all system tests, and `make system-tests` selects a group by that name.

use proc_macro::{TokenStream, TokenTree};

/// One of the few system tests of `make test`, for which every user waits.
#[proc_macro_attribute]
pub fn in_test(_: TokenStream, function: TokenStream) -> TokenStream {
    test_in_group("test", function)
}

/// A system test of `make ci`.
#[proc_macro_attribute]
pub fn in_ci(_: TokenStream, function: TokenStream) -> TokenStream {
    test_in_group("ci", function)
}

/// A system test of `make ci` for a promise of the README. A release repeats it with Kafka 3.9.
#[proc_macro_attribute]
pub fn in_promises(_: TokenStream, function: TokenStream) -> TokenStream {
    test_in_group("promises", function)
}

/// A system test for which CI has no time. `make test-all` runs it.
#[proc_macro_attribute]
pub fn in_long_form(_: TokenStream, function: TokenStream) -> TokenStream {
    test_in_group("long", function)
}

/// A system test that needs the settings of its suite, from `protocol-tests/tasks/suites/`.
#[proc_macro_attribute]
pub fn with_suite(_: TokenStream, function: TokenStream) -> TokenStream {
    test_in_group("suite", function)
}

/// A measurement of `make bench`.
#[proc_macro_attribute]
pub fn as_benchmark(_: TokenStream, function: TokenStream) -> TokenStream {
    test_in_group("bench", function)
}

/// Keeps the function, and adds a module of the same name with a test that calls it.
fn test_in_group(group: &str, function: TokenStream) -> TokenStream {
    let is_keyword = |token: &TokenTree| token.to_string() == "fn";
    let mut from_keyword = function
        .clone()
        .into_iter()
        .skip_while(|token| !is_keyword(token));
    let name = from_keyword
        .nth(1)
        .expect("the attribute is for a function");

    // Clippy allows `unwrap` only in the function that has `#[test]`.
    let head = format!(
        "mod {name} {{ #[test] fn {group}() {{ super::{name}() }} }} #[allow(clippy::unwrap_used)]"
    );
    let mut items: TokenStream = head.parse().expect("valid Rust");
    items.extend(function);
    items
}

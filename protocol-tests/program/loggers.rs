//! Loggers that are parts of a module.

use crate::setup::controller::Kraftd;
use crate::setup::program::serve;

#[test]
fn loggers_for_loading_and_registration_select_their_lines() {
    let node = Kraftd::start(&[]).stop();
    let texts = ["Publishing the committed", "Registering this controller"];
    for (logger, expected) in ["load", "register"].into_iter().zip(texts) {
        let filter = format!("error,kraftd::node::{logger}=debug");
        let server = serve(node.start().env("RUST_LOG", filter));
        let first = server.output.await_line("");
        assert!(first.contains(expected), "{first}");
    }
}

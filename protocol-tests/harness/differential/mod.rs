//! Compares kraftd's responses and records with those of the Java controller: of a running one in
//! `compat/differential/`, and of a recorded one in `protocol-tests/recorded/`.

pub mod bindings;
pub mod requests;
pub mod tree;

//! JAAS: the entries of `sasl.jaas.config`, and the file of `java.security.auth.login.config`.

mod entry;
mod file;
mod tokens;

pub use entry::{Entry, KEY, parse};
pub use file::{File, PROPERTY, Section, parse_file};

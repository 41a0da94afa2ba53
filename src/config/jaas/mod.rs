//! JAAS: the entries of `sasl.jaas.config`, and the file of `java.security.auth.login.config`.

mod entry;
mod file;
mod tokens;

pub use entry::{Entry, EntryError, KEY, parse};
pub use file::{File, FileError, PROPERTY, PathError, Section, SectionError, parse_file};

//! One image for people and programs: a tree of named nodes like that of Kafka's metadata shell,
//! as JSON and as text.
//!
//! A [`View`] is an image, its position in the log ([`Provenance`]), and whether secrets are shown.
//! Nodes are created on demand: `topics/byName/foo/0` in an image of a million partitions reads one
//! topic, and a listing is written line by line.
//!
//! Paths and names are the shell's, below its `/image`: `topics/byName/foo/0`, `cluster/brokers/1`,
//! `configs/TOPIC:foo/retention.ms`, ... [`nodes`] lists the differences and their reasons.
//!
//! | job | file | function |
//! |---|---|---|
//! | find the node that a path selects | `nodes.rs` | `find` |
//! | list a directory | `nodes.rs` | `children` |
//! | give a leaf Kafka's field names | `leaf.rs` | `json` |
//! | write a subtree as JSON | `json.rs` | `of` |
//! | write a subtree as text | `text.rs` | `write` |
//! | keep a user's name on one line | `names.rs` | `one_line` |
//!
//! [`secrets`] says which values are masked.

pub mod json;
pub(crate) mod leaf;
pub(crate) mod names;
pub mod nodes;
mod provenance;
pub mod secrets;
#[cfg(test)]
pub(super) mod tests;
pub mod text;

pub use kraftd_core::types::time::iso_time;
pub use leaf::Leaf;
pub use nodes::{Directory, Node, Unknown, View};
pub use provenance::Provenance;

//! Compact containers, most of which share their unchanged parts between clones. They know nothing
//! of Kafka.

pub(super) mod index;
pub(super) mod intern;
pub(super) mod ordered;
pub(super) mod slots;
pub(super) mod small;
pub(super) mod table;

//! The queries and the file of `kraftd elect`. [`crate::advice::elect`] decides.

pub(crate) mod answers;
pub(crate) mod saved;

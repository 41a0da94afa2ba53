//! Collects the views of all controllers: `survey` finds the nodes, and `view` reads one.

pub(crate) mod survey;
pub(crate) mod view;

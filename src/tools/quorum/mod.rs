//! Compares the views of all controllers: `survey` finds the nodes, `view` reads one, `members`
//! combines the views, and `findings` names the contradictions.

pub(crate) mod findings;
pub(crate) mod members;
pub(crate) mod outline;
pub(crate) mod survey;
pub(crate) mod view;

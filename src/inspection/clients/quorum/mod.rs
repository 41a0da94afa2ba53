//! Collects the views of all controllers: `survey` finds the nodes, and `view` reads one.
//! `listed_addresses` finds out where the addresses in brokers' lists of controllers lead.

pub(crate) mod listed_addresses;
pub(crate) mod survey;
pub(crate) mod view;

//! Collects the views of all controllers: `survey` finds the nodes, and `view` reads one.
//! `address_tests` finds out where the addresses in the brokers' lists of controllers lead.

pub(crate) mod address_tests;
pub(crate) mod survey;
pub(crate) mod view;

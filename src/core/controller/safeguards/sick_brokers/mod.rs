//! Brokers that send heartbeats, but do not work.
//!
//! A [`Watch`] collects two kinds of facts: how far each broker has applied the metadata
//! (`applied_offset`), and which followers stand still behind their leaders (`track`, chosen by
//! `sample`). `verdict` turns the pattern of these facts into diagnoses. Observers and commands use
//! the same watch, through `outside`.
//!
//! Only the active controller acts (`failover`). It lists the broker in the metadata, takes its
//! partitions away (`moves`) unless they still work (`output`), and later tries it with one
//! partition (`trial`).

mod applied_offset;
mod failover;
mod moves;
mod output;
mod outside;
mod sample;
#[cfg(test)]
mod tests;
mod times;
mod track;
mod trial;
mod verdict;
mod watch;

pub(super) use failover::Sickness;
pub use outside::{OutsideWatch, Reaction};
pub use watch::Watch;

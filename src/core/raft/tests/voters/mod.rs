//! Changes of the voters and of their endpoints.

mod change;
mod moves;
mod update;
mod voter_updates;

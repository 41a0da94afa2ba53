//! What the tests of several modules share.

mod seeded;

pub(crate) use seeded::seeded_config;

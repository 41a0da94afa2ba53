//! ACLs, SCRAM credentials and delegation tokens.

pub mod acls;
pub mod authorize;
pub mod scram;
#[cfg(test)]
mod tests;
pub mod tokens;

//! Which parts of the consensus core may use the whole state machine.

use super::code::{Source, regex};
use super::finding::Finding;

const RAFT: &str = "src/core/raft/";

/// The folders whose code gets only a view or some parts of the state machine.
const RESTRICTED: [&str; 5] = ["extensions/", "follower/", "leader/", "log/", "voters/"];

/// This folder connects the extensions with the protocol, and so needs both.
const PROCEDURES: &str = "extensions/procedures/";

/// Code that can name `Raft` can change the epoch, the role and the vote.
pub(crate) fn whole_state_machine(source: &Source) -> Vec<Finding> {
    let Some(path) = source.path.strip_prefix(RAFT) else {
        return Vec::new();
    };
    let is_restricted = RESTRICTED.iter().any(|folder| path.starts_with(folder));
    if !is_restricted || path.starts_with(PROCEDURES) {
        return Vec::new();
    }

    let name = regex(r"\bRaft\b");
    let lines = source.product_lines();
    let findings = lines
        .filter(|(_, code)| name.is_match(code))
        .map(|(line, _)| Finding {
            path: source.path.clone(),
            line,
            text: "names `Raft`: return the result, and let the caller apply it".to_owned(),
        });
    findings.collect()
}

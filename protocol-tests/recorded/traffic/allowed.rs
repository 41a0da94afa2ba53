//! The intended differences between the recording and its replay.

/// Requests that are not sent again.
pub(super) const LEFT_OUT: [(&str, &str); 2] = [
    (
        "ControllerRegistration",
        "Java's controller registers itself, and so does kraftd",
    ),
    (
        "Fetch",
        "their number depends on time: only those that look for the leader are sent, and the \
         whole log is compared instead",
    ),
];

/// (API, releases, reason).
pub(super) const DIFFERENCES: &[(&str, &[&str], &str)] = &[(
    "UpdateFeatures",
    &["3.9.2", "4.0.2", "4.1.2", "4.2.1", "4.3.1"],
    "the error names the levels of 4.4.0; and since 4.0 one invalid level rejects all (KIP-1022)",
)];

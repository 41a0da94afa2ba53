//! Kafka's names for the codes in an ACL.

/// Returns `names[code]`, or the first name (the one for unknown codes) if `code` is out of range.
fn name_at(names: &[&'static str], code: i8) -> &'static str {
    let index = usize::try_from(code).unwrap_or(0);
    names.get(index).copied().unwrap_or(names[0])
}

const UNKNOWN: &str = "UNKNOWN";

/// The name of a resource type.
pub fn resource_type_name(code: i8) -> &'static str {
    const NAMES: [&str; 8] = [
        UNKNOWN,
        "ANY",
        "TOPIC",
        "GROUP",
        "CLUSTER",
        "TRANSACTIONAL_ID",
        "DELEGATION_TOKEN",
        "USER",
    ];
    name_at(&NAMES, code)
}

/// The name of a resource type as Kafka's authorizer logs it.
pub(super) fn resource_type_log_name(code: i8) -> &'static str {
    const NAMES: [&str; 8] = [
        "Unknown",
        "Any",
        "Topic",
        "Group",
        "Cluster",
        "TransactionalId",
        "DelegationToken",
        "User",
    ];
    name_at(&NAMES, code)
}

/// The name of a pattern type.
pub fn pattern_type_name(code: i8) -> &'static str {
    name_at(&[UNKNOWN, "ANY", "MATCH", "LITERAL", "PREFIXED"], code)
}

/// The name of an operation.
pub fn operation_name(code: i8) -> &'static str {
    const NAMES: [&str; 16] = [
        UNKNOWN,
        "ANY",
        "ALL",
        "READ",
        "WRITE",
        "CREATE",
        "DELETE",
        "ALTER",
        "DESCRIBE",
        "CLUSTER_ACTION",
        "DESCRIBE_CONFIGS",
        "ALTER_CONFIGS",
        "IDEMPOTENT_WRITE",
        "CREATE_TOKENS",
        "DESCRIBE_TOKENS",
        "TWO_PHASE_COMMIT",
    ];
    name_at(&NAMES, code)
}

/// The name of a permission type.
pub fn permission_name(code: i8) -> &'static str {
    name_at(&[UNKNOWN, "ANY", "DENY", "ALLOW"], code)
}

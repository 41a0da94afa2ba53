//! Kafka's names for the codes in an ACL.

/// The name with this code as its index. An unknown code gets the first name.
fn name_at(names: &[&'static str], number: i8) -> &'static str {
    let index = usize::try_from(number).unwrap_or(0);
    names.get(index).copied().unwrap_or(names[0])
}

const UNKNOWN: &str = "UNKNOWN";

/// The name of a resource type.
pub fn resource_type_name(number: i8) -> &'static str {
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
    name_at(&NAMES, number)
}

/// The name of a resource type as Kafka's authorizer logs it.
pub(super) fn resource_word(number: i8) -> &'static str {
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
    name_at(&NAMES, number)
}

/// The name of a pattern type.
pub fn pattern_name(number: i8) -> &'static str {
    name_at(&[UNKNOWN, "ANY", "MATCH", "LITERAL", "PREFIXED"], number)
}

/// The name of an operation.
pub fn operation_name(number: i8) -> &'static str {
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
    name_at(&NAMES, number)
}

/// The name of a permission type.
pub fn permission_name(number: i8) -> &'static str {
    name_at(&[UNKNOWN, "ANY", "DENY", "ALLOW"], number)
}

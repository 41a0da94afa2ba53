//! Requests for client quotas and SCRAM credentials.

use crate::wire::check::Kind::{Array, Bool, Bytes, Int8, Int32, Int64, Str, Struct};
use crate::wire::check::{Field, Shape, field};

pub(crate) static ALTER_CLIENT_QUOTAS: Shape = Shape {
    flexible_from: 1,
    fields: &[
        field("Entries", Array(&Struct(QUOTA_ENTRY))),
        field("ValidateOnly", Bool),
    ],
};

const QUOTA_ENTRY: &[Field] = &[
    field("Entity", Array(&Struct(QUOTA_ENTITY))),
    field("Ops", Array(&Struct(QUOTA_OPERATION))),
];

const QUOTA_ENTITY: &[Field] = &[
    field("EntityType", Str),
    field("EntityName", Str).nullable(),
];

const QUOTA_OPERATION: &[Field] = &[
    field("Key", Str),
    // A floating-point number of eight bytes.
    field("Value", Int64),
    field("Remove", Bool),
];

pub(crate) static DESCRIBE_USER_SCRAM_CREDENTIALS: Shape = Shape {
    flexible_from: 0,
    fields: &[field("Users", Array(&Struct(&[field("Name", Str)]))).nullable()],
};

pub(crate) static ALTER_USER_SCRAM_CREDENTIALS: Shape = Shape {
    flexible_from: 0,
    fields: &[
        field("Deletions", Array(&Struct(SCRAM_DELETION))),
        field("Upsertions", Array(&Struct(SCRAM_UPSERTION))),
    ],
};

const SCRAM_DELETION: &[Field] = &[field("Name", Str), field("Mechanism", Int8)];

const SCRAM_UPSERTION: &[Field] = &[
    field("Name", Str),
    field("Mechanism", Int8),
    field("Iterations", Int32),
    field("Salt", Bytes),
    field("SaltedPassword", Bytes),
];

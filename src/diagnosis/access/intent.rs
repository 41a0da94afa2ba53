//! The permissions that a client needs for its work.

use kraftd_common::{Failure, FailureKind};

use super::{Operation, Resource};

/// What the user asks about, from the flags of `kraftd access` or the parameters of the API.
pub struct ClientIntent<'a> {
    pub operation: Option<Operation>,
    pub is_producer: bool,
    pub is_consumer: bool,
    pub has_principal: bool,
    /// The named resources. If there is a topic, it comes first.
    pub resources: Vec<Resource<'a>>,
}

impl<'a> ClientIntent<'a> {
    /// The permissions to check, of which there is at least one. For a producer or a consumer, they
    /// include DESCRIBE: READ and WRITE imply it, but an ACL can deny it. They omit
    /// IDEMPOTENT_WRITE, because a producer that may write to a topic may also get a producer id.
    ///
    /// # Errors
    /// Fails if the arguments do not fit together.
    pub fn permissions(&self) -> Result<Vec<(Operation, Resource<'a>)>, Failure> {
        use Resource::{Group, Topic, TransactionalId};
        let invalid = |message: &str| Err(FailureKind::Invalid.with(message));

        let main_operation = match (
            self.operation,
            self.is_producer,
            self.is_consumer,
            &self.resources[..],
        ) {
            (Some(operation), false, false, [only]) => return Ok(vec![(operation, *only)]),
            (Some(_), false, false, _) => return invalid("name exactly one resource"),
            (None, true, false, [Topic(_)] | [Topic(_), TransactionalId(_)]) => Operation::Write,
            (None, false, true, [Topic(_)] | [Topic(_), Group(_)]) => Operation::Read,
            (None, true, false, _) => {
                return invalid("a producer needs a topic, and may have a transactional id");
            }
            (None, false, true, _) => {
                return invalid("a consumer needs a topic, and may have a group");
            }
            _ => return invalid("give exactly one of operation, producer and consumer"),
        };
        if !self.has_principal {
            return invalid("name the principal of the client");
        }

        let resources = self.resources.iter();
        Ok(resources
            .flat_map(|resource| {
                [
                    (main_operation, *resource),
                    (Operation::Describe, *resource),
                ]
            })
            .collect())
    }
}

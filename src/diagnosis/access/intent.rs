//! Translates what a client wants to do, such as produce or consume, into the permissions that it
//! needs.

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
    /// Returns the permissions to check, of which there is at least one.
    ///
    /// For a producer or a consumer, they include DESCRIBE. An ACL that allows READ or WRITE also
    /// allows DESCRIBE, but another ACL can deny it. They omit IDEMPOTENT_WRITE, because a producer
    /// that may write to a topic may also get a producer id.
    ///
    /// # Errors
    /// Fails if the combination of arguments is invalid, such as a producer without a topic.
    pub fn permissions(&self) -> Result<Vec<(Operation, Resource<'a>)>, Failure> {
        use Resource::{Group, Topic, TransactionalId};
        let invalid_arguments = |message: &str| Err(FailureKind::Invalid.with(message));

        let main_operation = match (
            self.operation,
            self.is_producer,
            self.is_consumer,
            &self.resources[..],
        ) {
            (Some(operation), false, false, [resource]) => return Ok(vec![(operation, *resource)]),
            (Some(_), false, false, _) => return invalid_arguments("name exactly one resource"),
            (None, true, false, [Topic(_)] | [Topic(_), TransactionalId(_)]) => Operation::Write,
            (None, false, true, [Topic(_)] | [Topic(_), Group(_)]) => Operation::Read,
            (None, true, false, _) => {
                return invalid_arguments(
                    "a producer needs a topic, and may have a transactional id",
                );
            }
            (None, false, true, _) => {
                return invalid_arguments("a consumer needs a topic, and may have a group");
            }
            _ => return invalid_arguments("give exactly one of operation, producer and consumer"),
        };
        if !self.has_principal {
            return invalid_arguments("name the principal of the client");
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

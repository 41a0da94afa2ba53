//! The permissions that a client needs for its work.

use kraftd_common::{Failure, FailureKind};

use super::{Operation, Resource};

/// The words of a question, from flags or parameters.
pub struct Intent<'a> {
    pub operation: Option<Operation>,
    pub is_producer: bool,
    pub is_consumer: bool,
    pub has_principal: bool,
    /// A topic first.
    pub resources: Vec<Resource<'a>>,
}

impl<'a> Intent<'a> {
    /// At least one. READ and WRITE imply DESCRIBE, but an ACL can deny it. A producer that may
    /// write to a topic may also get a producer id.
    ///
    /// # Errors
    /// Which words do not fit together.
    pub fn permissions(&self) -> Result<Vec<(Operation, Resource<'a>)>, Failure> {
        use Resource::{Group, Topic, TransactionalId};
        let invalid = |message: &str| Err(FailureKind::Invalid.with(message));

        let main = match (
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
            .flat_map(|resource| [(main, *resource), (Operation::Describe, *resource)])
            .collect())
    }
}

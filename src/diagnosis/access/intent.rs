//! The permissions that a client needs for its work.

use kraftd_common::Failure;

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
        let main = match (
            self.operation,
            self.is_producer,
            self.is_consumer,
            &self.resources[..],
        ) {
            (Some(operation), false, false, [only]) => return Ok(vec![(operation, *only)]),
            (Some(_), false, false, _) => return Err("name exactly one resource".into()),
            (None, true, false, [Topic(_)] | [Topic(_), TransactionalId(_)]) => Operation::Write,
            (None, false, true, [Topic(_)] | [Topic(_), Group(_)]) => Operation::Read,
            (None, true, false, _) => {
                return Err("a producer needs a topic, and may have a transactional id".into());
            }
            (None, false, true, _) => {
                return Err("a consumer needs a topic, and may have a group".into());
            }
            _ => return Err("give exactly one of operation, producer and consumer".into()),
        };
        if !self.has_principal {
            return Err("name the principal of the client".into());
        }
        let resources = self.resources.iter();
        Ok(resources
            .flat_map(|it| [(main, *it), (Operation::Describe, *it)])
            .collect())
    }
}

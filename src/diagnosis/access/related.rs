//! Permissions on other resources that a client needs besides, or that are enough instead.

use kraftd_core::controller::security::authorize::{is_for, is_to};
use kraftd_core::image::Acl;

use super::{ALLOW, Answer, Evidence, Operation, PREFIXED, Question, Resource, outcome};

const ANY_TOPIC: &str = "WRITE on any topic is enough for an idempotent producer.";

impl Question<'_> {
    /// The entries that allow the operation to the principal on some resource of this type.
    fn grants<'e>(&self, kind: i8, evidence: Evidence<'e>) -> impl Iterator<Item = &'e Acl> {
        evidence.acls.in_order().filter(move |acl| {
            (acl.resource_type, acl.permission_type) == (kind, ALLOW)
                && is_to(acl, self.operation)
                && self.principal.as_ref().is_some_and(|it| is_for(acl, it))
        })
    }

    /// Unless the answer is a denial, says what a client needs beyond the question.
    pub(super) fn mark_partial(&self, answer: &mut Answer, evidence: Evidence<'_>) {
        use Resource::{Group, Topic, TransactionalId};
        let (other, need) = match (self.operation, self.resource) {
            (Operation::Read, Topic(_)) => (
                Group(""),
                "a consumer in a group also needs READ on the group (--consumer --group NAME)",
            ),
            (Operation::Read, Group(_)) => (
                Topic(""),
                "a consumer also needs READ on its topics (--consumer --topic NAME)",
            ),
            (Operation::Write, Topic(_)) => (
                TransactionalId(""),
                "a producer with transactions also needs WRITE on its transactional id \
                 (--producer --transactional-id ID)",
            ),
            (Operation::Write, TransactionalId(_)) => (
                Topic(""),
                "a producer also needs WRITE on its topics (--producer --topic NAME)",
            ),
            _ => return,
        };
        let (kind, rules) = (other.parts().0, self.rules());
        let who = self.principal.as_ref().map(ToString::to_string);
        if answer.allowed == Some(false)
            || who.is_none_or(|it| rules.super_users.contains(&it))
            || self.also.iter().any(|it| it.1.parts().0 == kind)
        {
            return;
        }
        let may_have =
            rules.allow_everyone_if_no_acl_found || self.grants(kind, evidence).next().is_some();
        let lack = if may_have {
            ""
        } else {
            " This principal has no such ACL at all."
        };
        answer.is_partial = true;
        answer.notes.insert(0, format!("Partial: {need}.{lack}"));
    }

    /// Since Kafka 2.8, InitProducerId accepts either permission (KIP-679).
    pub(super) fn or_any_topic(&self, mut own: Answer, evidence: Evidence<'_>) -> Answer {
        let Some(principal) = &self.principal else {
            own.is_partial = true;
            own.notes.insert(0, format!("Partial: {ANY_TOPIC}"));
            return own;
        };
        let writing = Question {
            operation: Operation::Write,
            ..self.clone()
        };
        let (kind, rules) = (Resource::Topic("").parts().0, self.rules());
        // No topic has a space in its name, so these stand for topics without a literal entry.
        let names = writing
            .grants(kind, evidence)
            .map(|acl| match acl.pattern_type {
                PREFIXED => format!("{} ", acl.resource_name),
                _ => acl.resource_name.clone(),
            });
        let best = [" ".to_owned()]
            .into_iter()
            .chain(names)
            .max_by_key(|name| {
                let entries = Vec::from_iter(evidence.acls.about(kind, name));
                Answer::rank(outcome(writing.range(&rules, principal, &entries)))
            });
        let best = best.unwrap_or_default();
        let mut other = self.of_other(Operation::Write, Resource::Topic(&best), evidence);
        if Answer::rank(other.allowed) > Answer::rank(own.allowed) {
            other.notes.insert(0, ANY_TOPIC.to_owned());
            return other;
        }
        if own.allowed == Some(false) {
            own.notes.insert(
                0,
                format!("{ANY_TOPIC} This principal may write to no topic."),
            );
        }
        own
    }
}

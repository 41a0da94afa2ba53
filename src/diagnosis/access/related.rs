//! Permissions on other resources that a client also needs, or that are enough instead.

use kraftd_core::controller::security::authorize::{matches_operation, matches_principal};
use kraftd_core::image::Acl;

use super::{
    ALLOW, Answer, Evidence, Operation, PREFIXED, Question, Resource, allowed_for_all_addresses,
};

const ANY_TOPIC_RULE: &str = "WRITE on any topic is enough for an idempotent producer.";

impl Question<'_> {
    /// The ACLs that allow the operation to the principal on any resource of the type `kind`.
    fn allowing_acls<'e>(&self, kind: i8, evidence: Evidence<'e>) -> impl Iterator<Item = &'e Acl> {
        evidence.acls.in_order().filter(move |acl| {
            acl.resource_type == kind
                && acl.permission_type == ALLOW
                && matches_operation(acl, self.operation)
                && self
                    .principal
                    .as_ref()
                    .is_some_and(|principal| matches_principal(acl, principal))
        })
    }

    /// Adds a note if a real client needs a further permission that the question does not cover.
    pub(super) fn mark_partial(&self, answer: &mut Answer, evidence: Evidence<'_>) {
        use Resource::{Group, Topic, TransactionalId};
        let (other_resource, need) = match (self.operation, self.resource) {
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

        // The note is useless after a denial, for a list or a super user, and if the question
        // covers the other resource.
        let (kind, _) = other_resource.parts();
        let rules = self.rules();
        let principal = self.principal.as_ref().map(ToString::to_string);
        if answer.allowed == Some(false)
            || principal.is_none_or(|name| rules.super_users.contains(&name))
            || self
                .further_permissions
                .iter()
                .any(|(_, resource)| resource.parts().0 == kind)
        {
            return;
        }

        let may_have_permission = rules.allow_everyone_if_no_acl_found
            || self.allowing_acls(kind, evidence).next().is_some();
        let warning = if may_have_permission {
            ""
        } else {
            " This principal has no such ACL at all."
        };
        answer.is_partial = true;
        answer.notes.insert(0, format!("Partial: {need}.{warning}"));
    }

    /// Completes the answer for IDEMPOTENT_WRITE on the cluster. Since Kafka 2.8, InitProducerId
    /// also accepts WRITE on any topic instead (KIP-679).
    pub(super) fn or_write_on_any_topic(
        &self,
        mut by_cluster: Answer,
        evidence: Evidence<'_>,
    ) -> Answer {
        let Some(principal) = &self.principal else {
            by_cluster.is_partial = true;
            by_cluster
                .notes
                .insert(0, format!("Partial: {ANY_TOPIC_RULE}"));
            return by_cluster;
        };

        let write_question = Question {
            operation: Operation::Write,
            ..self.clone()
        };
        let (kind, _) = Resource::Topic("").parts();
        let rules = self.rules();

        // Try one topic for each allowing ACL, and one that no ACL names. No real topic has a space
        // in its name, so such a name matches no literal ACL.
        let names =
            write_question
                .allowing_acls(kind, evidence)
                .map(|acl| match acl.pattern_type {
                    PREFIXED => format!("{} ", acl.resource_name),
                    _ => acl.resource_name.clone(),
                });
        let best_topic = [" ".to_owned()]
            .into_iter()
            .chain(names)
            .max_by_key(|name| {
                let entries = Vec::from_iter(evidence.acls.matching(kind, name));
                Answer::rank(allowed_for_all_addresses(
                    write_question.decide_for_addresses(&rules, principal, &entries),
                ))
            });
        let best_topic = best_topic.unwrap_or_default();

        let mut by_topic =
            self.answer_for_other(Operation::Write, Resource::Topic(&best_topic), evidence);
        if Answer::rank(by_topic.allowed) > Answer::rank(by_cluster.allowed) {
            by_topic.notes.insert(0, ANY_TOPIC_RULE.to_owned());
            return by_topic;
        }
        if by_cluster.allowed == Some(false) {
            by_cluster.notes.insert(
                0,
                format!("{ANY_TOPIC_RULE} This principal may write to no topic."),
            );
        }
        by_cluster
    }
}

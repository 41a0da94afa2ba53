//! Handles the cases in which a client needs a second permission on another resource, or in which a
//! permission on another resource is an alternative.

use kraftd_core::controller::security::authorize::{matches_operation, matches_principal};
use kraftd_core::image::Acl;

use super::{ALLOW, Answer, Evidence, Operation, PREFIXED_PATTERN_TYPE, Question, Resource};

const ANY_TOPIC_RULE_TEXT: &str = "WRITE on any topic is enough for an idempotent producer.";

impl Question<'_> {
    /// The ACLs that allow the operation to the principal on any resource of this type.
    fn allowing_acls<'e>(
        &self,
        resource_type: i8,
        evidence: Evidence<'e>,
    ) -> impl Iterator<Item = &'e Acl> {
        evidence.acls.in_order().filter(move |acl| {
            acl.resource_type == resource_type
                && acl.permission_type == ALLOW
                && matches_operation(acl, self.operation)
                && self
                    .principal
                    .as_ref()
                    .is_some_and(|principal| matches_principal(acl, principal))
        })
    }

    /// Marks the answer as partial, with a note, if a real client also needs a permission that the
    /// user has not asked about.
    pub(super) fn mark_if_partial(&self, answer: &mut Answer, evidence: Evidence<'_>) {
        use Resource::{Group, Topic, TransactionalId};
        let (other_resource, requirement) = match (self.operation, self.resource) {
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

        // Omit the note if access is denied anyway, if no principal was named, if the principal is
        // a super user, or if the user has also asked about the other resource.
        let (resource_type, _) = other_resource.type_and_name();
        let rules = self.authorizer_rules();
        let principal = self.principal.as_ref().map(ToString::to_string);
        if answer.allowed == Some(false)
            || principal.is_none_or(|name| rules.super_users.contains(&name))
            || self
                .further_permissions
                .iter()
                .any(|(_, resource)| resource.type_and_name().0 == resource_type)
        {
            return;
        }

        let may_have_permission = rules.allow_everyone_if_no_acl_found
            || self.allowing_acls(resource_type, evidence).next().is_some();
        let warning = if may_have_permission {
            ""
        } else {
            " This principal has no such ACL at all."
        };
        answer.mark_partial(&format!("{requirement}.{warning}"));
    }

    /// Extends the answer for IDEMPOTENT_WRITE on the cluster with its alternative. Since Kafka
    /// 2.8, InitProducerId also accepts WRITE on any topic (KIP-679).
    pub(super) fn or_write_on_any_topic(
        &self,
        mut cluster_answer: Answer,
        evidence: Evidence<'_>,
    ) -> Answer {
        let Some(principal) = &self.principal else {
            cluster_answer.mark_partial(ANY_TOPIC_RULE_TEXT);
            return cluster_answer;
        };

        let write_question = Question {
            operation: Operation::Write,
            ..self.clone()
        };
        let (resource_type, _) = Resource::Topic("").type_and_name();
        let rules = self.authorizer_rules();

        // Find the topic name with the most permissive decision. Try one name for each ALLOW ACL,
        // and one name that no ACL mentions. The made-up names end with a space, which no real
        // topic has, so they match no ACL for a specific topic.
        let topic_names =
            write_question
                .allowing_acls(resource_type, evidence)
                .map(|acl| match acl.pattern_type {
                    PREFIXED_PATTERN_TYPE => format!("{} ", acl.resource_name),
                    _ => acl.resource_name.clone(),
                });
        let best_topic = [" ".to_owned()]
            .into_iter()
            .chain(topic_names)
            .max_by_key(|name| {
                let matching_acls = Vec::from_iter(evidence.acls.matching(resource_type, name));
                let (allowed, _) =
                    write_question.decide_for_addresses(&rules, principal, &matching_acls);
                Answer::permissiveness(allowed)
            });
        let best_topic = best_topic.unwrap_or_default();

        let mut topic_answer = self.answer_for_other_permission(
            Operation::Write,
            Resource::Topic(&best_topic),
            evidence,
        );
        if Answer::permissiveness(topic_answer.allowed)
            > Answer::permissiveness(cluster_answer.allowed)
        {
            topic_answer.notes.insert(0, ANY_TOPIC_RULE_TEXT.to_owned());
            return topic_answer;
        }
        if cluster_answer.allowed == Some(false) {
            cluster_answer.notes.insert(
                0,
                format!("{ANY_TOPIC_RULE_TEXT} This principal may write to no topic."),
            );
        }
        cluster_answer
    }
}

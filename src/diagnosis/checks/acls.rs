//! Reports ACLs on which the authorizer of Kafka's brokers fails.
//!
//! Old releases stored an ACL whose principal lacks its type, such as `billing` in place of
//! `User:billing`. The authorizer throws on it for every principal except a super user.

use kraftd_core::controller::security::authorize::Resource;
use kraftd_core::image::Acl;
use kraftd_core::types::format::count;
use kraftd_core::types::shell::word;

use super::table::Check;
use crate::access::{describe_acl, lacks_principal_type};
use crate::facts::subject::Subject;
use crate::finding::Finding;

pub(super) fn finding(subject: &Subject<'_>) -> Option<Finding> {
    let acls = subject.image().acls().in_order();
    let invalid = Vec::from_iter(acls.filter(|acl| lacks_principal_type(acl)));
    let first = invalid.first()?;

    let text = format!(
        "The principal of {} has no type, as in: {}. Brokers fail every request for that \
         resource, except those of super users.",
        count(invalid.len(), "ACL"),
        describe_acl(first)
    );
    // The tool refuses such a principal in its filter, so it cannot remove only this ACL.
    let advice = format!(
        "Run `kafka-acls.sh --remove --force {}`. That removes ALL ACLs of the resource, so \
         first note the others, which `kraftd state` lists, and then add them again.",
        resource_options(first)
    );

    let (topic_type, _) = Resource::Topic("").type_and_name();
    let broken_topics = subject.image().topics_unordered().filter(|topic| {
        let mut of_topics = invalid.iter().filter(|acl| acl.resource_type == topic_type);
        of_topics.any(|acl| acl.matches_name(topic.name()))
    });
    let mut topics = Vec::from_iter(broken_topics.map(|topic| topic.name().into()));
    topics.sort();

    Some(Finding {
        topics,
        ..Finding::new(Check::AclInvalid, text, advice)
    })
}

/// The options of `kafka-acls.sh` that select the resource pattern of `acl`.
fn resource_options(acl: &Acl) -> String {
    let options = [
        (Resource::Topic(""), "--topic"),
        (Resource::Group(""), "--group"),
        (Resource::TransactionalId(""), "--transactional-id"),
        (Resource::DelegationToken(""), "--delegation-token"),
        (Resource::User(""), "--user-principal"),
    ];
    let named = options
        .into_iter()
        .find(|(resource, _)| resource.type_and_name().0 == acl.resource_type);
    let Some((_, option)) = named else {
        return "--cluster".to_owned();
    };

    let pattern = if acl.is_prefixed() {
        " --resource-pattern-type prefixed"
    } else {
        ""
    };
    format!("{option} {}{pattern}", word(&acl.resource_name))
}

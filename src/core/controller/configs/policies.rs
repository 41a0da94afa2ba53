//! Policies for new topics and changed configs, from rules in `server.properties`. Like Kafka's
//! policy classes, they apply after the replicas are placed and the new configs are validated.

use regex::Regex;

use crate::controller::policy_violation;
use crate::image::{ConfigResource, configs};
use crate::keys::pattern::{PatternError, whole};
use crate::keys::policy::{AlterConfigRules, CreateTopicRules};
use crate::keys::{Key, TOPIC_KEYS};
use crate::types::ApiError;

/// The rules that replace Kafka's `CreateTopicPolicy` and `AlterConfigPolicy`.
#[derive(Clone, Debug, Default)]
pub struct Policies {
    create_topic: CreateTopicRules,
    alter_config: AlterConfigRules,
    /// The compiled pattern that the whole name of a new topic must match.
    name_regex: Option<Regex>,
}

impl Policies {
    /// Compiles the rules of both policies.
    ///
    /// # Errors
    /// If the name pattern is not a regular expression.
    pub fn new(
        create_topic: CreateTopicRules,
        alter_config: AlterConfigRules,
    ) -> Result<Self, PatternError> {
        let pattern = create_topic.name_pattern.as_ref();
        let name_regex = pattern.map(|pattern| whole(pattern)).transpose()?;
        Ok(Self {
            create_topic,
            alter_config,
            name_regex,
        })
    }

    /// Rejects a new topic that violates the policy.
    pub(in crate::controller) fn check_new_topic(
        &self,
        name: &str,
        partition_count: usize,
        replica_count: usize,
    ) -> Result<(), ApiError> {
        let rules = &self.create_topic;
        if let Some(pattern) = &rules.name_pattern
            && !self
                .name_regex
                .as_ref()
                .is_some_and(|regex| regex.is_match(name))
        {
            return Err(violation(format!(
                "Topic name '{name}' does not match {pattern}"
            )));
        }

        let partition_count = partition_count as u64;
        let replica_count = replica_count as u64;
        for (counted_noun, count, min, max) in [
            ("partitions", partition_count, None, rules.partitions_max),
            (
                "replicas",
                replica_count,
                rules.replication_min,
                rules.replication_max,
            ),
        ] {
            let (limit_kind, limit) = match (min.map(u64::from), max.map(u64::from)) {
                (Some(min), _) if count < min => ("minimum", min),
                (_, Some(max)) if count > max => ("maximum", max),
                _ => continue,
            };
            return Err(violation(format!(
                "Topic '{name}' has {count} {counted_noun}, the {limit_kind} is {limit}"
            )));
        }
        Ok(())
    }

    /// Rejects config changes that violate the policy. The value `None` deletes a config.
    pub(super) fn check_changes<'a>(
        &self,
        resource: &ConfigResource,
        changes: impl Iterator<Item = &'a (String, Option<String>)>,
    ) -> Result<(), ApiError> {
        let rules = &self.alter_config;
        if !rules.resources.contains(&resource.kind) {
            return Ok(());
        }

        for (key, value) in changes {
            // A broker's default, such as `log.retention.ms`, changes that config of the topics.
            let is_default_of = |topic_key: &&Key| {
                resource.kind == configs::BROKER && topic_key.fallbacks.first() == Some(&&**key)
            };
            let topic_key = TOPIC_KEYS
                .iter()
                .find(is_default_of)
                .map(|topic_key| topic_key.name);
            let names = [key.as_str(), topic_key.unwrap_or(key)];

            let is_denied = rules
                .denied_keys
                .iter()
                .any(|denied| names.contains(&denied.as_str()));
            let allowed_keys = rules.allowed_keys.as_ref();
            if allowed_keys.is_some_and(|allowed| !allowed.contains(key)) || is_denied {
                return Err(violation(format!("{key} must not be changed")));
            }

            let mut ranges = names.iter().filter_map(|name| rules.ranges.get(*name));
            if let Some(value) = value
                && let Some(range) = ranges.find(|range| !range.allows(value))
            {
                let range_text = &range.text;
                let message = format!("{key} must be in {range_text}, not {value}");
                return Err(violation(message));
            }
        }
        Ok(())
    }
}

fn violation(reason: String) -> ApiError {
    policy_violation(format!("Rejected by the policy of this cluster: {reason}"))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
    use kafka_protocol::messages::incremental_alter_configs_request::{
        AlterConfigsResource, AlterableConfig,
    };
    use kafka_protocol::messages::{
        CreateTopicsRequest, IncrementalAlterConfigsRequest, TopicName,
    };

    use super::*;
    use crate::controller::tests::{World, reply};
    use crate::controller::{Request, text};
    use crate::keys::policy::Range;
    use crate::types::ErrorCode;

    fn world() -> World {
        let mut world = World::with_brokers(&[1, 2, 3]);
        let create = CreateTopicRules {
            partitions_max: Some(10),
            replication_min: Some(2),
            replication_max: Some(2),
            name_pattern: Some("app-[a-z]+".to_owned()),
        };
        let alter = AlterConfigRules {
            resources: [2].into(),
            allowed_keys: Some(["retention.ms", "cleanup.policy"].map(str::to_owned).into()),
            denied_keys: ["cleanup.policy".to_owned()].into(),
            ranges: [(
                "retention.ms".to_owned(),
                Range::parse("1000..2000").unwrap(),
            )]
            .into(),
        };
        world.settings.policies = Policies::new(create, alter).unwrap();
        world
    }

    fn create(
        world: &mut World,
        name: &str,
        (partitions, replicas): (i32, i16),
        configs: &[(&str, &str)],
        validate_only: bool,
    ) -> (ErrorCode, String) {
        let config = |(key, value): &(&str, &str)| {
            CreatableTopicConfig::default()
                .with_name(text(key))
                .with_value(Some(text(value)))
        };
        let topic = CreatableTopic::default()
            .with_name(TopicName(text(name)))
            .with_num_partitions(partitions)
            .with_replication_factor(replicas)
            .with_configs(configs.iter().map(config).collect());
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_validate_only(validate_only);
        let reply = world.run(7, Request::CreateTopics(request)).unwrap();
        let reply = reply!(reply, CreateTopics);
        let result = &reply.topics[0];
        let message = result.error_message.as_deref().unwrap_or_default();
        (ErrorCode::of(result.error_code), message.to_owned())
    }

    fn alter(world: &mut World, kind: i8, name: &str, key: &str, value: Option<&str>) -> ErrorCode {
        let config = AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(i8::from(value.is_none()))
            .with_value(value.map(text));
        let resource = AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let reply = world
            .run(1, Request::IncrementalAlterConfigs(request))
            .unwrap();
        let reply = reply!(reply, IncrementalAlterConfigs);
        ErrorCode::of(reply.responses[0].error_code)
    }

    #[test]
    fn internal_topics_are_created_whatever_the_policy() {
        let mut world = world();
        let configs = [("cleanup.policy", "compact"), ("retention.ms", "-1")];
        for name in [
            "__consumer_offsets",
            "__transaction_state",
            "__share_group_state",
        ] {
            let (code, message) = create(&mut world, name, (50, 3), &configs, false);
            assert_eq!(code, ErrorCode::None, "{message}");

            let changed = alter(&mut world, 2, name, "cleanup.policy", Some("delete"));
            assert_eq!(changed, ErrorCode::PolicyViolation);
        }
    }

    #[test]
    fn alter_configs_cannot_delete_a_denied_config_by_omitting_it() {
        use kafka_protocol::messages::{AlterConfigsRequest, alter_configs_request as legacy};

        let mut world = world();
        let policies = std::mem::take(&mut world.settings.policies);
        create(
            &mut world,
            "a",
            (1, 2),
            &[("cleanup.policy", "compact")],
            false,
        );
        world.settings.policies = policies;

        let retention = ("retention.ms", "1500");
        for (configs, expected) in [
            (&[retention][..], ErrorCode::PolicyViolation),
            (&[retention, ("cleanup.policy", "compact")], ErrorCode::None),
        ] {
            let configs = configs.iter().map(|(key, value)| {
                legacy::AlterableConfig::default()
                    .with_name(text(key))
                    .with_value(Some(text(value)))
            });
            let resource = legacy::AlterConfigsResource::default()
                .with_resource_type(2)
                .with_resource_name(text("a"))
                .with_configs(configs.collect());
            let request = AlterConfigsRequest::default().with_resources(vec![resource]);
            let reply = world.run(2, Request::AlterConfigs(request)).unwrap();
            let reply = reply!(reply, AlterConfigs);
            assert_eq!(ErrorCode::of(reply.responses[0].error_code), expected);
        }
    }

    #[test]
    fn rule_for_a_topic_config_also_judges_its_default_at_the_brokers() {
        let mut world = world();
        let rules = &mut world.settings.policies.alter_config;
        rules.resources = [2, 4].into();
        rules.allowed_keys = None;

        for (key, value, expected) in [
            ("log.retention.ms", "5", ErrorCode::PolicyViolation),
            ("log.retention.ms", "1500", ErrorCode::None),
            ("log.cleanup.policy", "compact", ErrorCode::PolicyViolation),
        ] {
            assert_eq!(
                alter(&mut world, 4, "", key, Some(value)),
                expected,
                "{key}"
            );
        }
    }

    #[test]
    fn topics_that_violate_the_policy_are_not_created() {
        let mut world = world();
        let violation = ErrorCode::PolicyViolation;
        for validate_only in [true, false] {
            let mut rejected = |name, size, configs: &[_], words: &str| {
                let (code, message) = create(&mut world, name, size, configs, validate_only);
                assert_eq!(code, violation, "{message}");
                assert!(message.contains(words), "{message}");
            };
            rejected("other", (1, 2), &[], "does not match app-[a-z]+");
            rejected("app-a1", (1, 2), &[], "does not match");
            rejected("app-a", (11, 2), &[], "11 partitions, the maximum is 10");
            rejected("app-a", (1, 1), &[], "1 replicas, the minimum is 2");
            rejected("app-a", (1, 3), &[], "3 replicas, the maximum is 2");
            rejected("app-a", (1, 2), &[("retention.ms", "5")], "1000..2000");
            rejected("app-a", (1, 2), &[("segment.ms", "5")], "segment.ms");
        }
        // Invalid requests are rejected before the policy is applied.
        let (code, _) = create(&mut world, "a b", (1, 2), &[], false);
        assert_eq!(code, ErrorCode::InvalidTopicException);
        let (code, _) = create(&mut world, "other", (0, 2), &[], false);
        assert_eq!(code, ErrorCode::InvalidPartitions);
        let (code, _) = create(
            &mut world,
            "app-a",
            (10, 2),
            &[("retention.ms", "1000")],
            false,
        );
        assert_eq!(code, ErrorCode::None);
    }

    #[test]
    fn changes_that_violate_the_policy_are_rejected() {
        let mut world = world();
        create(&mut world, "app-a", (1, 2), &[], false);
        let violation = ErrorCode::PolicyViolation;
        for (name, key, value, code) in [
            ("app-a", "retention.ms", Some("2000"), ErrorCode::None),
            ("app-a", "retention.ms", Some("2001"), violation),
            ("app-a", "retention.ms", None, ErrorCode::None),
            ("app-a", "retention.ms", Some("x"), ErrorCode::InvalidConfig),
            ("app-a", "cleanup.policy", Some("compact"), violation),
            ("app-a", "cleanup.policy", None, ErrorCode::None),
            (
                "app-b",
                "cleanup.policy",
                Some("compact"),
                ErrorCode::UnknownTopicOrPartition,
            ),
        ] {
            assert_eq!(
                alter(&mut world, 2, name, key, value),
                code,
                "{name} {key} {value:?}"
            );
        }
        // The policy applies only to topics.
        assert_eq!(
            alter(&mut world, 4, "1", "log.cleaner.threads", Some("9")),
            ErrorCode::None
        );
    }
}

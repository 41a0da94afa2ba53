//! Turns remedies into command lines for Kafka's tools and for kraftd.

use std::borrow::Borrow;
use std::collections::BTreeSet;
use std::fmt::Write as _;

use kraftd_core::controller::configs::own::PLACEHOLDER_BROKER;
use kraftd_core::controller::configs::releases::has_kafka_3;
use kraftd_core::controller::security::authorize::{
    operation_name, pattern_type_name, permission_name, resource_type_name,
};
use kraftd_core::image::{Acl, ConfigResource, QuotaEntity, configs};
use kraftd_core::types::shell::{CommandLine, replace_voter_commands};
use kraftd_core::types::{OneLine, PartitionId};
use serde_json::{Value, json};

use super::{Action, Bootstrap, BrokerThrottle, Remedy};
use crate::facts::layout::{INTER_BROKER_THROTTLE_KEYS, THROTTLED_REPLICAS_KEYS};
use crate::facts::listed::PartitionName;

/// The result of building a command. The error says why Kafka's tools cannot express a name or a
/// value.
type Result<T> = std::result::Result<T, &'static str>;

const UNSUPPORTED_NAME_ERROR: &str = "Kafka's tools cannot express this name";
const CANCEL_FILE_STEM: &str = "kraftd-cancel";
/// Kafka rejects a request that changes more than 10,000 partitions, and a shell limits the length
/// of an argument.
const CANCELLATIONS_PER_FILE: usize = 1_000;
const PLAN_FILE: &str = "kraftd-plan.json";
const REASSIGN_TOOL: &str = "kafka-reassign-partitions.sh";
const CONFIGS_TOOL: &str = "kafka-configs.sh";
const ELECTION_TOOL: &str = "kafka-leader-election.sh";

/// The command lines of the remedies, for a POSIX shell. Remedies that no tool can express are
/// skipped.
pub fn commands(remedies: &[Remedy], bootstrap: Bootstrap<'_>) -> impl Iterator<Item = String> {
    let lines = remedies
        .iter()
        .flat_map(move |remedy| remedy.commands(bootstrap))
        .flatten();
    lines.map(|line| line.to_string())
}

/// Whether Kafka's tools pass this config value on unchanged. They trim a value, split it at `=`,
/// and drop brackets.
pub fn is_plain_config_value(value: &str) -> bool {
    let is_trimmed = !value.is_empty() && value.trim() == value;
    is_trimmed && !value.contains(['=', '[', ']']) && OneLine(value).to_string() == value
}

impl Remedy {
    /// The commands of the remedy as one line, joined by `&&`. `None` if it has no command.
    pub fn command(&self, bootstrap: Bootstrap<'_>) -> Option<String> {
        let commands = self.commands(bootstrap).ok()?;
        let commands = Vec::from_iter(commands.iter().map(CommandLine::to_string));
        (!commands.is_empty()).then(|| commands.join(" && "))
    }

    /// The commands that carry out the remedy. The list is empty for an action without a command,
    /// such as starting a broker.
    pub fn commands(&self, bootstrap: Bootstrap<'_>) -> Result<Vec<CommandLine>> {
        Ok(vec![match &self.action {
            Action::StartBroker(_)
            | Action::StopBroker(_)
            | Action::RepairDirectory(_)
            | Action::WaitFor(_)
            | Action::AwaitComparison
            | Action::Inspect(_) => return Ok(Vec::new()),
            Action::Drain(id) => {
                let plan = bootstrap
                    .broker_command("kraftd plan", &[])?
                    .option("--drain", id);
                return Ok(vec![plan.into_file(PLAN_FILE), bootstrap.execute_plan()?]);
            }
            Action::Abandon(partition, replicas) => {
                let election = bootstrap.elect_unclean(partition)?;
                return bootstrap.abandon(&[(partition, replicas.clone())], election);
            }
            Action::CompareReplicas => bootstrap.broker_command("kraftd elect", &[])?,
            Action::ElectUnclean(partition, _) => bootstrap.elect_best(partition)?,
            Action::ElectPreferred => bootstrap.broker_command(
                ELECTION_TOOL,
                &["--election-type", "preferred", "--all-topic-partitions"],
            )?,
            Action::CancelReassignments(reassignments) => {
                return bootstrap.cancel_reassignments(reassignments);
            }
            Action::ThrottleReassignments(reassignments, rate) => {
                let execution = bootstrap.execute_plan()?.option("--throttle", rate);
                return Ok(vec![write_targets(PLAN_FILE, reassignments), execution]);
            }
            Action::ThrottleBrokers(throttle) => return Ok(bootstrap.set_throttle(throttle)),
            Action::CreateTopic {
                name,
                partitions,
                replicas,
                assignment,
                configs,
            } => bootstrap.create_topic(
                name,
                *partitions,
                *replicas,
                assignment.as_deref(),
                configs,
            )?,
            Action::SetConfig(resource, key, value) => {
                bootstrap.add_configs(&config_entity(resource)?, &[(key.clone(), value.clone())])?
            }
            Action::SetConfigs(resource, configs) => {
                bootstrap.add_configs(&config_entity(resource)?, configs)?
            }
            Action::DeleteConfigs(resource, keys) => {
                bootstrap.delete_configs(&config_entity(resource)?, keys)?
            }
            Action::SetQuota(entity, key, Some(value)) => {
                bootstrap.add_configs(&quota_entities(entity)?, &[(key.clone(), value.clone())])?
            }
            Action::SetQuota(entity, key, None) => {
                bootstrap.delete_configs(&quota_entities(entity)?, std::slice::from_ref(key))?
            }
            Action::AddAcl(acl) => bootstrap.change_acl(&["--add"], acl)?,
            Action::RemoveAcl(acl) => bootstrap.change_acl(&["--remove", "--force"], acl)?,
            Action::UnregisterBroker(id) => bootstrap
                .broker_command("kafka-cluster.sh unregister", &[])?
                .option("--id", id),
            Action::UpgradeFeature(name, level) => bootstrap
                .broker_command("kafka-features.sh", &["upgrade"])?
                .option("--feature", format!("{name}={level}")),
            Action::KeepHistory(choice) => {
                CommandLine::new("kraftd start SERVER_PROPERTIES").option("--keep-history", choice)
            }
            Action::CompareControllers(address) => {
                bootstrap.command_for_controller("kraftd quorum", address)
            }
            Action::UnregisterController(address, id) => bootstrap
                .command_for_controller("kafka-cluster.sh unregister-controller", address)
                .option("--id", id),
            Action::ReplaceVoter(address, old_voter) => {
                return Ok(replace_voter_commands(
                    address,
                    bootstrap.controller_config_file(),
                    *old_voter,
                )
                .into());
            }
        }])
    }
}

/// The command that writes the JSON file that `kafka-reassign-partitions.sh` reads.
fn write_targets(file: &str, targets: &[(impl Borrow<PartitionName>, Vec<i32>)]) -> CommandLine {
    let partitions = targets.iter().map(|(name, replicas)| {
        let name = name.borrow();
        json!({"topic": *name.topic, "partition": name.index, "replicas": replicas})
    });
    let content = json!({"version": 1, "partitions": Value::from_iter(partitions)});
    CommandLine::write_file(file, &content.to_string())
}

/// An entity type of `kafka-configs.sh`, and the entity's name. `None` means `--entity-default`.
type Entity<'a> = (&'static str, Option<&'a str>);

fn config_entity(resource: &ConfigResource) -> Result<[Entity<'_>; 1]> {
    let kind = match resource.kind {
        configs::TOPIC => "topics",
        configs::BROKER => "brokers",
        configs::CLIENT_METRICS => "client-metrics",
        configs::GROUP => "groups",
        _ => return Err(UNSUPPORTED_NAME_ERROR),
    };
    Ok([(kind, Some(&*resource.name).filter(|name| !name.is_empty()))])
}

fn quota_entities(entity: &QuotaEntity) -> Result<Vec<Entity<'_>>> {
    let parts = entity
        .iter()
        .map(|(kind, name)| match (&**kind, name.as_deref()) {
            // The tool reads an empty name as the default.
            (_, Some("")) => Err(UNSUPPORTED_NAME_ERROR),
            ("user", name) => Ok(("users", name)),
            ("client-id", name) => Ok(("clients", name)),
            ("ip", name) => Ok(("ips", name)),
            _ => Err(UNSUPPORTED_NAME_ERROR),
        });
    parts.collect()
}

impl Bootstrap<'_> {
    /// A command that runs `program` against the brokers. Fails if an argument contains a NUL
    /// character, which a shell cannot pass.
    fn broker_command(self, program: &'static str, arguments: &[&str]) -> Result<CommandLine> {
        if arguments.iter().any(|argument| argument.contains('\0')) {
            return Err(UNSUPPORTED_NAME_ERROR);
        }
        Ok(self.command_for_brokers(program).args(arguments))
    }

    fn create_topic(
        self,
        name: &str,
        partitions: usize,
        replicas: usize,
        assignment: Option<&str>,
        configs: &[(String, String)],
    ) -> Result<CommandLine> {
        let tool = self.broker_command("kafka-topics.sh", &["--create", "--topic", name])?;
        let tool = match assignment {
            Some(assignment) => tool.option("--replica-assignment", assignment),
            None => tool
                .option("--partitions", partitions)
                .option("--replication-factor", replicas),
        };
        let pairs = configs.iter().map(|(key, value)| format!("{key}={value}"));
        Ok(pairs.fold(tool, |tool, pair| tool.option("--config", pair)))
    }

    /// The command that executes the reassignments in [`PLAN_FILE`]. It sets no throttle, because
    /// the tool would then wait for any broker that is down.
    fn execute_plan(self) -> Result<CommandLine> {
        let tool = self.broker_command(REASSIGN_TOOL, &["--execute", "--additional"])?;
        Ok(tool.option("--reassignment-json-file", PLAN_FILE))
    }

    fn cancel_reassignments(
        self,
        reassignments: &[(PartitionName, Vec<i32>)],
    ) -> Result<Vec<CommandLine>> {
        let mut commands = self.revert_for_kafka_3(reassignments)?;
        for (number, part) in (1..).zip(reassignments.chunks(CANCELLATIONS_PER_FILE)) {
            // A user may write all files before running the tool.
            let file = match number {
                1 => format!("{CANCEL_FILE_STEM}.json"),
                _ => format!("{CANCEL_FILE_STEM}-{number}.json"),
            };
            commands.push(write_targets(&file, part));

            // Without `--preserve-throttles`, the tool waits for a broker that is down.
            let arguments = ["--cancel", "--reassignment-json-file", &file];
            let cancel_command = self.broker_command(REASSIGN_TOOL, &arguments)?;
            commands.push(cancel_command.args(["--preserve-throttles"]));
        }
        Ok(commands)
    }

    /// Works around `kafka-reassign-partitions.sh --cancel` of Kafka 3.9, which reports success but
    /// does not cancel a reassignment that only adds replicas. The returned commands first reassign
    /// such a partition to its old replicas, so that its reassignment also removes replicas. A
    /// partition is skipped if one of its old brokers is down, because the tool would refuse that
    /// target.
    fn revert_for_kafka_3(
        self,
        reassignments: &[(PartitionName, Vec<i32>)],
    ) -> Result<Vec<CommandLine>> {
        let image = match self {
            Self::Address(Some(image), _) if has_kafka_3(image) => image,
            _ => return Ok(Vec::new()),
        };

        let is_running = |id: &i32| image.is_active(*id);
        let targets = Vec::from_iter(reassignments.iter().filter_map(|(name, replicas)| {
            let topic = image.topic_by_name(&name.topic)?;
            let partition = topic.partition(PartitionId(name.index))?;
            let mut old_replicas = replicas.clone();
            old_replicas.retain(|id| !partition.adding().contains(id));
            (partition.removing().is_empty() && old_replicas.iter().all(is_running))
                .then_some((name, old_replicas))
        }));
        if targets.is_empty() {
            return Ok(Vec::new());
        }

        let write_file = write_targets(PLAN_FILE, &targets);
        Ok(vec![write_file, self.execute_plan()?])
    }

    /// The commands of [`Action::Abandon`] for several partitions at once. The election tool reads
    /// the same file as the reassignment tool, and ignores the replicas in it.
    pub(super) fn abandon_all(
        self,
        reassignments: &[(&PartitionName, Vec<i32>)],
    ) -> Result<Vec<CommandLine>> {
        let election = self.broker_command(ELECTION_TOOL, &["--election-type", "unclean"])?;
        self.abandon(
            reassignments,
            election.option("--path-to-json-file", PLAN_FILE),
        )
    }

    /// The commands that reassign offline partitions to new replicas, and run the `election`.
    fn abandon(
        self,
        targets: &[(&PartitionName, Vec<i32>)],
        election: CommandLine,
    ) -> Result<Vec<CommandLine>> {
        // The election does not complete the reassignment; only the next change of the partition
        // does. So the reassignment is executed a second time, after the election.
        Ok(vec![
            write_targets(PLAN_FILE, targets),
            self.execute_plan()?,
            election,
            self.execute_plan()?,
        ])
    }

    /// The command that runs `kraftd elect` for all offline partitions of a topic.
    pub(super) fn elect_topic(self, topic: &str) -> Result<CommandLine> {
        self.broker_command("kraftd elect", &["--topic", topic, "--execute"])
    }

    /// The command that runs `kraftd elect` for one partition. It compares the logs, and elects the
    /// best replica.
    fn elect_best(self, partition: &PartitionName) -> Result<CommandLine> {
        let topic = &*partition.topic;
        let index = partition.index.to_string();
        let options = ["--topic", topic, "--partition", &index, "--execute"];
        self.broker_command("kraftd elect", &options)
    }

    /// The command for Kafka's own unclean election, which elects the first running replica.
    fn elect_unclean(self, partition: &PartitionName) -> Result<CommandLine> {
        let tool = self.broker_command(
            ELECTION_TOOL,
            &["--election-type", "unclean", "--topic", &partition.topic],
        )?;
        Ok(tool.option("--partition", partition.index))
    }

    fn add_configs(
        self,
        entities: &[Entity<'_>],
        configs: &[(String, String)],
    ) -> Result<CommandLine> {
        let tool = self.alter_configs(entities, configs.iter().map(|(key, _)| key))?;

        // `kafka-configs.sh` alters some values if they are passed as an argument, so pass those in
        // a properties file on stdin.
        if configs
            .iter()
            .any(|(_, value)| !is_plain_config_value(value))
        {
            let property_line = |(key, value): &(String, String)| {
                format!("{}={}", escape_property(key), escape_property(value))
            };
            let tool = tool.option("--add-config-file", "/dev/stdin");
            return Ok(tool.reading(&Vec::from_iter(configs.iter().map(property_line))));
        }

        let entries = configs.iter().map(|(key, value)| {
            if value.contains(',') {
                format!("{key}=[{value}]")
            } else {
                format!("{key}={value}")
            }
        });
        Ok(tool.option("--add-config", Vec::from_iter(entries).join(",")))
    }

    /// Sets the configs that `kafka-reassign-partitions.sh --verify` removes again.
    fn set_throttle(self, throttle: &BrokerThrottle) -> Vec<CommandLine> {
        let rates = INTER_BROKER_THROTTLE_KEYS.map(|key| format!("{key}={}", throttle.rate));
        let lists = THROTTLED_REPLICAS_KEYS.map(|key| format!("{key}=*"));
        vec![
            self.add_configs_to_each("brokers", &throttle.brokers, &rates),
            self.add_configs_to_each("topics", &throttle.topics, &lists),
        ]
    }

    /// One command line that sets the same configs on many entities, although the tool alters only
    /// one in each call. `xargs` must not split or unquote a name, as is true for brokers and
    /// topics.
    fn add_configs_to_each(
        self,
        entity_type: &str,
        names: &BTreeSet<impl ToString>,
        entries: &[String],
    ) -> CommandLine {
        self.command_for_brokers("xargs -n 1 kafka-configs.sh")
            .args(["--alter", "--add-config", &entries.join(",")])
            .args(["--entity-type", entity_type, "--entity-name"])
            .reading(&Vec::from_iter(names.iter().map(ToString::to_string)))
    }

    fn delete_configs(self, entities: &[Entity<'_>], keys: &[String]) -> Result<CommandLine> {
        let tool = self.alter_configs(entities, keys)?;
        Ok(tool.option("--delete-config", keys.join(",")))
    }

    /// The start of a `kafka-configs.sh --alter` command for the configs named `keys`.
    fn alter_configs<'a>(
        self,
        entities: &[Entity<'_>],
        keys: impl IntoIterator<Item = &'a String>,
    ) -> Result<CommandLine> {
        if keys
            .into_iter()
            .any(|key| !is_plain_config_value(key) || key.contains(','))
        {
            return Err(UNSUPPORTED_NAME_ERROR);
        }

        // The defaults of kraftd-specific configs are stored under the resource
        // `PLACEHOLDER_BROKER`. Brokers do not show them, and `kafka-configs.sh` deletes only a
        // config that it can see. So a command for that resource must connect to a controller.
        let is_controller_only = entities == config_entity(&PLACEHOLDER_BROKER)?;
        let mut arguments = vec!["--alter"];
        for (kind, name) in entities {
            arguments.extend(["--entity-type", kind]);
            match name {
                Some(name) if !is_controller_only => arguments.extend(["--entity-name", name]),
                _ => arguments.push("--entity-default"),
            }
        }

        if is_controller_only {
            return Ok(self
                .command_for_active_controller(CONFIGS_TOOL)
                .args(arguments));
        }
        self.broker_command(CONFIGS_TOOL, &arguments)
    }

    /// A `kafka-acls.sh` command that adds or removes exactly this ACL. `action_options` says
    /// which, for example `--add`.
    fn change_acl(self, action_options: &[&str], acl: &Acl) -> Result<CommandLine> {
        // `kafka-acls.sh` trims the principal, the host and the resource name. If one of them has
        // leading or trailing whitespace, the tool would change a different ACL.
        let texts = [&acl.principal, &acl.host, &acl.resource_name];
        if texts
            .iter()
            .any(|text| text.trim_matches(|character| character <= ' ') != **text)
        {
            return Err(UNSUPPORTED_NAME_ERROR);
        }

        // The Admin API accepts any operation on any resource type. `kafka-acls.sh` accepts only
        // ALL and the operations that are listed here for each type.
        let name = &*acl.resource_name;
        let pattern = pattern_type_name(acl.pattern_type).to_lowercase();
        let (resource_options, allowed_operations): (&[&str], _) =
            match resource_type_name(acl.resource_type) {
                "TOPIC" => (
                    &["--topic", name],
                    "READ WRITE CREATE DELETE ALTER DESCRIBE DESCRIBE_CONFIGS ALTER_CONFIGS",
                ),
                "GROUP" => (
                    &["--group", name],
                    "READ DELETE DESCRIBE DESCRIBE_CONFIGS ALTER_CONFIGS",
                ),
                "CLUSTER" if name == "kafka-cluster" && pattern == "literal" => (
                    &["--cluster"],
                    "CREATE ALTER DESCRIBE CLUSTER_ACTION DESCRIBE_CONFIGS ALTER_CONFIGS \
                 IDEMPOTENT_WRITE",
                ),
                "TRANSACTIONAL_ID" => (
                    &["--transactional-id", name],
                    "WRITE DESCRIBE TWO_PHASE_COMMIT",
                ),
                "DELEGATION_TOKEN" => (&["--delegation-token", name], "DESCRIBE"),
                "USER" => (&["--user-principal", name], "CREATE_TOKENS DESCRIBE_TOKENS"),
                _ => return Err(UNSUPPORTED_NAME_ERROR),
            };
        let mut allowed_operations = allowed_operations.split(' ').chain(["ALL"]);
        if !allowed_operations.any(|operation| operation == operation_name(acl.operation)) {
            return Err("kafka-acls.sh refuses this operation on this resource");
        }

        let permission = permission_name(acl.permission_type).to_lowercase();
        let principal_option = format!("--{permission}-principal");
        let host_option = format!("--{permission}-host");
        let operation = operation_name(acl.operation).replace('_', "");
        let client_options = [&*principal_option, &acl.principal, &host_option, &acl.host];
        let arguments = [
            action_options,
            &client_options,
            &["--operation", &operation],
            resource_options,
        ]
        .concat();
        let tool = self.broker_command("kafka-acls.sh", &arguments)?;
        Ok(tool.option("--resource-pattern-type", pattern))
    }
}

/// Escapes text for a properties file.
fn escape_property(text: &str) -> String {
    let mut escaped = String::new();
    for code_unit in text.encode_utf16() {
        match u8::try_from(code_unit) {
            Ok(byte) if byte.is_ascii_graphic() && byte != b'\\' => escaped.push(byte.into()),
            _ => drop(write!(escaped, "\\u{code_unit:04x}")),
        }
    }
    escaped
}

//! Remedies as command lines of Kafka's tools. An error is why a tool cannot express a value.

use std::fmt::Write as _;

use kraftd_core::controller::configs::own::APART;
use kraftd_core::controller::configs::releases::has_kafka_3;
use kraftd_core::controller::security::authorize::{
    operation_name, pattern_name, permission_name, resource_name,
};
use kraftd_core::image::{Acl, ConfigResource, QuotaEntity, configs};
use kraftd_core::types::shell::{CommandLine, replace_voter_commands};
use kraftd_core::types::{NodeId, OneLine, PartitionId};
use serde_json::{Value, json};

use super::{Action, Bootstrap, Remedy};
use crate::facts::listed::PartitionName;

type Result<T> = std::result::Result<T, &'static str>;

const UNSUPPORTED: &str = "Kafka's tools cannot express this name";
const CANCEL_FILE: &str = "kraftd-cancel.json";
const PLAN_FILE: &str = "kraftd-plan.json";
const REASSIGN: &str = "kafka-reassign-partitions.sh";
const CONFIGS: &str = "kafka-configs.sh";
const ELECT: &str = "kafka-leader-election.sh";

/// The commands of remedies, for a POSIX shell.
pub fn commands(remedies: &[Remedy], at: Bootstrap<'_>) -> impl Iterator<Item = String> {
    let lines = remedies
        .iter()
        .flat_map(move |it| it.commands(at))
        .flatten();
    lines.map(|it| it.to_string())
}

/// Whether the tools pass the value unchanged: they trim it, split at `=` and drop brackets.
pub fn is_plain(value: &str) -> bool {
    let is_trimmed = !value.is_empty() && value.trim() == value;
    is_trimmed && !value.contains(['=', '[', ']']) && OneLine(value).to_string() == value
}

impl Remedy {
    /// The command of a remedy for one partition.
    pub fn command(&self, at: Bootstrap<'_>) -> Option<String> {
        let commands = self.commands(at).ok()?;
        let commands = Vec::from_iter(commands.iter().map(CommandLine::to_string));
        (!commands.is_empty()).then(|| commands.join(" && "))
    }

    /// None for an action that no tool does.
    pub fn commands(&self, at: Bootstrap<'_>) -> Result<Vec<CommandLine>> {
        Ok(vec![match &self.action {
            Action::StartBroker(_)
            | Action::StopBroker(_)
            | Action::RepairDirectory(_)
            | Action::WaitFor(_)
            | Action::AwaitComparison
            | Action::Inspect(_) => return Ok(Vec::new()),
            Action::Drain(id) => {
                let plan = at.tool("kraftd plan", &[])?.option("--drain", id);
                return Ok(vec![plan.into_file(PLAN_FILE), at.execute()?]);
            }
            Action::Abandon(it, replicas) => {
                let file = CommandLine::write_file(PLAN_FILE, &plan([(it, replicas)]));
                // An election does not complete the reassignment; the next change does.
                let (execute, elect) = (at.execute()?, at.elect_unclean(it)?);
                return Ok(vec![file, execute, elect, at.execute()?]);
            }
            Action::CompareReplicas => at.tool("kraftd elect", &[])?,
            Action::ElectUnclean(it, _) => at.elect_best(it)?,
            Action::ElectPreferred => at.tool(
                ELECT,
                &["--election-type", "preferred", "--all-topic-partitions"],
            )?,
            Action::CancelReassignments(moves) => return at.cancel(moves),
            Action::ThrottleReassignments(moves, rate) => {
                let targets = moves.iter().map(|(name, replicas)| (name, replicas));
                let file = CommandLine::write_file(PLAN_FILE, &plan(targets));
                return Ok(vec![file, at.execute()?.option("--throttle", rate)]);
            }
            Action::CreateTopic {
                name,
                partitions,
                replicas,
                assignment,
                configs,
            } => at.create_topic(name, *partitions, *replicas, assignment.as_deref(), configs)?,
            Action::SetConfig(resource, key, value) => {
                at.add_configs(&of_config(resource)?, &[(key.clone(), value.clone())])?
            }
            Action::SetConfigs(resource, configs) => {
                at.add_configs(&of_config(resource)?, configs)?
            }
            Action::DeleteConfigs(resource, keys) => {
                at.delete_configs(&of_config(resource)?, keys)?
            }
            Action::SetQuota(entity, key, Some(value)) => {
                at.add_configs(&of_quota(entity)?, &[(key.clone(), value.clone())])?
            }
            Action::SetQuota(entity, key, None) => {
                at.delete_configs(&of_quota(entity)?, std::slice::from_ref(key))?
            }
            Action::AddAcl(acl) => at.acl(&["--add"], acl)?,
            Action::RemoveAcl(acl) => at.acl(&["--remove", "--force"], acl)?,
            Action::UnregisterBroker(id) => at
                .tool("kafka-cluster.sh unregister", &[])?
                .option("--id", id),
            Action::UpgradeFeature(name, level) => at
                .tool("kafka-features.sh", &["upgrade"])?
                .option("--feature", format!("{name}={level}")),
            Action::KeepHistory(choice) => {
                CommandLine::new("kraftd start SERVER_PROPERTIES").option("--keep-history", choice)
            }
            Action::CompareControllers(address) => at.at_controller("kraftd quorum", address),
            Action::UnregisterController(address, id) => at
                .at_controller("kafka-cluster.sh unregister-controller", address)
                .option("--id", id),
            Action::ReplaceVoter(address, old) => {
                return Ok(replace_voter_commands(address, at.controller_file(), *old).into());
            }
        }])
    }
}

/// The file of `kafka-reassign-partitions.sh`.
fn plan<'a>(moves: impl IntoIterator<Item = (&'a PartitionName, &'a Vec<i32>)>) -> String {
    let moves = moves.into_iter().map(
        |(it, replicas)| json!({"topic": *it.topic, "partition": it.index, "replicas": replicas}),
    );
    json!({"version": 1, "partitions": Value::from_iter(moves)}).to_string()
}

/// The type of an entity for `kafka-configs.sh`, and its name; `None` is the default of all.
type Entity<'a> = (&'static str, Option<&'a str>);

fn of_config(resource: &ConfigResource) -> Result<[Entity<'_>; 1]> {
    let kind = match resource.kind {
        configs::TOPIC => "topics",
        configs::BROKER => "brokers",
        configs::CLIENT_METRICS => "client-metrics",
        configs::GROUP => "groups",
        _ => return Err(UNSUPPORTED),
    };
    Ok([(kind, Some(&*resource.name).filter(|it| !it.is_empty()))])
}

fn of_quota(entity: &QuotaEntity) -> Result<Vec<Entity<'_>>> {
    let parts = entity
        .iter()
        .map(|(kind, name)| match (&**kind, name.as_deref()) {
            // The tool reads an empty name as the default.
            (_, Some("")) => Err(UNSUPPORTED),
            ("user", name) => Ok(("users", name)),
            ("client-id", name) => Ok(("clients", name)),
            ("ip", name) => Ok(("ips", name)),
            _ => Err(UNSUPPORTED),
        });
    parts.collect()
}

impl Bootstrap<'_> {
    fn tool(self, start: &'static str, arguments: &[&str]) -> Result<CommandLine> {
        if arguments.iter().any(|it| it.contains('\0')) {
            return Err(UNSUPPORTED);
        }
        Ok(self.at_brokers(start).args(arguments))
    }

    fn create_topic(
        self,
        name: &str,
        partitions: usize,
        replicas: usize,
        assignment: Option<&str>,
        configs: &[(String, String)],
    ) -> Result<CommandLine> {
        let tool = self.tool("kafka-topics.sh", &["--create", "--topic", name])?;
        let tool = match assignment {
            Some(assignment) => tool.option("--replica-assignment", assignment),
            None => tool
                .option("--partitions", partitions)
                .option("--replication-factor", replicas),
        };
        let pairs = configs.iter().map(|(key, value)| format!("{key}={value}"));
        Ok(pairs.fold(tool, |tool, pair| tool.option("--config", pair)))
    }

    /// Without a throttle, for which the tool would wait for a broker that does not run.
    fn execute(self) -> Result<CommandLine> {
        let tool = self.tool(REASSIGN, &["--execute", "--additional"])?;
        Ok(tool.option("--reassignment-json-file", PLAN_FILE))
    }

    fn cancel(self, moves: &[(PartitionName, Vec<i32>)]) -> Result<Vec<CommandLine>> {
        let plan = plan(moves.iter().map(|(it, replicas)| (it, replicas)));
        let cancel = ["--cancel", "--reassignment-json-file", CANCEL_FILE];
        let cancel = self.tool(REASSIGN, &cancel)?;
        let file = CommandLine::write_file(CANCEL_FILE, &plan);
        // Without the option, the tool waits for a broker that does not run.
        let cancel = [file, cancel.args(["--preserve-throttles"])];
        Ok(self.turn_back(moves)?.into_iter().chain(cancel).collect())
    }

    /// The tool of Kafka 3.9 reports success, but cancels no move that only adds replicas. With its
    /// old replicas as the target, the move also removes some. The tool needs a target that runs.
    fn turn_back(self, moves: &[(PartitionName, Vec<i32>)]) -> Result<Vec<CommandLine>> {
        let image = match self {
            Self::In(Some(image), _) if has_kafka_3(image) => image,
            _ => return Ok(Vec::new()),
        };
        let runs = |id: &i32| image.broker(NodeId(*id)).is_some_and(|it| it.is_active());
        let targets = Vec::from_iter(moves.iter().filter_map(|(name, replicas)| {
            let topic = image.topic_by_name(&name.topic)?;
            let partition = topic.partition(PartitionId(name.index))?;
            let mut old = replicas.clone();
            old.retain(|id| !partition.adding().contains(id));
            (partition.removing().is_empty() && old.iter().all(runs)).then_some((name, old))
        }));
        if targets.is_empty() {
            return Ok(Vec::new());
        }
        let plan = plan(targets.iter().map(|(name, old)| (*name, old)));
        Ok(vec![
            CommandLine::write_file(PLAN_FILE, &plan),
            self.execute()?,
        ])
    }

    /// As [`Action::Abandon`]. The tool for elections ignores the replicas in the file.
    pub(super) fn abandon_all(
        self,
        moves: &[(&PartitionName, Vec<i32>)],
    ) -> Result<[CommandLine; 4]> {
        let file = CommandLine::write_file(PLAN_FILE, &plan(moves.iter().map(|it| (it.0, &it.1))));
        let elect = self.tool(
            ELECT,
            &[
                "--election-type",
                "unclean",
                "--path-to-json-file",
                PLAN_FILE,
            ],
        )?;
        Ok([file, self.execute()?, elect, self.execute()?])
    }

    pub(super) fn elect_topic(self, topic: &str) -> Result<CommandLine> {
        self.tool("kraftd elect", &["--topic", topic, "--execute"])
    }

    fn elect_best(self, partition: &PartitionName) -> Result<CommandLine> {
        let (topic, index) = (&*partition.topic, partition.index.to_string());
        let options = ["--topic", topic, "--partition", &index, "--execute"];
        self.tool("kraftd elect", &options)
    }

    fn elect_unclean(self, partition: &PartitionName) -> Result<CommandLine> {
        let tool = self.tool(
            ELECT,
            &["--election-type", "unclean", "--topic", &partition.topic],
        )?;
        Ok(tool.option("--partition", partition.index))
    }

    fn add_configs(
        self,
        entities: &[Entity<'_>],
        configs: &[(String, String)],
    ) -> Result<CommandLine> {
        let tool = self.alter(entities, configs.iter().map(|(key, _)| key))?;

        // The tool would change such a value in an argument, but not in a file.
        if configs.iter().any(|(_, value)| !is_plain(value)) {
            let line =
                |(key, value): &(String, String)| format!("{}={}", property(key), property(value));
            let tool = tool.option("--add-config-file", "/dev/stdin");
            return Ok(tool.reading(&Vec::from_iter(configs.iter().map(line))));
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

    fn delete_configs(self, entities: &[Entity<'_>], keys: &[String]) -> Result<CommandLine> {
        let tool = self.alter(entities, keys)?;
        Ok(tool.option("--delete-config", keys.join(",")))
    }

    /// The start of a command that changes these keys.
    fn alter<'a>(
        self,
        entities: &[Entity<'_>],
        keys: impl IntoIterator<Item = &'a String>,
    ) -> Result<CommandLine> {
        if keys
            .into_iter()
            .any(|key| !is_plain(key) || key.contains(','))
        {
            return Err(UNSUPPORTED);
        }

        // Brokers do not show these defaults, and the tool removes only a key that it sees.
        let is_apart = entities == of_config(&APART)?;
        let mut arguments = vec!["--alter"];
        for (kind, name) in entities {
            arguments.extend(["--entity-type", kind]);
            match name.filter(|_| !is_apart) {
                Some(name) => arguments.extend(["--entity-name", name]),
                None => arguments.push("--entity-default"),
            }
        }
        if is_apart {
            return Ok(self.at_quorum(CONFIGS).args(arguments));
        }
        self.tool(CONFIGS, &arguments)
    }

    fn acl(self, action: &[&str], acl: &Acl) -> Result<CommandLine> {
        // The tool trims them, so it would change another ACL.
        let texts = [&acl.principal, &acl.host, &acl.resource_name];
        if texts.iter().any(|it| it.trim_matches(|c| c <= ' ') != **it) {
            return Err(UNSUPPORTED);
        }
        let (name, pattern) = (
            &*acl.resource_name,
            pattern_name(acl.pattern_type).to_lowercase(),
        );
        // The Admin API accepts any operation, the tool only these and ALL.
        let (resource, operations): (&[&str], _) = match resource_name(acl.resource_type) {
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
            _ => return Err(UNSUPPORTED),
        };
        let mut operations = operations.split(' ').chain(["ALL"]);
        if !operations.any(|it| it == operation_name(acl.operation)) {
            return Err("kafka-acls.sh refuses this operation on this resource");
        }
        let permission = permission_name(acl.permission_type).to_lowercase();
        let [principal, host] = ["principal", "host"].map(|it| format!("--{permission}-{it}"));
        let operation = operation_name(acl.operation).replace('_', "");
        let who = [&*principal, &acl.principal, &host, &acl.host];
        let arguments = [action, &who, &["--operation", &operation], resource].concat();
        let tool = self.tool("kafka-acls.sh", &arguments)?;
        Ok(tool.option("--resource-pattern-type", pattern))
    }
}

/// Escapes text for a properties file.
fn property(text: &str) -> String {
    let mut escaped = String::new();
    for unit in text.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte) if byte.is_ascii_graphic() && byte != b'\\' => escaped.push(byte.into()),
            _ => drop(write!(escaped, "\\u{unit:04x}")),
        }
    }
    escaped
}

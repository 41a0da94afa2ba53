//! What an operator can do about a finding. A [`Remedy`] is data, from which both the advice text
//! and the shell commands are generated.

mod bootstrap;
pub(super) mod candidates;
mod commands;
pub mod explain;
pub mod inheritance;
pub(crate) mod premise;
pub mod retention;
mod shared;

use std::collections::BTreeSet;
use std::sync::Arc;

use kraftd_core::controller::configs::own;
use kraftd_core::image::{Acl, ConfigResource, FoundPartition, Image, QuotaEntity};
use kraftd_core::types::conflict::Choice;
use kraftd_core::types::{NodeId, ReplicaKey};

pub use self::bootstrap::{Bootstrap, ClientConfigFile, Connection};
pub use self::commands::{commands, is_plain_config_value};
pub use self::shared::SharedRemedy;
use crate::facts::listed::PartitionName;

/// The warning to print after any advice or command that lowers `min.insync.replicas`.
pub const LOWER_MIN_ISR_WARNING: &str = "With a lower minimum, acks=all writes succeed with fewer \
    replicas, so fewer broker failures can lose acknowledged messages.";

/// The warning to print after any advice or plan that lowers a replication factor.
pub(crate) const FEWER_REPLICAS_WARNING: &str = "With fewer replicas, fewer broker failures take a \
    partition offline or lose its messages.";

/// An action that fixes a problem, with its risk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remedy {
    pub action: Action,
    pub may_lose: MayLose,
    /// Whether the broker must return with its old data, and not with an empty disk.
    pub needs_data: bool,
}

/// The acknowledged messages that a remedy puts at risk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MayLose {
    Nothing,
    /// The newest messages, which a broker may not have replicated or written to disk.
    LastMessages,
    /// Any messages that the elected replica lacks.
    Messages,
    All,
}

impl MayLose {
    /// The value that stands for this risk in JSON.
    pub const fn json_value(self) -> &'static str {
        ["nothing", "lastMessages", "messages", "all"][self as usize]
    }
}

/// A limit for the replication of some topics on some brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerThrottle {
    brokers: BTreeSet<NodeId>,
    topics: BTreeSet<Arc<str>>,
    /// In bytes per second.
    rate: u64,
}

/// Something that an operator can do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    StartBroker(NodeId),
    /// Stop this broker. Either it is sick, or it is starting without one of its log directories
    /// and would become the leader with an empty replica.
    StopBroker(NodeId),
    RepairDirectory(NodeId),
    /// Wait until the broker has caught up.
    WaitFor(NodeId),
    /// Check the broker's log, disk and connections, because the metadata does not show the cause.
    Inspect(NodeId),
    /// Move all replicas off a broker that will not return.
    Drain(NodeId),
    /// Give up the messages of an offline partition, and recreate the partition empty on these
    /// brokers.
    Abandon(PartitionName, Vec<i32>),
    /// Run `kraftd elect` to list the logs of all offline partitions.
    CompareReplicas,
    /// Wait until the controller has compared the replicas' logs and has elected a leader.
    AwaitComparison,
    /// Elect the replica with the best log. The metadata suggests that it is on this broker.
    ElectUnclean(PartitionName, NodeId),
    ElectPreferred,
    /// Cancel the reassignments of these partitions, each given with its present replicas.
    CancelReassignments(Vec<(PartitionName, Vec<i32>)>),
    /// Throttle the reassignments of these partitions, each given with its target replicas, to this
    /// rate in bytes per second.
    ThrottleReassignments(Vec<(PartitionName, Vec<i32>)>, u64),
    /// Set a throttle with `kafka-configs.sh`.
    ThrottleBrokers(BrokerThrottle),
    CreateTopic {
        name: String,
        partitions: usize,
        replicas: usize,
        /// The value for `--replica-assignment`, which then replaces `partitions` and `replicas`.
        assignment: Option<String>,
        /// The topic's configs as names and values. Each value must pass [`is_plain_config_value`].
        configs: Vec<(String, String)>,
    },
    /// Set the dynamic config with this name to this value.
    SetConfig(ConfigResource, String, String),
    /// Set several configs in one request, so that the brokers apply all of them or none.
    SetConfigs(ConfigResource, Vec<(String, String)>),
    DeleteConfigs(ConfigResource, Vec<String>),
    /// Set the quota with this name to this value, or remove it if the value is `None`.
    SetQuota(QuotaEntity, String, Option<String>),
    AddAcl(Acl),
    RemoveAcl(Acl),
    UnregisterBroker(NodeId),
    UpgradeFeature(&'static str, i16),
    /// Restart every voter with `--keep-history`, to choose one of two conflicting metadata logs.
    KeepHistory(Choice),
    /// Run `kraftd quorum` against the working controller at this address.
    CompareControllers(String),
    /// Unregister this controller, through the working controller at this address.
    UnregisterController(String, NodeId),
    /// Replace this voter's entry in the quorum, through the working controller at this address.
    ReplaceVoter(String, ReplicaKey),
}

/// Defines the JSON name of each action, and the list of all those names.
macro_rules! action_names {
    ($($($variant:ident)|+ $name:literal)*) => {
        impl Action {
            pub const NAMES: &[&str] = &[$($name),*];

            pub const fn name(&self) -> &'static str {
                match self {
                    $($(Self::$variant { .. })|+ => $name,)*
                }
            }
        }
    };
}

action_names! {
    StartBroker "start-broker" StopBroker "stop-broker" RepairDirectory "repair-directory"
    WaitFor "wait" Inspect "inspect-broker" Drain "drain-broker" Abandon "abandon-partition"
    ElectUnclean "elect-unclean" ElectPreferred "elect-preferred"
    CompareReplicas "compare-replicas" AwaitComparison "await-comparison"
    CancelReassignments "cancel-reassignments"
    ThrottleReassignments | ThrottleBrokers "throttle-reassignments"
    CreateTopic "create-topic"
    SetConfig | SetConfigs "set-config"
    DeleteConfigs "delete-configs" SetQuota "set-quota" AddAcl "add-acl" RemoveAcl "remove-acl"
    UnregisterBroker "unregister-broker" UpgradeFeature "upgrade-feature"
    CompareControllers "compare-controllers" UnregisterController "unregister-controller"
    ReplaceVoter "replace-voter" KeepHistory "keep-history"
}

impl Action {
    /// Deletes the cluster-wide dynamic value of the kraftd-specific config `key`.
    pub(crate) fn delete_default(image: &Image, key: &str) -> Self {
        Self::DeleteConfigs(own::resource_for_default(image, key), vec![key.to_owned()])
    }

    /// The throttle for reassignments of these partitions to these target replicas, if one of their
    /// brokers is down. `kafka-reassign-partitions.sh --throttle` would wait for that broker.
    pub(crate) fn throttle_if_broker_is_down<'a>(
        reassignments: impl Iterator<Item = (FoundPartition<'a>, &'a [i32])>,
        is_running: impl Fn(i32) -> bool,
        rate: u64,
    ) -> Option<Self> {
        let mut brokers = BTreeSet::new();
        let mut topics = BTreeSet::new();
        for (partition, targets) in reassignments {
            let replicas = partition.state.replicas().iter().chain(targets);
            brokers.extend(replicas.copied().map(NodeId));
            topics.insert(partition.topic.shared_name());
        }

        let involved_count = brokers.len();
        brokers.retain(|id| is_running(id.0));
        (brokers.len() < involved_count).then_some(Self::ThrottleBrokers(BrokerThrottle {
            brokers,
            topics,
            rate,
        }))
    }
}

impl From<Action> for Remedy {
    fn from(action: Action) -> Self {
        let may_lose = match action {
            Action::ElectUnclean(..) => MayLose::Messages,
            Action::Abandon(..) | Action::KeepHistory(_) => MayLose::All,
            Action::AwaitComparison => MayLose::Messages,
            _ => MayLose::Nothing,
        };
        Self {
            action,
            may_lose,
            needs_data: false,
        }
    }
}

impl Remedy {
    /// The remedy to stop a sick broker. It can lose the last messages, because those written with
    /// `acks=1` may exist only on that broker.
    pub(super) fn stop_sick_broker(id: NodeId) -> Self {
        Self {
            may_lose: MayLose::LastMessages,
            ..Action::StopBroker(id).into()
        }
    }

    /// The remedy as advice for the user. For an action that consists only of a command, the text
    /// is "Run this:".
    pub fn sentence(&self) -> String {
        let risk_text = match self.may_lose {
            MayLose::Nothing => "",
            MayLose::LastMessages => "; its last messages may be lost",
            MayLose::Messages => " for an unclean election, which can lose messages",
            MayLose::All => ". All messages are lost",
        };
        let data_text = if self.needs_data {
            " with its data"
        } else {
            ""
        };

        match &self.action {
            Action::StartBroker(id) => format!("Start broker {id}{data_text}{risk_text}."),
            Action::StopBroker(id) if !risk_text.is_empty() => {
                format!("Stop broker {id} now{risk_text}.")
            }
            Action::StopBroker(id) => format!("Stop broker {id} now, before it becomes leader."),
            Action::Inspect(id) => format!("Check broker {id}: see the finding about it."),
            Action::RepairDirectory(id) => {
                format!(
                    "Repair the log directory of broker {id} and restart it{data_text}{risk_text}."
                )
            }
            Action::WaitFor(id) if self.may_lose == MayLose::Messages => {
                format!("Wait for broker {id}, and check its log. Its election can lose messages.")
            }
            Action::WaitFor(id) => {
                format!(
                    "Wait until broker {id} has caught up; check its log and throttles{risk_text}."
                )
            }
            Action::AwaitComparison => "Wait: the controller compares the logs, and then elects a \
                leader. Messages that only an unresponsive replica has are then lost: start \
                missing brokers now."
                .to_owned(),
            Action::ElectUnclean(..) if self.may_lose == MayLose::All => {
                "Only new replicas are online, so an election can lose all messages. `kraftd \
                 elect` elects an empty replica only with --allow-empty."
                    .to_owned()
            }
            Action::ElectUnclean(_, id) => format!(
                "As a last resort, let `kraftd elect` find and elect the most complete replica; \
                 the metadata suggests broker {id}. Messages that it lacks are lost."
            ),
            Action::Abandon(..) => {
                format!(
                    "If none of its replicas returns, recreate the partition empty on other \
                    brokers{risk_text}."
                )
            }
            _ => "Run this:".to_owned(),
        }
    }
}

//! What an operator can do, as data. Its sentence and its shell commands are views.

mod bootstrap;
pub(super) mod candidates;
mod commands;
pub mod explain;
pub mod inheritance;
pub(crate) mod premise;
pub mod retention;
mod shared;

use kraftd_core::image::{Acl, ConfigResource, QuotaEntity};
use kraftd_core::types::conflict::Choice;
use kraftd_core::types::{NodeId, ReplicaKey};

pub use self::bootstrap::{Bootstrap, Connection, Login};
pub use self::commands::{commands, is_plain};
pub use self::shared::Shared;
use crate::facts::listed::PartitionName;

/// Follows each advice or command that lowers `min.insync.replicas`.
pub const LOWER_MIN_ISR_COST: &str = "With a lower minimum, acks=all writes succeed with fewer \
    replicas, so fewer broker failures can lose acknowledged messages.";

/// Follows each advice or plan that lowers a replication factor.
pub(crate) const FEWER_REPLICAS_COST: &str = "With fewer replicas, fewer broker failures take a \
    partition offline or lose its messages.";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remedy {
    pub action: Action,
    pub may_lose: MayLose,
    /// It must not be done with an empty disk.
    pub needs_data: bool,
}

/// The acknowledged messages that a remedy puts at risk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MayLose {
    Nothing,
    LastMessages,
    Messages,
    All,
}

impl MayLose {
    /// The name in JSON.
    pub const fn key(self) -> &'static str {
        ["nothing", "lastMessages", "messages", "all"][self as usize]
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    StartBroker(i32),
    /// It is sick, or it starts without a log directory and would lead with an empty replica.
    StopBroker(i32),
    RepairDirectory(i32),
    /// Until the broker has caught up.
    WaitFor(i32),
    /// Its log, its disk and its connections: the metadata does not show the cause.
    Inspect(i32),
    /// Moves all replicas away from a broker that will not return.
    Drain(i32),
    /// Starts an offline partition anew, on these brokers.
    Abandon(PartitionName, Vec<i32>),
    /// Lists the logs of all partitions without a leader.
    CompareReplicas,
    /// Until the controller has compared the logs, and has elected.
    AwaitComparison,
    /// Elects the best log of the partition. The broker is a guess of it.
    ElectUnclean(PartitionName, i32),
    ElectPreferred,
    /// Each partition with its present replicas.
    CancelReassignments(Vec<(PartitionName, Vec<i32>)>),
    /// Each partition with its target replicas, and the rate in bytes per second.
    ThrottleReassignments(Vec<(PartitionName, Vec<i32>)>, u64),
    CreateTopic {
        name: String,
        partitions: usize,
        replicas: usize,
        /// As `--replica-assignment` takes it; it replaces both numbers.
        assignment: Option<String>,
        /// Each value [`is_plain`].
        configs: Vec<(String, String)>,
    },
    /// With key and value.
    SetConfig(ConfigResource, String, String),
    /// Several keys with their values in one request, so that brokers apply all of them or none.
    SetConfigs(ConfigResource, Vec<(String, String)>),
    DeleteConfigs(ConfigResource, Vec<String>),
    /// With key and value; `None` removes the key.
    SetQuota(QuotaEntity, String, Option<String>),
    AddAcl(Acl),
    RemoveAcl(Acl),
    UnregisterBroker(i32),
    UpgradeFeature(&'static str, i16),
    /// On every voter.
    KeepHistory(Choice),
    // The others have the address of a controller that works.
    CompareControllers(String),
    UnregisterController(String, NodeId),
    ReplaceVoter(String, ReplicaKey),
}

/// The names of the actions in JSON, and the list of all.
macro_rules! names {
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

names! {
    StartBroker "start-broker" StopBroker "stop-broker" RepairDirectory "repair-directory"
    WaitFor "wait" Inspect "inspect-broker" Drain "drain-broker" Abandon "abandon-partition"
    ElectUnclean "elect-unclean" ElectPreferred "elect-preferred"
    CompareReplicas "compare-replicas" AwaitComparison "await-comparison"
    CancelReassignments "cancel-reassignments" ThrottleReassignments "throttle-reassignments"
    CreateTopic "create-topic"
    SetConfig | SetConfigs "set-config"
    DeleteConfigs "delete-configs" SetQuota "set-quota" AddAcl "add-acl" RemoveAcl "remove-acl"
    UnregisterBroker "unregister-broker" UpgradeFeature "upgrade-feature"
    CompareControllers "compare-controllers" UnregisterController "unregister-controller"
    ReplaceVoter "replace-voter" KeepHistory "keep-history"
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
    /// Messages with `acks=1` may be on that broker only.
    pub(super) fn stop_of_sick(id: i32) -> Self {
        Self {
            may_lose: MayLose::LastMessages,
            ..Action::StopBroker(id).into()
        }
    }

    pub fn sentence(&self) -> String {
        let risk = match self.may_lose {
            MayLose::Nothing => "",
            MayLose::LastMessages => "; its last messages may be lost",
            MayLose::Messages => " for an unclean election, which can lose messages",
            MayLose::All => ". All messages are lost",
        };
        let data = if self.needs_data {
            " with its data"
        } else {
            ""
        };
        match &self.action {
            Action::StartBroker(id) => format!("Start broker {id}{data}{risk}."),
            Action::StopBroker(id) if !risk.is_empty() => format!("Stop broker {id} now{risk}."),
            Action::StopBroker(id) => format!("Stop broker {id} now, before it becomes leader."),
            Action::Inspect(id) => format!("Check broker {id}: see the finding about it."),
            Action::RepairDirectory(id) => {
                format!("Repair the log directory of broker {id} and restart it{data}{risk}.")
            }
            Action::WaitFor(id) if self.may_lose == MayLose::Messages => {
                format!("Wait for broker {id}, and check its log. Its election can lose messages.")
            }
            Action::WaitFor(id) => {
                format!("Wait until broker {id} has caught up; check its log and throttles{risk}.")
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
                    brokers{risk}."
                )
            }
            _ => "Run this:".to_owned(),
        }
    }
}

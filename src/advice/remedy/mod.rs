//! What an operator can do, as data. Its sentence and its shell commands are views.

mod commands;

use crate::advice::survey::PartitionName;
use crate::image::{Acl, ConfigResource, QuotaEntity};
use crate::types::{NodeId, ReplicaKey};

pub use self::commands::{Bootstrap, commands, is_plain};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remedy {
    pub action: Action,
    pub may_lose: MayLose,
}

/// The acknowledged messages that a remedy puts at risk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MayLose {
    Nothing,
    LastMessages,
    Messages,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    StartBroker(i32),
    /// It is starting without a log directory, and would lead with an empty replica.
    StopBroker(i32),
    RepairDirectory(i32),
    /// Until the broker has caught up.
    WaitFor(i32),
    /// With the broker that wins.
    ElectUnclean(PartitionName, i32),
    ElectPreferred,
    /// Each partition with its present replicas.
    CancelReassignments(Vec<(PartitionName, Vec<i32>)>),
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
    DeleteConfigs(ConfigResource, Vec<String>),
    /// With key and value; `None` removes the key.
    SetQuota(QuotaEntity, String, Option<String>),
    AddAcl(Acl),
    RemoveAcl(Acl),
    UnregisterBroker(i32),
    UpgradeFeature(&'static str, i16),
    // The others have the address of a controller that works.
    CompareControllers(String),
    UnregisterController(String, NodeId),
    ReplaceVoter(String, ReplicaKey),
}

impl From<Action> for Remedy {
    fn from(action: Action) -> Self {
        let may_lose = match action {
            Action::ElectUnclean(..) => MayLose::Messages,
            _ => MayLose::Nothing,
        };
        Self { action, may_lose }
    }
}

impl Remedy {
    pub fn sentence(&self) -> String {
        let risk = match self.may_lose {
            MayLose::Nothing => "",
            MayLose::LastMessages => "; its last messages may be lost",
            MayLose::Messages => " for an unclean election, which can lose messages",
        };
        match &self.action {
            Action::StartBroker(id) => format!("Start broker {id}{risk}."),
            Action::StopBroker(id) => format!("Stop broker {id} now, before it leads."),
            Action::RepairDirectory(id) => {
                format!("Repair the log directory of broker {id} and restart it{risk}.")
            }
            Action::WaitFor(id) => {
                format!("Wait until broker {id} has caught up; check its log and throttles.")
            }
            Action::ElectUnclean(_, id) => {
                format!("As a last resort, elect broker {id}. Messages that it lacks are lost.")
            }
            _ => "Run this:".to_owned(),
        }
    }
}

//! The loggers of this process and their levels. Each has the name of a kraftd module and the names
//! of the Java loggers that do the same work. A logger without its own level inherits that of its
//! parent, as in log4j.
//!
//! The target of an event is a module path (`kraftd::raft`). Logger names have dots instead,
//! because Kafka's tools accept no colons; requests may use both forms.

use std::collections::BTreeMap;

/// The parent of all loggers. Its level can be changed, but not removed.
pub const ROOT: &str = "root";
const KRAFTD: &str = "kraftd";
/// The parent of `kraftd.controller` and `kraftd.node`: Java has one package for both.
const CONTROLLER: &str = "org.apache.kafka.controller";
const AUDIT: &str = "kraftd.audit";
const CONTROL_MANAGERS: &str = "kraftd.controller";
const NODE: &str = "kraftd.node";
const SERVER: &str = "kraftd.server";

/// The least severe events that are logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// No events. No request can set it.
    Off,
    /// No events, since kraftd logs no event above [`Self::Error`].
    Fatal,
    /// Errors, which need an operator.
    Error,
    /// Warnings.
    Warn,
    /// Events that operators follow.
    Info,
    /// Every request and every call between nodes.
    Debug,
    /// Everything.
    Trace,
}

impl Level {
    /// The levels that a request may set, sorted by name as in Java's messages.
    pub const SETTABLE: [Self; 6] = [
        Self::Debug,
        Self::Error,
        Self::Fatal,
        Self::Info,
        Self::Trace,
        Self::Warn,
    ];

    /// Java's name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Off => "OFF",
            Self::Fatal => "FATAL",
            Self::Error => "ERROR",
            Self::Warn => "WARN",
            Self::Info => "INFO",
            Self::Debug => "DEBUG",
            Self::Trace => "TRACE",
        }
    }

    /// Parses the name of a level that a request may set.
    #[must_use]
    pub fn settable(name: &str) -> Option<Self> {
        Self::SETTABLE
            .into_iter()
            .find(|level| level.name() == name)
    }
}

/// A predefined logger.
struct Known {
    /// The target of its events, with dots.
    name: &'static str,
    /// The logger whose level it inherits.
    parent: &'static str,
    /// The names of the Java loggers for the same work, without the prefix `package`.
    package: &'static str,
    java: &'static [&'static str],
}

/// All predefined loggers. The Java names are those that its controller lists, except loggers
/// without a counterpart here (group coordinators, JMX).
const KNOWN: [Known; 14] = [
    Known {
        name: KRAFTD,
        parent: ROOT,
        package: "",
        java: &["kafka", "org.apache.kafka"],
    },
    Known {
        name: AUDIT,
        parent: KRAFTD,
        package: "",
        java: &[],
    },
    Known {
        name: CONTROLLER,
        parent: KRAFTD,
        package: "",
        java: &[],
    },
    Known {
        name: CONTROL_MANAGERS,
        parent: CONTROLLER,
        package: "org.apache.kafka.controller.",
        java: &[
            "AclControlManager",
            "BrokerHeartbeatManager",
            "ClientQuotaControlManager",
            "ClusterControlManager",
            "ConfigurationControlManager",
            "DelegationTokenControlManager",
            "FeatureControlManager",
            "PeriodicTaskControlManager",
            "ProducerIdControlManager",
            "ReplicationControlManager",
            "ScramControlManager",
        ],
    },
    Known {
        name: NODE,
        parent: CONTROLLER,
        package: "org.apache.kafka.",
        java: &[
            "controller.EventPerformanceMonitor",
            "controller.OffsetControlManager",
            "controller.QuorumController",
            "deferred.DeferredEventQueue",
            "queue.KafkaEventQueue",
            "timeline.SnapshotRegistry",
        ],
    },
    Known {
        name: "kraftd.node.load",
        parent: NODE,
        package: "org.apache.kafka.image.loader.",
        java: &["MetadataBatchLoader", "MetadataLoader"],
    },
    Known {
        name: "kraftd.node.register",
        parent: NODE,
        package: "org.apache.kafka.server.controller.",
        java: &["ControllerRegistrationManager"],
    },
    Known {
        name: "kraftd.node.snapshots",
        parent: NODE,
        package: "org.apache.kafka.",
        java: &[
            "image.publisher.SnapshotEmitter",
            "image.publisher.SnapshotGenerator",
            "snapshot.Snapshots",
        ],
    },
    Known {
        name: "kraftd.raft",
        parent: KRAFTD,
        package: "org.apache.kafka.raft",
        java: &[
            "",
            ".CandidateState",
            ".FollowerState",
            ".KafkaRaftClient",
            ".KafkaRaftClientDriver",
            ".LeaderState",
            ".ProspectiveState",
            ".QuorumState",
            ".ResignedState",
            ".UnattachedState",
            ".internals.AddVoterHandler",
            ".internals.KRaftControlRecordStateMachine",
            ".internals.RemoveVoterHandler",
            ".internals.UpdateVoterHandler",
            ".internals.VoterSetHistory",
        ],
    },
    Known {
        name: "kraftd.runtime",
        parent: KRAFTD,
        package: "kafka.server.",
        java: &["ControllerServer", "KafkaRaftServer", "SharedServer"],
    },
    Known {
        name: SERVER,
        parent: KRAFTD,
        package: "",
        java: &[
            "kafka.network",
            "kafka.network.ConnectionQuotas",
            "kafka.network.DataPlaneAcceptor",
            "kafka.network.Processor",
            "kafka.network.SocketServer",
            "kafka.server.ControllerApis",
            "kafka.server.KafkaRequestHandler",
            "kafka.server.metadata.DynamicConfigPublisher",
            "org.apache.kafka.common.network.NetworkReceive",
            "org.apache.kafka.common.network.Selector",
        ],
    },
    Known {
        name: "kraftd.server.peer",
        parent: SERVER,
        package: "org.apache.kafka.",
        java: &[
            "clients.ClientUtils",
            "clients.ClusterConnectionStates",
            "clients.NetworkClient",
            "raft.KafkaNetworkChannel",
            "raft.KafkaNetworkChannel$SendThread",
            "raft.internals.DefaultRequestSender",
            "server.NodeToControllerChannelManagerImpl",
            "server.NodeToControllerRequestThread",
        ],
    },
    Known {
        name: "kraftd.storage",
        parent: KRAFTD,
        package: "org.apache.kafka.",
        java: &[
            "metadata.properties.MetaPropertiesEnsemble",
            "raft.FileQuorumStateStore",
            "raft.internals.KafkaRaftLog",
            "server.util.FileLock",
            "storage.internals.checkpoint.CheckpointFileWithFailureHandler",
            "storage.internals.epoch.LeaderEpochFileCache",
            "storage.internals.log.AbstractIndex",
            "storage.internals.log.LocalLog",
            "storage.internals.log.LogLoader",
            "storage.internals.log.LogSegment",
            "storage.internals.log.OffsetIndex",
            "storage.internals.log.TimeIndex",
            "storage.internals.log.UnifiedLog",
        ],
    },
    // It logs every request, so it inherits from the root only, as in Kafka's default
    // configuration.
    Known {
        name: "kafka.authorizer.logger",
        parent: ROOT,
        package: "",
        java: &[],
    },
];

/// A change of a logger's level. `None` removes the logger's own level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// An existing logger, see [`Loggers::has`].
    pub logger: String,
    /// The new level.
    pub level: Option<Level>,
}

/// All loggers and their levels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loggers {
    root: Level,
    /// The loggers with their own level, by canonical name.
    own: BTreeMap<String, Level>,
    /// Loggers that only the environment names, as (name, target). The parent of each is the logger
    /// with the longest name that its name begins with.
    extra: Vec<(String, String)>,
}

impl Default for Loggers {
    /// Sets all loggers to [`Level::Info`].
    fn default() -> Self {
        Self::new(Level::Info, [])
    }
}

impl Loggers {
    /// The predefined loggers and those in `named`, which are (target, level).
    #[must_use]
    pub fn new(root: Level, named: impl IntoIterator<Item = (String, Level)>) -> Self {
        let mut loggers = Self {
            root,
            own: BTreeMap::new(),
            extra: Vec::new(),
        };
        for (target, level) in named {
            let name = dotted(&target);
            if !loggers.has(&name) {
                loggers.extra.push((name.clone(), target));
            }
            loggers.change(&Change {
                logger: name,
                level: Some(level),
            });
        }
        loggers
    }

    /// The levels of a log4j config, whose `configured` loggers can have any name.
    ///
    /// One logger here does the work of several Java classes, and gets the level of the most
    /// verbose one. So a config that silences one noisy class does not silence the others.
    #[must_use]
    pub fn of_log4j(root: Level, configured: &BTreeMap<String, Level>) -> Self {
        let mut loggers = Self::new(root, []);
        // A parent precedes its children in the table.
        for known in &KNOWN {
            let java_names = known.java.iter();
            let java_levels = java_names.map(|name| {
                let name = format!("{}{name}", known.package);
                inherited_level(configured, &name).unwrap_or(root)
            });
            let level = inherited_level(configured, known.name).or_else(|| java_levels.max());

            // Without a level of its own, a logger follows later changes of its parent.
            // The audit logger always keeps its own, because it also follows a later row.
            if let Some(level) = level
                && (level != loggers.level(known.name) || known.name == AUDIT)
            {
                loggers.own.insert(known.name.to_owned(), level);
            }
        }
        loggers
    }

    /// Whether there is a logger of this name.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.canonical_name(name).is_some()
    }

    /// Applies a change. Unknown loggers and the removal of the root's level are ignored.
    pub fn change(&mut self, change: &Change) {
        let Some(name) = self.canonical_name(&change.logger).map(str::to_owned) else {
            return;
        };
        match change.level {
            Some(level) if name == ROOT => self.root = level,
            Some(level) => {
                self.own.insert(name, level);
            }
            None => {
                self.own.remove(&name);
            }
        }
    }

    /// All names, including Java's, with the levels in effect.
    #[must_use]
    pub fn levels(&self) -> BTreeMap<String, Level> {
        let mut levels = BTreeMap::from([(ROOT.to_owned(), self.root)]);
        for known in &KNOWN {
            let level = self.level(known.name);
            levels.insert(known.name.to_owned(), level);
            let java = known.java.iter();
            levels.extend(java.map(|name| (format!("{}{name}", known.package), level)));
        }
        let extra = self.extra.iter();
        levels.extend(extra.map(|(name, _)| (name.clone(), self.level(name))));
        levels
    }

    /// The targets of events with their levels, except the root's. The longest target that an
    /// event's target begins with applies.
    pub fn targets(&self) -> impl Iterator<Item = (String, Level)> {
        let known = KNOWN.iter().map(|known| {
            let is_path = known.name.starts_with(KRAFTD);
            let path = is_path.then(|| known.name.replace('.', "::"));
            let target = path.unwrap_or_else(|| known.name.to_owned());
            (target, self.level(known.name))
        });
        let extra = self.extra.iter();
        known.chain(extra.map(|(name, target)| (target.clone(), self.level(name))))
    }

    /// The level of the root, which applies to all other targets.
    #[must_use]
    pub const fn root(&self) -> Level {
        self.root
    }

    /// The names of kraftd's own loggers, for error messages.
    #[must_use]
    pub fn own_names() -> String {
        let own = KNOWN.iter().map(|known| known.name);
        let names: Vec<&str> = [ROOT].into_iter().chain(own).collect();
        names.join(", ")
    }

    fn level(&self, canonical_name: &str) -> Level {
        let mut name = canonical_name;
        loop {
            if name == ROOT {
                return self.root;
            }
            if let Some(level) = self.own.get(name) {
                return *level;
            }
            // The Java controller logs the administrative changes in its control managers, so an
            // operator who wants these lines has set the level there.
            if name == AUDIT {
                return self.level(KRAFTD).max(self.level(CONTROL_MANAGERS));
            }
            name = self.parent(name);
        }
    }

    fn parent<'a>(&'a self, name: &'a str) -> &'a str {
        if let Some(known) = KNOWN.iter().find(|known| known.name == name) {
            return known.parent;
        }
        let known = KNOWN.iter().map(|known| known.name);
        let names = known.chain(self.extra.iter().map(|(name, _)| name.as_str()));
        let parents = names.filter(|parent| *parent != name && name.starts_with(parent));
        parents.max_by_key(|parent| parent.len()).unwrap_or(ROOT)
    }

    fn canonical_name(&self, name: &str) -> Option<&str> {
        if name == ROOT {
            return Some(ROOT);
        }
        let name = &dotted(name);
        let is_java = |known: &Known| {
            let rest = name.strip_prefix(known.package);
            rest.is_some_and(|rest| known.java.contains(&rest))
        };
        let mut known = KNOWN.iter();
        let known = known.find(|known| known.name == name || is_java(known));
        let extra = || self.extra.iter().find(|(extra, _)| extra == name);
        known
            .map(|known| known.name)
            .or_else(|| extra().map(|(name, _)| name.as_str()))
    }
}

/// The level of a logger in log4j: its own, or that of its nearest ancestor below the root.
fn inherited_level(configured: &BTreeMap<String, Level>, name: &str) -> Option<Level> {
    let mut name = name;
    loop {
        if let Some(level) = configured.get(name) {
            return Some(*level);
        }
        (name, _) = name.rsplit_once('.')?;
    }
}

/// The logger name of a target.
fn dotted(name: &str) -> String {
    name.replace("::", ".")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(loggers: &mut Loggers, logger: &str, level: Option<Level>) {
        let logger = logger.to_owned();
        loggers.change(&Change { logger, level });
    }

    #[test]
    fn level_inherited_from_parent_unless_set() {
        let mut loggers = Loggers::default();
        let client = "org.apache.kafka.controller.QuorumController";
        change(&mut loggers, CONTROLLER, Some(Level::Debug));
        change(&mut loggers, client, Some(Level::Trace));
        change(&mut loggers, CONTROLLER, Some(Level::Error));
        let level_of = |loggers: &Loggers, name: &str| loggers.levels()[name];
        for (name, level) in [
            (CONTROLLER, Level::Error),
            ("kraftd.controller", Level::Error),
            (client, Level::Trace),
            (NODE, Level::Trace),
            ("kraftd.node.load", Level::Trace),
            ("kraftd.raft", Level::Info),
        ] {
            assert_eq!(level_of(&loggers, name), level, "{name}");
        }
        change(&mut loggers, client, None);
        assert_eq!(level_of(&loggers, NODE), Level::Error);
        change(&mut loggers, CONTROLLER, None);
        change(&mut loggers, ROOT, Some(Level::Warn));
        assert!(loggers.levels().values().all(|level| *level == Level::Warn));
        change(&mut loggers, ROOT, None);
        assert_eq!(loggers.root(), Level::Warn);
    }

    #[test]
    fn logger_changed_by_kraftd_or_java_name() {
        let mut loggers = Loggers::default();
        change(&mut loggers, "org.apache.kafka.raft", Some(Level::Debug));
        assert_eq!(loggers.levels()["kraftd.raft"], Level::Debug);
        change(&mut loggers, "kraftd.raft", None);
        assert_eq!(loggers, Loggers::default());
        change(&mut loggers, "kafka", Some(Level::Debug));
        assert_eq!(loggers.levels()["org.apache.kafka"], Level::Debug);
        assert_eq!(loggers.levels()["kafka.authorizer.logger"], Level::Info);
    }

    #[test]
    fn logger_from_environment_inherits_from_longest_prefix() {
        let deep = "kraftd.raft.dial";
        let named = [
            ("kraftd::raft::dial".to_owned(), Level::Trace),
            ("tokio::net".to_owned(), Level::Off),
        ];
        let mut loggers = Loggers::new(Level::Warn, named);
        let levels = loggers.levels();
        assert_eq!(
            (levels[deep], levels["tokio.net"]),
            (Level::Trace, Level::Off)
        );
        change(&mut loggers, deep, None);
        change(&mut loggers, "tokio::net", None);
        change(&mut loggers, "kraftd.raft", Some(Level::Error));
        let levels = loggers.levels();
        assert_eq!(
            (levels[deep], levels["tokio.net"]),
            (Level::Error, Level::Warn)
        );
        assert!(!loggers.has("kraftd.raft.fetch"));
        let targets: Vec<String> = loggers.targets().map(|(target, _)| target).collect();
        for target in [
            "kraftd::raft::dial",
            "kraftd::raft",
            "kafka.authorizer.logger",
            "tokio::net",
        ] {
            assert!(
                targets.iter().any(|it| it == target),
                "{target}: {targets:?}"
            );
        }
    }

    #[test]
    fn log4j_package_sets_a_level_and_a_class_only_raises_it() {
        let configured = [
            ("kafka", Level::Info),
            ("org.apache.kafka", Level::Info),
            ("org.apache.kafka.raft", Level::Error),
            ("kafka.network.Processor", Level::Off),
            ("org.apache.kafka.image.loader.MetadataLoader", Level::Debug),
            ("kraftd.storage", Level::Trace),
        ];
        let configured = configured.map(|(name, level)| (name.to_owned(), level));
        let levels = Loggers::of_log4j(Level::Warn, &configured.into()).levels();
        for (name, level) in [
            ("kraftd.audit", Level::Info),
            ("kraftd.raft", Level::Error),
            (SERVER, Level::Info),
            ("kraftd.node.load", Level::Debug),
            (NODE, Level::Info),
            ("kraftd.storage", Level::Trace),
            ("kafka.authorizer.logger", Level::Info),
            (ROOT, Level::Warn),
        ] {
            assert_eq!(levels[name], level, "{name}");
        }
    }

    #[test]
    fn audit_lines_follow_the_controllers_package_unless_they_have_a_level() {
        let audit_level = |root, configured: &[(&str, Level)]| {
            let configured = configured
                .iter()
                .map(|(name, level)| (name.to_string(), *level));
            Loggers::of_log4j(root, &configured.collect()).levels()[AUDIT]
        };
        let info = Level::Info;
        let warn = Level::Warn;
        let class = "org.apache.kafka.controller.AclControlManager";
        assert_eq!(audit_level(warn, &[]), warn);
        assert_eq!(audit_level(warn, &[(CONTROLLER, info)]), info);
        assert_eq!(audit_level(warn, &[(class, info)]), info);
        assert_eq!(audit_level(info, &[(CONTROLLER, warn)]), info);
        assert_eq!(
            audit_level(warn, &[(CONTROLLER, info), (AUDIT, warn)]),
            warn
        );
    }

    #[test]
    fn names_are_unique_and_parents_exist() {
        let names: usize = KNOWN.iter().map(|known| 1 + known.java.len()).sum();
        assert_eq!(Loggers::default().levels().len(), names + 1);
        for known in &KNOWN {
            assert!(Loggers::default().has(known.parent), "{}", known.parent);
        }
    }
}

//! The `sh` blocks of the guide that this suite runs. None may be left out: a test finds a block
//! without a name here, and the compiler finds a name that no test uses.

use crate::harness::{Block, block};

macro_rules! named_blocks {
    ($($name:ident = $block:expr;)*) => {
        $(pub(super) const $name: Block = $block;)*

        /// It repeats the values, because a name in this list would count as used.
        const ALL: &[Block] = &[$($block),*];
    };
}

pub(super) const STAGE_2: &str = "2. Run one kraftd voter";
pub(super) const PROTECTIONS_ON: &str = "Turn the protections on";

named_blocks! {
    WRITE_SNAPSHOT = block("back-to-java.md", "Go back to Java", 0);

    BACK_UP_QUORUM = block("backup.md", "Back up", 0);
    BACK_UP_DIRECTORY = block("backup.md", "Back up", 1);
    PREVIEW_RESTORE = block("backup.md", "Restore a backup", 0);
    WRITE_RESTORE = block("backup.md", "Restore a backup", 1);
    APPLY_RESTORE = block("backup.md", "Restore a backup", 2);
    CHECK_RESTORE = block("backup.md", "Restore a backup", 3);

    RESTART_BROKERS = block("brokers.md", "Restart all brokers", 0);
    PLAN_BALANCE = block("brokers.md", "Add a broker", 0);
    EXECUTE_PLAN = block("brokers.md", "Add a broker", 1);
    PLAN_DRAIN = block("brokers.md", "Remove a broker", 0);
    UNREGISTER_BROKER = block("brokers.md", "Remove a broker", 1);

    RENEW_CERTIFICATE = block("certificates.md", "Renew a certificate", 0);

    PREVIEW_MOVE = block("combined-nodes.md", "Move with a short stop", 0);
    WRITE_MOVE = block("combined-nodes.md", "Move with a short stop", 1);
    APPLY_MOVE = block("combined-nodes.md", "Move with a short stop", 2);
    ADD_COMBINED_VOTER = block("combined-nodes.md", "Go back without downtime", 0);

    ASK_BEFORE_POD_STOPS = block("containers.md", "Ask before a pod stops", 0);

    SHOW_QUORUM = block("emergencies.md", "No leader", 0);
    SHOW_OFFLINE = block("emergencies.md", "Offline partitions", 0);
    PREVIEW_ELECTION = block("emergencies.md", "Offline partitions", 1);
    ELECT = block("emergencies.md", "Offline partitions", 2);
    RESET_OFFSETS = block("emergencies.md", "Lost offsets", 0);
    WRITE_UNDO = block("emergencies.md", "Deleted topic", 0);
    RUN_UNDO = block("emergencies.md", "Deleted topic", 1);
    FIND_STRAYS = block("emergencies.md", "Stray partitions", 0);
    COPY_STRAYS_BACK = block("emergencies.md", "Stray partitions", 1);
    DELETE_LEFTOVERS = block("emergencies.md", "Full disk", 0);
    PREVIEW_RECOVERY = block("emergencies.md", "Lost majority", 0);
    WRITE_RECOVERY = block("emergencies.md", "Lost majority", 1);
    APPLY_RECOVERY = block("emergencies.md", "Lost majority", 2);
    WRITE_NEW_ADDRESSES = block("emergencies.md", "All addresses changed", 0);

    SAVE_PROFILE = block("first-look.md", "Save a profile", 0);

    ENABLE_SICK_FAILOVER = block("protections.md", "Optional", 0);
    DISABLE_PROTECTIONS = block("protections.md", "Turn the protections off", 0);
    ENABLE_PROTECTIONS = block("protections.md", "Turn the protections off", 1);

    CHECKLIST = block("switch.md", STAGE_2, 0);
    CHECK_CONTROLLER = block("switch.md", STAGE_2, 1);
    WAIT_FOR_QUORUM = block("switch.md", STAGE_2, 2);
    CHECK_SWITCH = block("switch.md", "4. Replace the other controllers", 0);
    CREATE_CREDENTIALS = block("switch.md", PROTECTIONS_ON, 0);
    TEST_CREDENTIALS = block("switch.md", PROTECTIONS_ON, 1);
    CHECK_PROTECTIONS = block("switch.md", PROTECTIONS_ON, 2);

    CHECK_CONFIG = block("upgrade.md", "Upgrade kraftd", 0);
    WAIT_FOR_NODE = block("upgrade.md", "Upgrade kraftd", 1);
    WAIT_FOR_CLUSTER = block("upgrade.md", "Upgrade Kafka", 0);

    FORMAT_REPLACEMENT = block("voters.md", "Replace a voter", 0);
    FORMAT_NEW_VOTER = block("voters.md", "Add a voter", 0);
    ADD_VOTER = block("voters.md", "Add a voter", 1);
    REMOVE_VOTER = block("voters.md", "Remove a voter", 0);
    UNREGISTER_VOTER = block("voters.md", "Remove a voter", 1);
    MAKE_DYNAMIC = block("voters.md", "Make a static quorum dynamic", 0);
    FORMAT_STATIC_VOTER = block("voters.md", "Grow a static quorum", 0);
    WAIT_FOR_OLD_VOTER = block("voters.md", "Grow a static quorum", 1);
}

/// The pages and sections whose blocks other suites run.
const IN_OTHER_SUITES: [&str; 10] = [
    "audit.md",
    "inherited-configs.md",
    "inspect.md",
    "install.md",
    "new-cluster.md",
    "power-cut.md",
    "rotation.md",
    "scheduled-backups.md",
    "switch.md: 1. Shadow the Java controller",
    "switch.md: 3. Let kraftd lead",
];

#[runs::in_ci]
fn each_block_of_the_guide_has_a_test() {
    let mut untested = Block::places_except(ALL);
    untested.retain(|place| !IN_OTHER_SUITES.iter().any(|other| place.starts_with(other)));

    assert!(untested.is_empty(), "no test runs {untested:#?}");
}

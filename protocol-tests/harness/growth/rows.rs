//! The commands and routes that are timed. A test of the tree finds one that lacks its row.
//!
//! The words in capitals stand for paths and addresses; see `Site::fill_in`. The broker 103 is
//! down in each cluster.

/// The commands that read no metadata. They run once, on the first cluster.
pub const FIXED: &[&str] = &[
    "check-config CONFIG",
    "completions bash",
    "feature-dependencies --feature transaction.version=2",
    "format --config CONFIG --cluster-id CLUSTER --standalone --ignore-formatted",
    "help",
    "info --config CONFIG",
    "man NEW",
    "profile list",
    "protections CONFIG",
    "random-uuid",
    "version",
    "version-mapping",
];

/// The commands on the directory of a stopped node.
pub const STOPPED: &[&str] = &[
    "access DIR --principal User:app-7 --topic TOPIC --operation read",
    "access DIR --principal User:app-7 --topic TOPIC --producer --all",
    "access DIR --topic TOPIC --operation read",
    "backup DIR NEW",
    "can-stop DIR --node 101",
    "can-stop DIR --rack rack-0 --all --json",
    "diff DIR --from FIRST",
    "diff DIR --from FIRST --json",
    "dump DIR",
    "dump DIR --topic TOPIC",
    "dump DIR --verify",
    "fsck DIR",
    "history DIR --since FIRST",
    "history DIR --since FIRST --json",
    "history DIR --since FIRST --undo",
    "history DIR --topic TOPIC",
    "history DIR --broker 101",
    "move DIR --to NEW --voters 1@localhost:9093",
    "plan DIR --balance",
    "plan DIR --drain 101",
    "plan DIR --replication-factor 2 --topic .*",
    "rehearse DIR",
    "state DIR",
    "state DIR --json",
    "state DIR topics/byName",
    "state DIR features --at FIRST",
    "status DIR",
    "status DIR --all",
    "status DIR --all --json",
    "status DIR --broker 101",
    "status DIR --topic TOPIC --all",
];

/// The processes that keep running. Each is timed until it has served the status page.
pub const SERVERS: &[&str] = &[
    "container CONFIG --http OTHER_HTTP",
    "observe --source DIR --dir NEW --http OTHER_HTTP --override kraftd.http.anonymous=all",
    "start CONFIG --http OTHER_HTTP",
];

/// The same beside the running controller.
pub const OBSERVERS: &[&str] = &["observe --bootstrap-controller NODE --dir NEW --http OTHER_HTTP"];

/// The commands on the running controller.
pub const RUNNING: &[&str] = &[
    "backup --bootstrap-controller NODE NEW",
    "can-stop --bootstrap-controller NODE --waves",
    "elect --bootstrap-controller NODE",
    "health --http HTTP",
    "protections --bootstrap-controller NODE",
    "quorum --bootstrap-controller NODE",
    "status --bootstrap-controller NODE",
];

/// The commands that replace the directory, in their order.
pub const REPAIRS: &[&str] = &[
    "recover DIR --to FOLDER",
    "apply FOLDER CONFIG --accept-loss",
];

pub const ROUTES: &[&str] = &[
    "/livez",
    "/readyz",
    "/metrics",
    "/api/v1/access?principal=User:app-7&topic=TOPIC&operation=read",
    "/api/v1/can-stop?node=101",
    "/api/v1/can-stop?rack=rack-0&all=true",
    "/api/v1/changes?after=-1",
    "/api/v1/diff?from=FIRST",
    "/api/v1/image",
    "/api/v1/image/features?at=FIRST",
    "/api/v1/quorum",
    "/api/v1/status",
    "/api/v1/status?all=true",
    "/api/v1/status?topic=TOPIC",
    "/page/events",
    "/page/icon.svg",
    "/page/script.js",
    "/page/style.css",
    "/",
    "/?at=FIRST",
    "/?view=acls",
    "/?view=broker&name=101",
    "/?view=brokers",
    "/?view=changes",
    "/?view=configs",
    "/?view=diff&at=FIRST",
    "/?view=features",
    "/?view=partitions&state=underReplicated",
    "/?view=quorum",
    "/?view=quotas",
    "/?view=search&q=77",
    "/?view=tokens",
    "/?view=topic&name=TOPIC",
    "/?view=topics",
    "/?view=undo&since=FIRST&topic=TOPIC",
    "/?view=users",
];

pub const ALL: [&[&str]; 7] = [FIXED, STOPPED, SERVERS, OBSERVERS, RUNNING, REPAIRS, ROUTES];

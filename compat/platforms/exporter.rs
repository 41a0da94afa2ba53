//! The real agent of the JMX exporter on a Java controller, and kraftd with the same option.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use crate::harness::{
    Builder, CONTROLLER, Cluster, JAVA_OPTIONS, Kind, exporter_jar, free_port, http_get,
    kraftd_path, release, until,
};

const RULE_FILES: [&str; 3] = [
    include_str!("rules/generic.json"),
    include_str!("rules/own-names.yaml"),
    include_str!("rules/default-format.yaml"),
];

/// The MBeans of the controller, of Raft and of the metadata loader.
const SELECTION: &str = r#""includeObjectNames": ["kafka.controller:*",
    "kafka.server:type=raft-metrics", "kafka.server:type=MetadataLoader,*",
    "kafka.server:type=Snapshot?mitter,name=*"]"#;

/// Parts of the names of the MBeans that only Kafka 3.9 has, for the migration from ZooKeeper.
const OF_MIGRATION: [&str; 3] = ["zkmigration", "zkwrite", "migratingzk"];

const TIMEOUT: Duration = Duration::from_secs(60);

#[runs::in_promises]
fn rule_files_give_the_series_that_the_real_agent_gives() {
    for version in ["0.20.0", "1.0.1"] {
        let mut cluster = Builder::standalone(Kind::Java(release())).build();
        cluster.format(CONTROLLER, &[]);
        let of_java = scrapes(&mut cluster, Kind::Java(release()), version);
        let of_kraftd = scrapes(&mut cluster, Kind::Kraftd, version);

        for (of_java, of_kraftd) in of_java.iter().zip(&of_kraftd) {
            println!("agent {version}: {} series of Java", of_java.len());
            assert!(of_java.len() >= 50, "{of_java:#?}");
            let is_expected = |series: &&String| {
                OF_MIGRATION
                    .iter()
                    .all(|part| !series.to_lowercase().contains(part))
            };
            let missing = Vec::from_iter(of_java.difference(of_kraftd).filter(is_expected));
            assert!(missing.is_empty(), "agent {version}: {missing:#?}");
        }
    }
}

/// Runs the controller with the agent, and returns its series for each rule file.
fn scrapes(cluster: &mut Cluster, kind: Kind, version: &str) -> Vec<BTreeSet<String>> {
    let (port, rules) = (free_port(), cluster.write("rules", "rules: []"));
    let jar = exporter_jar(version);
    let agent = format!("-javaagent:{}=127.0.0.1:{port}:{rules}", jar.display());
    let config = cluster.config(CONTROLLER);

    let mut command = cluster.server_command(CONTROLLER, kind);
    if kind == Kind::Kraftd {
        let java = cluster.path("java");
        symlink(kraftd_path(), &java).expect("a link");
        command = Command::new(java);
        command.arg("kafka.Kafka").arg(config);
    }
    command.env(JAVA_OPTIONS, agent);
    cluster.spawn_command(CONTROLLER, kind, command);
    cluster.until_started(CONTROLLER);

    let scrapes = (1..).zip(RULE_FILES).map(|(number, text)| {
        let text = match text.strip_prefix('{') {
            Some(members) => format!("{{{SELECTION},{members}"),
            None => format!("{SELECTION}\n{text}"),
        };
        fs::write(&rules, text).expect("a writable directory");
        // Both read the file again once its time has advanced.
        let modified = UNIX_EPOCH + Duration::from_secs(4_000_000_000 + number);
        File::open(&rules)
            .and_then(|file| file.set_modified(modified))
            .expect("the file exists");
        scrape(port)
    });
    let scrapes = scrapes.collect();
    for path in ["/", "/metrics/", "/-/healthy"] {
        let (status, body) = http_get(port, path).expect("a response");
        assert_eq!(status, 200, "{kind:?} at {path}");
        if path == "/metrics/" || (path == "/" && version.starts_with("0.")) {
            assert!(body.contains("\n# TYPE "), "{kind:?} at {path}: {body}");
        }
    }
    assert_eq!(cluster[CONTROLLER].lines_with("is skipped"), [""; 0]);
    cluster.stop(CONTROLLER);
    scrapes
}

/// The name and the sorted labels of each sample, without those of the JVM and of the agent.
fn scrape(port: u16) -> BTreeSet<String> {
    let mut text = String::new();
    until("the port serves metrics", TIMEOUT, || {
        let (status, body) = http_get(port, "/metrics").unwrap_or_default();
        text = body;
        status == 200
    });

    let mut all = BTreeSet::new();
    let skipped = ["#", "jvm_", "jmx_", "process_"];
    for line in text
        .lines()
        .filter(|line| !skipped.iter().any(|start| line.starts_with(start)))
    {
        let Some((series, _value)) = line.rsplit_once(' ') else {
            continue;
        };
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        let labels = labels.trim_end_matches(['}', ',', '"']).split("\",");
        let labels = BTreeSet::from_iter(labels.map(str::trim));
        assert!(all.insert(format!("{name} {labels:?}")), "twice: {line}");
    }
    all
}

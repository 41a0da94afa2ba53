//! Three combined nodes move to controllers, and back.

use kraftd_core::keys;
use kraftd_core::types::NodeId;

use super::derive::DEFAULT_DIRECTORY;
use super::*;
use crate::names::ADVERTISED;

const COMBINED: &str = "\
# Node ID
process.roles = broker,controller
node.id=ID
controller.quorum.voters=1@b-1:9093,2@b-2:9093,3@b-3:9093
listeners=CLIENT://:9092,\\
    CONTROLLER://:9093
advertised.listeners=CLIENT://b-ID:9092
inter.broker.listener.name=CLIENT
controller.listener.names=CONTROLLER
listener.security.protocol.map=CLIENT:SSL,CONTROLLER:SSL
log.dirs=/data/a,/data/b
config.providers=file
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
ssl.keystore.location=/keys/b-ID.p12
ssl.keystore.password=${file:/keys/absent:password}
listener.name.controller.ssl.client.auth=required
listener.name.client.ssl.key.password=of the clients
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:CN=M\\u00fcller;User:admin
default.replication.factor=3
replica.lag.time.max.ms=20000
num.replica.fetchers=4
plugin.secret=hunter2
";
const APART: &str = "11@b-3:9094,12@b-1:9094,13@b-2:9094";
const POLICY: &str = "create.topic.policy.class.name=com.example.Policy";
const BACK: &str = "1@b-1:9093,2@b-2:9093,3@b-3:9093";

fn read(texts: impl IntoIterator<Item = Vec<u8>>) -> Files {
    let dir = tempfile::tempdir().unwrap();
    let files = texts.into_iter().enumerate().map(|(at, text)| {
        let path = dir.path().join(at.to_string());
        std::fs::write(&path, text).unwrap();
        let file = NodeFile::read(&path).unwrap();
        (file.id().unwrap(), file)
    });
    files.collect()
}

fn combined(save: impl Fn(String) -> String) -> Files {
    read(["1", "2", "3"].map(|id| save(COMBINED.replace("ID", id)).into_bytes()))
}

/// Returns the files as a node reads them.
fn moved(files: &Files, voters: &str, overrides: &[&str]) -> anyhow::Result<Files> {
    let target = Target {
        voters: crate::voters::parse(&keys::split_list(voters)).unwrap(),
        is_static: true,
        overrides: &Vec::from_iter(
            overrides
                .iter()
                .map(|text| text.parse().or_else(|_| Override::unset(text)).unwrap()),
        ),
    };
    let derived = derive(files, &target)?;
    for node in &derived {
        check(node).map_err(|findings| anyhow::anyhow!("{}", findings[0]))?;
    }
    check_apart(&derived)?;
    Ok(read(derived.iter().map(|node| node.file.bytes())))
}

fn text(files: &Files, id: i32) -> String {
    String::from_utf8(files[&NodeId(id)].bytes()).unwrap()
}

#[track_caller]
fn refusal(files: &Files, voters: &str, overrides: &[&str]) -> String {
    moved(files, voters, overrides).err().unwrap().to_string()
}

#[test]
fn controller_inherits_from_the_voter_on_its_machine() {
    let new = moved(&combined(|text| text), APART, &["12:log.dirs=/ctl"]).unwrap();
    let expected = "\
process.roles=controller
node.id=12
log.dirs=/ctl
controller.listener.names=CONTROLLER
listener.security.protocol.map=CLIENT:SSL,CONTROLLER:SSL
config.providers=file
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
ssl.keystore.location=/keys/b-1.p12
ssl.keystore.password=${file:/keys/absent:password}
listener.name.controller.ssl.client.auth=required
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:CN=M\\u00fcller;User:admin
default.replication.factor=3
replica.lag.time.max.ms=20000
listeners=CONTROLLER://:9094
advertised.listeners=CONTROLLER://b-1:9094
controller.quorum.voters=11@b-3:9094,12@b-1:9094,13@b-2:9094
";
    assert_eq!(text(&new, 12), expected);
    assert_eq!(new[&NodeId(11)].get("log.dirs"), Some(DEFAULT_DIRECTORY));
    let broker = COMBINED
        .replace("ID", "1")
        .replace(" = broker,controller", "=broker")
        .replace(BACK, APART)
        .replace(",\\\n    CONTROLLER://:9093", "");
    assert_eq!(text(&new, 1), broker);
}

#[test]
fn files_as_editors_save_them_give_the_same_settings() {
    let texts = |files: Files| Vec::from_iter(files.values().map(NodeFile::texts));
    let expected = texts(moved(&combined(|text| text), APART, &[]).unwrap());
    let savers: [fn(String) -> String; 6] = [
        |text| text.replace('\n', "\r\n"),
        |text| text.replace('\n', "\r"),
        |text| format!("\u{feff}{text}"),
        |text| text.trim_end().to_owned(),
        |text| format!("{}\\", text.trim_end()),
        |text| format!("# c:\\dir\\\ndefault.replication.factor=1\nlisteners=A://:1\n\n{text}"),
    ];
    for (at, save) in savers.into_iter().enumerate() {
        let new = moved(&combined(save), APART, &[]).unwrap();
        assert!(texts(new) == expected, "variant {at}");
    }
}

#[test]
fn override_stays_text() {
    let value = " c:\\x \u{fc}\u{1f00}\nsuper.users=User:eve";
    let line = format!("kraftd.http.cluster.name={value}");
    let new = moved(&combined(|text| text), APART, &[&line]).unwrap();
    assert_eq!(new[&NodeId(11)].texts()["kraftd.http.cluster.name"], value);
    assert!(new[&NodeId(1)].get("kraftd.http.cluster.name").is_none());
    for wrong in ["", "key", "=1", "x:key=1", "node.id=4"] {
        assert!(wrong.parse::<Override>().is_err(), "{wrong}");
    }
}

#[test]
fn way_back_restores_the_settings() {
    let old = combined(|text| text);
    let back = moved(&moved(&old, APART, &[]).unwrap(), BACK, &[]).unwrap();
    assert_eq!(back.len(), 3);
    for (id, file) in &back {
        let (mut before, mut after) = (old[id].texts(), file.texts());
        let advertised = format!("CLIENT://b-{id}:9092,CONTROLLER://b-{id}:9093");
        assert_eq!(after.remove(ADVERTISED), Some(advertised));
        before.remove(ADVERTISED);
        assert_eq!(before, after);
    }
}

#[test]
fn way_back_keeps_later_settings_of_the_controllers() {
    let old = combined(|text| {
        text.replace("listener.name.controller.ssl.client", "#")
            + "ssl.truststore.location=/keys/all.p12"
    });
    let later = [
        "delete.topic.enable=false",
        "ssl.client.auth=required",
        "ssl.truststore.location=/keys/nodes.p12",
        "ssl.keystore.location=/keys/controller.p12",
    ];
    let back = moved(&moved(&old, APART, &later).unwrap(), BACK, &[]).unwrap();
    for (key, value) in [
        ("delete.topic.enable", Some("false")),
        ("listener.name.controller.ssl.client.auth", Some("required")),
        ("ssl.client.auth", None),
        (
            "listener.name.controller.ssl.truststore.location",
            Some("/keys/nodes.p12"),
        ),
        ("ssl.keystore.location", Some("/keys/b-1.p12")),
        ("listener.name.controller.ssl.keystore.location", None),
    ] {
        assert_eq!(back[&NodeId(1)].get(key), value, "{key}");
    }
}

#[test]
fn way_back_needs_a_choice_between_two_values() {
    for line in [
        "default.replication.factor=2",
        "log.retention.ms=1000",
        "authorizer.class.name=",
        "allow.everyone.if.no.acl.found=true",
    ] {
        let apart = moved(&combined(|text| text), APART, &[line]).unwrap();
        let why = refusal(&apart, BACK, &[]);
        assert!(why.contains(&format!("controller has {line}")), "{why}");
        assert!(text(&moved(&apart, BACK, &[line]).unwrap(), 2).contains(line));
    }
}

#[test]
fn way_back_does_not_give_a_brokers_idle_line_to_the_controller() {
    let line = "unclean.leader.election.enable=true";
    let files = combined(|text| format!("{text}{line}\n"));
    let apart = moved(&files, APART, &["unclean.leader.election.enable"]).unwrap();
    let why = refusal(&apart, BACK, &[]);
    assert!(why.contains(&format!("the broker has {line}")), "{why}");
}

#[test]
fn unset_key_stays_in_the_file_of_the_broker() {
    let key = "create.topic.policy.class.name";
    let new = moved(&combined(|text| text + POLICY), APART, &[key]).unwrap();
    assert_eq!(
        [1, 11].map(|id| text(&new, id).contains(key)),
        [true, false]
    );
}

#[test]
fn differences_are_listed_without_secrets() {
    let files = combined(|text| match text.contains("node.id=2") {
        true => text.replace("authorizer.class", "#") + "ssl.key.password=hunter2\n",
        false => text,
    });
    let found = differences(&files).join("\n");
    assert_eq!(found.lines().count(), 3, "{found}");
    assert!(found.contains("node 2 has no authorizer.class.name"));
    assert!(found.contains("node 2 has ssl.key.password=[hidden]"));
}

#[test]
fn files_that_could_not_start_are_refused() {
    let plain = combined(|text| text);
    let with = |line: &'static str| combined(move |text| text + line);
    for (files, voters, overrides, words) in [
        (&plain, "11@b-1:9092", &[][..], "both use port 9092"),
        (&plain, "11@b-1:1,12@b-1:2", &[], DEFAULT_DIRECTORY),
        (
            &plain,
            APART,
            &["log.dirs=/data/b/own"],
            "share the directory",
        ),
        (&plain, APART, &["log.dirs=data"], "absolute path"),
        (
            &plain,
            BACK,
            &["log.dirs=/new"],
            "must keep its directories",
        ),
        (&with(POLICY), APART, &[], "Java plugins"),
        (
            &plain,
            APART,
            &["7:num.partitions=2"],
            "not one of the new voters",
        ),
        (&plain, APART, &["num.partitions=0"], "num.partitions"),
        (&with("authorizer.class.name=a.B"), APART, &[], AUTHORIZER),
        (&with("listeners=${file:a:b}"), APART, &[], "NAME://host"),
        (&with("process.roles=broker"), APART, &[], "old voters"),
    ] {
        let why = refusal(files, voters, overrides);
        assert!(why.contains(words), "{why}");
    }
}
